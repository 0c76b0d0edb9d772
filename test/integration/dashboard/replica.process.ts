// One replica of a shop with the lock dashboard. The parent makes incidents in it.
import 'reflect-metadata';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import type { Server } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockDashboardModule } from '../../../lib/entries/dashboard.js';
import { PostgresBackend } from '../../../lib/entries/postgres.js';
import { RedisBackend } from '../../../lib/entries/redis.js';
import {
  type AcquireOptions,
  JobScheduler,
  LockModule,
  LockNotAcquiredError,
  LockService,
  type RunOptions,
} from '../../../lib/index.js';

/** An order to a replica. All work goes on until the process ends. */
export type Command =
  /** Locks the keys one inside the other. Asks for an inner key when another replica holds it, to cause a deadlock. */
  | { readonly type: 'nest'; readonly operation: string; readonly keys: readonly string[] }
  /** Locks the keys and never releases them. */
  | { readonly type: 'leak'; readonly operation: string; readonly keys: readonly string[]; readonly leaseMs?: number }
  /** Makes five calls a second, and prints whether the backend has served or failed each. */
  | { readonly type: 'serve' }
  /** Holds the key until the order `continue`, while another call waits for it. */
  | { readonly type: 'hang'; readonly key: string }
  /** Ends the orders `hang`, `work` and `poll`. */
  | { readonly type: 'continue' }
  /** Makes a call now and at each interval, and prints whether it was served or has failed. `#` in a key is a number. */
  | ({ readonly type: 'work' } & Workload)
  /** Adds a job that ticks every second, and skips its ticks while a run lasts. */
  | { readonly type: 'poll'; readonly runMs: number }
  /** Asks for the key again and again, and holds it for `holdMs` whenever it gets it. A busy key is no failure. */
  | ({ readonly type: 'repeat' } & RepeatedCall)
  | { readonly type: 'lead'; readonly key: string }
  | { readonly type: 'reserve'; readonly key: string }
  /** Adds a job that ticks every second, and whose runs do not overlap. */
  | { readonly type: 'schedule'; readonly job: string; readonly hangs: boolean }
  /** Runs each job once. The last one throws an error with this message. */
  | { readonly type: 'fail-last'; readonly jobs: readonly string[]; readonly message: string }
  /** Begins a tick of a job, or watches the replica that has begun it. */
  | { readonly type: 'job'; readonly at: number }
  /** Answers with what the process has used and lost. */
  | { readonly type: 'costs' }
  /** Blocks the event loop for so long, again and again. */
  | { readonly type: 'block'; readonly forMs: number };

export interface Workload {
  readonly key: string;
  readonly options: Pick<RunOptions, 'maxHoldMs' | 'mode' | 'operation' | 'waitMs'>;
  /** The `#` in the key is drawn for each call from this many numbers. Without it, each call has a new number. */
  readonly keyCount?: number;
  readonly holdMs: number;
  readonly intervalMs: number;
}

interface RepeatedCall {
  readonly operation: string;
  readonly key: string;
  readonly waitMs: number;
  readonly holdMs: number;
  readonly pauseMs: number;
}

const [url = '', prefix = '', leaseMs = ''] = process.argv.slice(2);
// The package.json of the repository must not give the application its name.
process.chdir(import.meta.dirname);

@Module({
  imports: [
    LockModule.forRoot({
      backend: url.startsWith('postgres:')
        ? new PostgresBackend({ url, createTable: true })
        : new RedisBackend({ url, prefix, onWarning: () => undefined }),
      leaseMs: Number(leaseMs),
      waitMs: 120_000,
    }),
    LockDashboardModule.forRoot({ insecure: true }),
  ],
})
class AppModule {}

const app = await NestFactory.create(AppModule, { logger: ['error'] });
// Idle connections stay open, because a viewer may reuse one just when the server would close it.
(app.getHttpServer() as Server).keepAliveTimeout = 0;
await app.enableShutdownHooks().listen(0, '127.0.0.1');
const locks = app.get(LockService);
process.on('message', (command) => void execute(command as Command));
process.on('disconnect', () => process.exit());
let orders = new AbortController();
let lost = 0;
locks.subscribe(({ type }) => void (type === 'lost' && (lost += 1)));
process.send!({ url: await app.getUrl(), name: `(pid ${process.pid})` });

async function execute(command: Command): Promise<void> {
  if (command.type === 'nest') await nest(command.operation, command.keys);
  else if (command.type === 'leak')
    await leak(command.keys, { operation: command.operation, leaseMs: command.leaseMs });
  else if (command.type === 'serve') serve();
  else if (command.type === 'hang')
    await Promise.allSettled([1, 2].map(() => locks.run(command.key, waitForEnd(orders.signal))));
  else if (command.type === 'continue') await endOrders();
  else if (command.type === 'work') work(command);
  else if (command.type === 'poll')
    await app
      .get(JobScheduler)
      .set('poll', { cron: '* * * * * *', withoutOverlapping: true }, () => sleep(command.runMs));
  else if (command.type === 'lead')
    await locks.runAsLeader(command.key, { operation: 'Mail.send' }, () => sleep(3_600_000));
  else if (command.type === 'job')
    await app.get(JobScheduler).set('Reports.send', { cron: new Date(command.at) }, () => sleep(3_600_000));
  else if (command.type === 'repeat') await repeat(command);
  else if (command.type === 'reserve') await locks.reserve(command.key, { owner: 'cart-1', ttlMs: 3_600_000 });
  else if (command.type === 'schedule') await schedule(command.job, command.hangs);
  else if (command.type === 'fail-last') await failLast(command.jobs, command.message);
  else if (command.type === 'costs') {
    const { system, user } = process.cpuUsage();
    process.send!({ cpuMs: (system + user) / 1_000, lost });
  } else {
    for (;;) {
      const end = performance.now() + command.forMs;
      while (performance.now() < end);
      await sleep(1_000);
    }
  }
}

function waitForEnd(signal: AbortSignal): () => unknown {
  return () => signal.aborted || once(signal, 'abort');
}

async function endOrders(): Promise<void> {
  orders.abort();
  orders = new AbortController();
  await app.get(JobScheduler).remove('poll');
}

function work({ holdMs, intervalMs, key, keyCount, options }: Workload): void {
  let count = 0;
  const drawId = (): string => (keyCount === undefined ? `${process.pid}:${(count += 1)}` : `${randomInt(keyCount)}`);
  const call = (): void =>
    void locks
      .run(key.replace('#', drawId()), options, () => sleep(holdMs))
      .then(
        () => console.log('served'),
        () => console.log('failed'),
      );
  const interval = setInterval(call, intervalMs);
  orders.signal.addEventListener('abort', () => clearInterval(interval));
  call();
}

function serve(): void {
  let count = 0;
  setInterval(() => {
    locks
      .run(`order:${process.pid}:${(count += 1)}`, { waitMs: 2_000 }, () => sleep(20))
      .then(
        () => console.log('served'),
        () => console.log('failed'),
      );
  }, 200);
}

async function leak(keys: readonly string[], options: AcquireOptions): Promise<void> {
  for (let from = 0; from < keys.length; from += 100) {
    await Promise.all(keys.slice(from, from + 100).map((key) => locks.acquire(key, options)));
  }
}

async function repeat({ holdMs, key, operation, pauseMs, waitMs }: RepeatedCall): Promise<void> {
  for (;;) {
    try {
      await locks.run(key, { operation, waitMs }, () => sleep(holdMs));
      console.log(`${operation} has run`);
    } catch (error) {
      if (!(error instanceof LockNotAcquiredError)) console.log('failed');
    }
    await sleep(pauseMs);
  }
}

async function schedule(job: string, hangs: boolean): Promise<void> {
  let runCount = 0;
  await app.get(JobScheduler).set(job, { cron: '* * * * * *', withoutOverlapping: true }, async () => {
    runCount += 1;
    if (hangs && runCount === 1) await sleep(3_600_000);
    console.log(`${job} has run`);
  });
}

async function failLast(jobs: readonly string[], message: string): Promise<void> {
  const cron = new Date();
  for (const job of jobs) {
    await app.get(JobScheduler).set(job, { cron }, () => {
      if (job === jobs.at(-1)) throw new TypeError(message);
    });
  }
}

function isLocked(key: string): Promise<boolean> {
  return locks.inspect(key).then(
    ({ holders }) => holders.length > 0,
    () => false,
  );
}

async function nest(operation: string, [key, ...others]: readonly string[]): Promise<void> {
  if (key === undefined) return sleep(3_600_000);
  await locks.run(key, { operation }, async () => {
    console.log(`${operation} holds ${key}`);
    const [next] = others;
    if (next !== undefined) while (!(await isLocked(next))) await sleep(20);
    await nest(operation, others);
  });
}
