// The stored formats of version 1.0 that are the same on all backends. A failure means a breaking change: processes
// with different versions would misread each other in a rolling deploy. Change the code, not the expected values.
import { hostname } from 'node:os';
import { beforeEach, expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { currentTick, LockModule, LockService, OnOneInstance, WithoutOverlapping } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { NestLocksStore } from 'nestjs-locked/nestjs-locks';
import { readReports } from '../../../lib/features/diagnostics/reports/process-report.js';
import { advanceSeconds, freezeTime, startApp } from '../../support/applications/apps.js';
import { FaultyNetwork, trackPromise } from '../../support/backends/test-cluster.js';
import { until } from '../../support/time/until.js';
import { OTHER_PROCESS, OWN_PROCESS, PARSED_OTHER_PROCESS } from './version-1.js';

const NOON = Date.parse('2030-01-01T12:00:00Z');
const [FIRST_TICK, SECOND_TICK] = [NOON + 60_000, NOON + 120_000];
const JOB = 'ReportsService.send';
const OTHER_RUN = { id: 'other', tick: FIRST_TICK, startedAt: FIRST_TICK, process: OTHER_PROCESS };
const JOB_RECORD = {
  format: 1,
  epoch: 'epoch',
  revision: 3,
  schedule: '0 * * * * * UTC',
  epochStartedAt: NOON - 600_000,
  cursor: NOON,
  running: [],
  recent: [],
};
const REPORT = {
  format: 2,
  state: 'working',
  leaderFailures: [],
  version: '1.0.0',
  process: PARSED_OTHER_PROCESS,
  waiting: [],
  holding: [{ key: 'order:1', heldMs: 3_000, hasBody: false, isLeader: false }],
  operations: [],
  examples: [],
  omitted: { waiting: 0, holding: 0 },
  activeMs: 0,
  bucketAgeMs: 0,
  pauses: { count: 0, longestMs: 0 },
};

let backend: MemoryBackend;
let ticks: unknown[];

@Injectable()
class ReportsService {
  @Cron('0 * * * * *', { timeZone: 'UTC' })
  @OnOneInstance()
  @WithoutOverlapping()
  async send(): Promise<void> {
    ticks.push(currentTick()?.getTime());
    await new Promise((resolve) => setTimeout(resolve, 5_000));
  }
}

beforeEach(() => {
  freezeTime();
  jest.setSystemTime(NOON + 1_000);
  backend = new MemoryBackend();
  ticks = [];
});

async function startReplica(providers = [ReportsService]): Promise<LockService> {
  const imports = [ScheduleModule.forRoot(), LockModule.forRoot({ backend, application: 'shop' })];
  return (await startApp({ imports, providers })).get(LockService);
}

async function plant(name: string, value: unknown): Promise<void> {
  await backend.records.write(name, { value: JSON.stringify(value), ttlMs: 3_600_000 }, undefined);
}

async function read(name: string) {
  return JSON.parse((await backend.records.read(name))?.value ?? 'null');
}

async function holdAsOther(key: string): Promise<void> {
  const request = { key, id: 'other', maxHolders: 1, leaseMs: 3_600_000, process: OTHER_PROCESS };
  await backend.claim(request).attempt({ enqueue: false });
}

it('writes the record of a job, the heartbeat of a run, and the keys of a run', async () => {
  await startReplica();
  await advanceSeconds(62);
  const run = {
    id: expect.any(String),
    tick: FIRST_TICK,
    startedAt: expect.any(Number),
    process: OWN_PROCESS,
  };
  const record = {
    ...JOB_RECORD,
    epoch: expect.any(String),
    revision: expect.any(Number),
    epochStartedAt: expect.any(Number),
    cursor: FIRST_TICK,
    trail: '',
    scheduleSince: expect.any(Number),
    cursorSchedule: JOB_RECORD.schedule,
    nextTick: SECOND_TICK,
  };
  const stored = await read(`job/${JOB}`);
  expect(stored).toEqual({ ...record, running: [run] });
  expect(await read(`run/${stored.running[0].id}`)).toBe(2_500);
  expect(await backend.inspect('nestjs-locked:tick:ReportsService.send@2030-01-01T12:01:00Z')).toHaveLength(1);
  expect(await backend.inspect(JOB)).toHaveLength(1);

  await advanceSeconds(5);
  expect(await read(`job/${JOB}`)).toEqual({ ...record, recent: [{ ...run, outcome: 'completed', ranMs: 5_000 }] });
});

it('does not repeat a tick that the stored record covers, and keeps the fields of a later version', async () => {
  const recent = [{ ...OTHER_RUN, outcome: 'completed', ranMs: 1 }];
  await plant(`job/${JOB}`, { ...JOB_RECORD, cursor: FIRST_TICK, recent, later: true });
  await startReplica();
  await advanceSeconds(130);
  expect(ticks).toEqual([SECOND_TICK]);
  expect(await read(`job/${JOB}`)).toMatchObject({ epoch: 'epoch', cursor: SECOND_TICK, later: true });
});

it('reports a stored run that has crashed', async () => {
  await plant(`job/${JOB}`, { ...JOB_RECORD, running: [{ ...OTHER_RUN, tick: NOON, startedAt: NOON }] });
  await startReplica();
  await advanceSeconds(50);
  expect((await read(`job/${JOB}`)).recent).toContainEqual(expect.objectContaining({ tick: NOON, outcome: 'crashed' }));
});

it('skips a tick for a stored holder', async () => {
  await holdAsOther(JOB);
  await plant(`job/${JOB}`, JOB_RECORD);
  await startReplica();
  await advanceSeconds(62);
  expect(ticks).toEqual([]);
  expect((await read(`job/${JOB}`)).recent).toMatchObject([{ tick: FIRST_TICK, outcome: 'skipped' }]);
});

it('writes the report of a process', async () => {
  // Fake timers do not control the interval of the reports.
  jest.useRealTimers();
  const lock = await (await startReplica([])).acquire('order:1');
  const report = await until('the process has written a report', async () => {
    for await (const { value } of backend.records.list('report/')) return JSON.parse(value);
  });
  expect(report).toMatchObject({
    ...REPORT,
    holding: [{ key: 'order:1', heldMs: expect.any(Number), hasBody: false, isLeader: false }],
    version: expect.stringMatching(/^1\./),
    process: { application: 'shop', host: hostname(), pid: process.pid },
    bucketAgeMs: expect.any(Number),
    writtenAt: expect.any(Number),
  });
  await lock.release();
});

it('writes the waiters, refusals and losses in the report of a process', async () => {
  backend = new MemoryBackend({ expires: true });
  await holdAsOther('order:2');
  const network = new FaultyNetwork(backend);
  const locks = (await startApp({ imports: [LockModule.forRoot({ backend: network })] })).get(LockService);
  const operation = 'OrdersService.pay';

  await locks.acquire('order:3', { operation, leaseMs: 1_000 });
  network.fault = (call) => (call === 'renew' ? 'not sent' : 'none');
  await advanceSeconds(2);
  network.fault = () => 'none';
  await locks.tryAcquire('order:2', { operation });
  const waiting = trackPromise(locks.run('order:1', () => locks.run('order:2', { operation }, () => undefined)));
  await advanceSeconds(2);

  const report = await until('the report has the waiter', async () => {
    for await (const { value } of backend.records.list('report/')) {
      const stored = JSON.parse(value);
      if (stored.waiting.length > 0) return stored;
    }
  });
  const ms = expect.any(Number);
  expect(report.waiting).toEqual([
    { key: 'order:2', operation, waitingMs: 2_000, waiterCount: 1, heldKeys: ['order:1'], isLeaderCandidate: false },
  ]);
  const reason = 'lease-expired';
  expect(report.operations).toEqual([
    { name: operation, counts: { busy: [1], lost: [1] }, failures: [{ outcome: 'lost', reason, agoMs: ms }] },
  ]);
  expect(report.examples).toEqual([
    { operation, outcome: 'lost', reason, key: 'order:3', count: 1, firstAgoMs: ms, lastAgoMs: ms },
    { operation, outcome: 'busy', key: 'order:2', count: 1, firstAgoMs: ms, lastAgoMs: ms },
  ]);
  await locks.forceRelease('order:2', { claim: 'other' });
  await until('the waiter has run', () => waiting.state !== 'pending');
});

it('reads the report of a process, also with a field of a later version', async () => {
  const report = {
    ...REPORT,
    waiting: [{ key: 'order:2', waitingMs: 2_000, waiterCount: 1, heldKeys: ['order:1'], isLeaderCandidate: false }],
    operations: [{ name: 'A.b', counts: { timedOut: [3] }, failures: [{ outcome: 'timedOut', agoMs: 1_000 }] }],
    examples: [
      { operation: 'A.b', outcome: 'timedOut', key: 'order:2', count: 3, firstAgoMs: 2_000, lastAgoMs: 1_000 },
    ],
  };
  await plant('report/other', { ...report, later: true });
  expect(await readReports(backend.records)).toMatchObject([{ ...report, id: 'other' }]);
});

it('elects a leader under the key as it is given', async () => {
  const stop = new AbortController();
  let holders: readonly unknown[] = [];
  const lead = async (): Promise<void> => {
    holders = await backend.inspect('invoices');
    stop.abort();
  };
  await (await startReplica()).runAsLeader('invoices', { signal: stop.signal }, lead);
  expect(holders).toMatchObject([{ held: true, maxHolders: 1 }]);
});

it('stores the locks of @nestjs/locks as reservations, and hashes a key that it cannot store', async () => {
  const store = new NestLocksStore(backend);
  await store.acquire('order:1', 'alice', 60_000);
  await store.acquire('nestjs-locked:a', 'alice', 60_000);
  for (const key of ['order:1', '\0sha256:jkoKYShqLebrzTJ-8mGsEQNPaGXANnJERKXbX_QkKcM']) {
    expect(await backend.inspect(key)).toMatchObject([{ reservation: { owner: 'alice' } }]);
  }
});
