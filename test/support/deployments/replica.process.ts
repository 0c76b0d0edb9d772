// An application with the default options, in which requests, jobs, a cron job and a leader increment counters.
// After SIGUSR2, the cron job and the leader have long bodies.
import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { BullModule, Processor, WorkerHost } from '@nestjs/bullmq';
import { Controller, Inject, Injectable, Module, Param, Post, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import {
  LeaderElection,
  type Lock,
  Locked,
  LockInterceptor,
  LockModule,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
} from 'nestjs-locked';
import type { LockBackend } from 'nestjs-locked/backend';
import { Journal } from './journal.js';
import type { Settings, Task } from './settings.interface.js';

const SHORT_MS = 100;
/** How long a long body outlasts the signal. The default `drainMs` is over after 5 s. */
const LONG_MS = 8_000;

const { pid } = process;
const settings: Settings = JSON.parse(process.argv[2]!);
const journal = new Journal(settings.folder);
const longBodiesEnd = once(process, 'SIGTERM').then(() => sleep(LONG_MS));
let backgroundDuration: Task['duration'] = 'short';
process.on('SIGUSR2', () => (backgroundDuration = 'long'));
process.on('disconnect', () => process.exit(1));

async function increment(key: string, duration: Task['duration']): Promise<void> {
  const body = randomUUID();
  const isLong = duration === 'long';
  journal.append({ event: 'began', pid, key, body, isLong });
  const value = journal.readCounter(key);
  await (isLong ? longBodiesEnd : sleep(SHORT_MS));
  journal.writeCounter(key, value + 1);
  journal.append({ event: 'ended', pid, key, body });
}

@Injectable()
class Counters {
  @Inject(LockService) private readonly locks!: LockService;

  increment(task: Task): Promise<void> {
    return task.style === 'acquire' ? this.incrementByHand(task) : this.incrementWithDecorator(task);
  }

  @Locked(({ key }: Task) => key)
  async incrementWithDecorator({ key, duration }: Task): Promise<void> {
    await increment(key, duration);
  }

  async incrementByHand({ key, duration }: Task): Promise<void> {
    const lock = await this.locks.acquire(key);
    await increment(key, duration).finally(() => lock.release());
  }

  @Cron('* * * * * *')
  @OnOneInstance()
  @WithoutOverlapping()
  async incrementEachSecond(): Promise<void> {
    await increment('cron', backgroundDuration);
  }
}

@Controller()
class CountersController {
  @Inject(Counters) private readonly counters!: Counters;

  @Post('interceptor/:key/:duration')
  @UseInterceptors(LockInterceptor((context) => context.switchToHttp().getRequest().params.key))
  incrementWithInterceptor(@Param() { key, duration }: Task): Promise<void> {
    return increment(key, duration);
  }

  @Post(':style/:key/:duration')
  increment(@Param() task: Task): Promise<void> {
    return this.counters.increment(task);
  }
}

@Processor('tasks', { concurrency: 6 })
class TasksProcessor extends WorkerHost {
  @Inject(Counters) private readonly counters!: Counters;

  process({ data }: { data: Task }): Promise<void> {
    return this.counters.increment(data);
  }
}

@Injectable()
@LeaderElection('leader')
class Leader {
  async onLeadershipAcquired({ signal }: Lock): Promise<void> {
    while (!signal.aborted) await increment('leader', backgroundDuration);
  }
}

async function createBackend({ backend, backendUrl: url }: Settings): Promise<LockBackend> {
  if (backend === 'Redis') return new (await import('nestjs-locked/redis')).RedisBackend({ url });
  if (backend === 'ZooKeeper') return new (await import('nestjs-locked/zookeeper')).ZooKeeperBackend({ connect: url });
  return new (await import('nestjs-locked/postgres')).PostgresBackend({ url, createTable: true });
}

@Module({
  imports: [
    LockModule.forRootAsync({ useFactory: async () => ({ backend: await createBackend(settings) }) }),
    ScheduleModule.forRoot(),
    BullModule.registerQueue({ name: 'tasks', connection: { host: '127.0.0.1', port: settings.queuePort } }),
  ],
  controllers: [CountersController],
  providers: [Counters, TasksProcessor, Leader],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ['warn', 'error'] });
app.enableShutdownHooks(['SIGTERM']);
// The workers of a cluster all get the same port.
await app.listen(0, '127.0.0.1');
journal.append({ event: 'listening', pid, port: Number(new URL(await app.getUrl()).port) });
