// One replica that uses all features for as long as it runs. Answers each message of the parent with a `Sample`.
import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { getHeapCodeStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { JobScheduler, LockModule, LockNotAcquiredError, LockService, OnOneInstance } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { createTypeOrmHost } from '../../support/applications/create-transaction-host.js';
import { type BackendAddress, openBackend } from '../../support/backends/backend-address.js';

export interface Settings {
  readonly address: BackendAddress;
  readonly databaseUrl: string;
}

export interface Sample {
  /** Without compiled code, because V8 goes on optimizing rarely used functions for longer than the test runs. */
  readonly heapBytes: number;
  /** The open file descriptors, and the timers and requests that keep the process alive. */
  readonly handles: number;
  /** How often each kind of work has been done since the last sample. */
  readonly done: Readonly<Record<string, number>>;
  readonly errors: readonly string[];
}

const CHAINS = 14;
/** The steps have a fixed rate, because the number of recently used keys and their memory depend on it. */
const STEP_INTERVAL_MS = 700;
const { address, databaseUrl } = JSON.parse(process.argv[2]!) as Settings;
let done: Record<string, number> = {};
const errors = new Set<string>();

function count(kind: string): void {
  done[kind] = (done[kind] ?? 0) + 1;
}

@Injectable()
class Jobs {
  @Cron('*/2 * * * * *')
  @OnOneInstance()
  async cron(): Promise<void> {
    count('cron');
  }

  @Interval(2_000)
  @OnOneInstance()
  async interval(): Promise<void> {
    count('interval');
  }
}

const dataSource = await new DataSource({ type: 'postgres', url: databaseUrl }).initialize();
const host = createTypeOrmHost(dataSource);
const backend = await openBackend(address, 20_000);

@Module({
  imports: [
    ScheduleModule.forRoot(),
    LockModule.forRoot({ backend, isInTransaction: () => host.isTransactionActive() }),
  ],
  providers: [Jobs],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
const locks = app.get(LockService);

/** Holds a new key, and lets a second call for it give up. */
async function giveUp(next: () => void, options: { waitMs?: number; signal?: AbortSignal }): Promise<void> {
  const key = `order:${randomUUID()}`;
  await using lock = await locks.acquire(key);
  // With a short wait, the default would give the server of a busy machine only about a second.
  await locks
    .run(lock.key, { ...options, backendTimeoutMs: 20_000 }, () => errors.add('two holders'))
    .catch(ignoreGivingUp);
  next();
}

function ignoreGivingUp(error: unknown): void {
  if (!(error instanceof LockNotAcquiredError) && (error as Error).name !== 'TimeoutError') throw error;
}

/** The kinds of work. Each calls `next` from its innermost callback, whose context the next one inherits. */
const STEPS = Object.entries<(next: () => void) => Promise<unknown>>({
  lock: (next) => locks.run(['shared', `order:${randomUUID()}`], next),
  timeout: (next) => giveUp(next, { waitMs: 20 }),
  abort: (next) => giveUp(next, { signal: AbortSignal.timeout(20) }),
  reservation: async (next) => {
    const target = { key: `seat:${randomUUID()}`, owner: 'ann' };
    await locks.reserve(`seat:${randomUUID()}`, { ttlMs: 1_000 });
    await locks.reserve(target.key, { owner: target.owner, ttlMs: 60_000 });
    await locks.runWithReservation(target, next);
    await locks.releaseReservation(target);
  },
  leader: (next) => locks.runAsLeader(`election:${randomUUID()}`, next),
  transaction: (next) =>
    locks.run('wallet', () =>
      host.withTransaction(async () => {
        await fence(host.tx);
        await host.tx.query('SELECT 1');
        await host.withoutTransaction(async () => next());
      }),
    ),
  schedule: (next) =>
    locks.run('schedules', async () => {
      await app.get(JobScheduler).set('report', { cron: '*/2 * * * * *' }, async () => count('run-time job'));
      next();
    }),
});

function runStep(number: number, dueAt: number): void {
  const [kind, step] = STEPS[number % STEPS.length]!;
  const nextAt = dueAt + STEP_INTERVAL_MS;
  step(() => void setTimeout(runStep, Math.max(0, nextAt - Date.now()), number + 1, nextAt)).then(
    () => count(kind),
    (error: unknown) => errors.add(`${kind}: ${String(error)}`),
  );
}

for (let chain = 0; chain < CHAINS; chain++) runStep(chain, Date.now() + (chain * STEP_INTERVAL_MS) / CHAINS);
void locks.runAsLeader('leader', async ({ signal }) => {
  for (; !signal.aborted; await sleep(STEP_INTERVAL_MS)) count('leading');
});

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;
process.on('message', () => {
  collectGarbage();
  collectGarbage();
  const code = getHeapCodeStatistics();
  const heapBytes = process.memoryUsage().heapUsed - code.code_and_metadata_size - code.bytecode_and_metadata_size;
  const handles = readdirSync('/dev/fd').length + process.getActiveResourcesInfo().length;
  const sample: Sample = { heapBytes, handles, done, errors: [...errors] };
  process.send!(sample);
  done = {};
});
console.log('ready');
