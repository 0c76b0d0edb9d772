import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, beforeEach, expect, it } from '@jest/globals';
import * as bull from '@nestjs/bull';
import * as bullMq from '@nestjs/bullmq';
import {
  type DynamicModule,
  Inject,
  Injectable,
  Module,
  type ModuleMetadata,
  type OnApplicationShutdown,
} from '@nestjs/common';
import BullQueue from 'bull';
import { Queue as BullMqQueue } from 'bullmq';
import { Locked, LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { createApp, LogCollector } from '../../support/applications/apps.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

const BACKLOG = Array.from({ length: 5_000 }, (_, id) => id);
const CONCURRENCY = 5;
/** No limit is reached on a slow machine. A shutdown that waits for `drainMs` fails the test by its timeout. */
const LIMITS = { drainMs: 600_000, waitMs: 600_000, leaseMs: 600_000 };
const QUIET = { commandTimeoutMs: 60_000, onWarning: () => undefined };

let redis: RedisServer;
let connection: { host: string; port: number };
let completedCount: number;
let failures: unknown[];

beforeAll(async () => {
  redis = await startRedisServer();
  connection = { host: '127.0.0.1', port: Number(new URL(redis.url).port) };
});
afterAll(() => redis?.stop());
beforeEach(() => void ([completedCount, failures] = [0, []]));

@Injectable()
class Mails {
  async process(id: number): Promise<void> {
    await this.send(id).then(
      () => (completedCount += 1),
      (error: unknown) => failures.push(error),
    );
  }

  @Locked((id: number) => `mail:${id}`)
  async send(id: number): Promise<void> {
    await sleep(20 + (id % 7) * 5);
  }
}

/** Nest calls the hook of the root module first. This one ends only when the consumer has run more jobs meanwhile. */
@Injectable()
class SlowHook implements OnApplicationShutdown {
  async onApplicationShutdown(): Promise<void> {
    const before = completedCount;
    await until('more jobs have ended', () => completedCount + failures.length > before + 2 * CONCURRENCY);
  }
}

function createModule(metadata: ModuleMetadata & { global?: boolean }): DynamicModule {
  @Module({})
  class FeatureModule {}
  return { module: FeatureModule, ...metadata };
}

const CONSUMERS: Record<string, () => Promise<DynamicModule>> = {
  async Bull() {
    const queue = new BullQueue('mails', { redis: connection });
    await queue.addBulk(BACKLOG.map((id) => ({ data: { id } }))).finally(() => queue.close());
    @bull.Processor('mails')
    class Consumer {
      @Inject(Mails) private readonly mails!: Mails;

      @bull.Process({ concurrency: CONCURRENCY })
      process({ data }: { data: { id: number } }): Promise<void> {
        return this.mails.process(data.id);
      }
    }
    const imports = [bull.BullModule.registerQueue({ name: 'mails', redis: connection })];
    return createModule({ imports, providers: [Mails, Consumer] });
  },

  async BullMQ() {
    const queue = new BullMqQueue('letters', { connection });
    await queue.addBulk(BACKLOG.map((id) => ({ name: 'mail', data: { id } }))).finally(() => queue.close());
    @bullMq.Processor('letters', { concurrency: CONCURRENCY })
    class Consumer extends bullMq.WorkerHost {
      @Inject(Mails) private readonly mails!: Mails;

      override process({ data }: { data: { id: number } }): Promise<void> {
        return this.mails.process(data.id);
      }
    }
    const imports = [bullMq.BullModule.registerQueue({ name: 'letters', connection })];
    return createModule({ imports, providers: [Mails, Consumer] });
  },

  async 'a hand-written consumer in a global module'() {
    class Consumer implements OnApplicationShutdown {
      @Inject(Mails) private readonly mails!: Mails;
      private readonly backlog = [...BACKLOG];
      private workers: Promise<void>[] = [];

      onApplicationBootstrap(): void {
        this.workers = Array.from({ length: CONCURRENCY }, async () => {
          for (let id = this.backlog.pop(); id !== undefined; id = this.backlog.pop()) await this.mails.process(id);
        });
      }

      async onApplicationShutdown(): Promise<void> {
        this.backlog.length = 0;
        await Promise.all(this.workers);
      }
    }
    return createModule({ providers: [Mails, Consumer], global: true });
  },
};

it.each(Object.keys(CONSUMERS))('a shutdown fails no job of %s, and leaves the backlog', async (name) => {
  const backend = new RedisBackend({ url: redis.url, ...QUIET });
  const imports = [LockModule.forRoot({ backend, ...LIMITS }), await CONSUMERS[name]!()];
  const log = new LogCollector();
  const app = await (await createApp({ imports, providers: [SlowHook] }, log)).init();
  await until('some jobs have ended', () => completedCount >= CONCURRENCY).finally(() => app.close());
  expect(log.errors).toEqual([]);
  expect(failures).toEqual([]);
  expect(completedCount).toBeLessThan(BACKLOG.length);
});
