import { Agent, request } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import {
  Controller,
  Global,
  type INestApplication,
  Inject,
  Injectable,
  Module,
  type OnApplicationShutdown,
  Param,
  Post,
} from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { Locked, LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { type RedisServer, startRedisServer } from '../../support/redis-server.js';
import { until } from '../../support/until.js';
import { Log } from '../../support/apps.js';

const CLIENTS = 50;
const DRAIN_MS = 5_000;
const ADAPTERS = { Express: () => new ExpressAdapter(), Fastify: () => new FastifyAdapter() };

describe('a replica that is closed while 50 clients keep their connections busy', () => {
  let redis: RedisServer;
  /** The bookings of each room. */
  const rooms = new Map<string, number>();

  beforeAll(async () => {
    redis = await startRedisServer();
  });
  afterAll(() => redis?.stop());

  /** Fails after its shutdown, as a pool of connections does. */
  @Injectable()
  class Database implements OnApplicationShutdown {
    private isOpen = true;

    async query<T>(statement: () => T): Promise<T> {
      await sleep(2);
      if (!this.isOpen) throw new Error('the database is closed');
      return statement();
    }

    onApplicationShutdown(): void {
      this.isOpen = false;
    }
  }

  @Global()
  @Module({ providers: [Database], exports: [Database] })
  class DatabaseModule {}

  @Controller()
  class Rooms {
    constructor(@Inject(Database) private readonly database: Database) {}

    /** Loses a booking if two run at the same time. */
    @Post('rooms/:id')
    @Locked((id: string) => `room:${id}`)
    async book(@Param('id') id: string): Promise<void> {
      const bookings = await this.database.query(() => rooms.get(id) ?? 0);
      await sleep(5);
      await this.database.query(() => rooms.set(id, bookings + 1));
    }
  }

  async function replica(adapter: keyof typeof ADAPTERS, forceCloseConnections: boolean): Promise<INestApplication> {
    const backend = new RedisBackend({ url: redis.url, onWarning: () => undefined });
    const imports = [LockModule.forRoot({ backend, drainMs: DRAIN_MS }), DatabaseModule];
    const metadata = { imports, controllers: [Rooms] };
    const module = await Test.createTestingModule(metadata).setLogger(new Log()).compile();
    const app = module.createNestApplication(ADAPTERS[adapter](), { forceCloseConnections });
    await app.listen(0, '127.0.0.1');
    return app;
  }

  it.each([
    { adapter: 'Express', forceCloseConnections: false },
    { adapter: 'Express', forceCloseConnections: true },
    { adapter: 'Fastify', forceCloseConnections: false },
    { adapter: 'Fastify', forceCloseConnections: true },
  ] as const)(
    'loses no request and ends in time ($adapter, forceCloseConnections: $forceCloseConnections)',
    async ({ adapter, forceCloseConnections }) => {
      rooms.clear();
      const [leaving, staying] = await Promise.all([1, 2].map(() => replica(adapter, forceCloseConnections)));
      const proxy = new Proxy([await leaving!.getUrl(), await staying!.getUrl()]);
      const statuses: number[] = [];
      const end = new AbortController();
      const clients = Array.from({ length: CLIENTS }, async (_, n) => {
        while (!end.signal.aborted) statuses.push(await proxy.post(`/rooms/${n % 4}`));
      });
      await until('the clients are busy', () => statuses.length > 2 * CLIENTS);

      const closedAt = performance.now();
      await leaving!.close();
      const tookMs = performance.now() - closedAt;
      const before = statuses.length;
      await until('the other replica serves all clients', () => statuses.length > before + CLIENTS);
      end.abort();
      await Promise.all(clients);
      await staying!.close();
      proxy.close();

      expect(statuses.filter((status) => status !== 201)).toEqual([]);
      expect([...rooms.values()].reduce((sum, bookings) => sum + bookings)).toBe(statuses.length);
      expect(tookMs).toBeLessThan(DRAIN_MS + 3_000);
    },
  );
});

/** Sends requests to several servers in turn, on connections that it keeps. Skips a server that has not taken a request. */
class Proxy {
  private readonly agent = new Agent({ keepAlive: true });
  private sent = 0;

  constructor(private readonly urls: readonly string[]) {}

  async post(path: string): Promise<number> {
    for (;;) {
      const url = this.urls[(this.sent += 1) % this.urls.length]!;
      const status = await this.ask(url + path);
      if (status !== undefined) return status;
    }
  }

  close(): void {
    this.agent.destroy();
  }

  private ask(url: string): Promise<number | undefined> {
    return new Promise((resolve, reject) => {
      const sent = request(url, { method: 'POST', agent: this.agent }, (response) => {
        response
          .resume()
          .once('end', () => resolve(response.statusCode))
          .once('error', reject);
      });
      sent.once('error', (error: NodeJS.ErrnoException) => {
        // A server may close a kept connection while a request is on its way.
        const isSkipped = error.code === 'ECONNREFUSED' || (sent.reusedSocket && error.code === 'ECONNRESET');
        if (isSkipped) resolve(undefined);
        else reject(error);
      });
      sent.end();
    });
  }
}
