// Two replicas use every kind of lock at once, in a seeded order. The callers and their bodies keep a tally, which asks
// the package nothing. Each observer must agree with that tally. A new kind of lock is one more row of `KINDS`.
import { once } from 'node:events';
import { afterEach, beforeAll, beforeEach, expect, it, jest } from '@jest/globals';
import { type INestApplication, Injectable } from '@nestjs/common';
import { Interval, ScheduleModule } from '@nestjs/schedule';
import { SpanStatusCode } from '@opentelemetry/api';
import {
  isLockError,
  JobScheduler,
  type Lock,
  Locked,
  type LockEvent,
  type LockKeys,
  LockModule,
  LockService,
  OnOneInstance,
  type RunOptions,
  WithoutOverlapping,
} from 'nestjs-locked';
import { LockDashboardModule } from 'nestjs-locked/dashboard';
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';
import { TestingBackend } from 'nestjs-locked/testing';
import { lastValueFrom, Observable, timer } from 'rxjs';
import { LockDashboardService } from '../../lib/features/dashboard/lock-dashboard.service.js';
import { readReports } from '../../lib/features/diagnostics/reports/process-report.js';
import { sumOperations } from '../../lib/features/diagnostics/survey/sum-operations.js';
import { SeededRandom } from '../simulation/kernel/seeded-random.js';
import { advanceSeconds, freezeTime, startApp } from '../support/applications/apps.js';
import { Telemetry } from '../support/applications/telemetry.js';
import { FaultyNetwork, trackPromise } from '../support/backends/test-cluster.js';
import { triggerReporter } from '../unit/features/diagnostics/trigger-reporter.js';

/** What has become of the calls of one operation. */
class Tally {
  entered = 0;
  /** The keys that the entered calls have acquired. A reentrant call acquires none. */
  keys = 0;
  lost = 0;
  /** The losses that only the release has found. */
  lostAtRelease = 0;
  timedOut = 0;
  /** The calls that did not want to wait, or were aborted. */
  busy = 0;
  /** The calls in `busy` for which that is the normal course. */
  expected = 0;
  reservationChanges = 0;

  get turnedAway(): number {
    return this.timedOut + this.busy;
  }
}

interface Replica {
  readonly app: INestApplication;
  readonly locks: LockService;
}

type Kind = (replica: Replica, operation: string) => Promise<unknown>;

const OWN_ERROR = new Error('the error of a body');
let random: SeededRandom;
let backend: TestingBackend;
let telemetry: Telemetry;
let tallies: Map<string, Tally>;
let ticks: { completed: number; failed: number };
let lastId: number;

// The first import of the package must not depend on the timers of a test.
beforeAll(() => import('cron'));
beforeEach(() => {
  freezeTime();
  [backend, telemetry, tallies, lastId] = [new TestingBackend(), new Telemetry(), new Map(), 0];
  ticks = { completed: 0, failed: 0 };
});
afterEach(() => telemetry.stop());

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
// The template knows only the form of these keys, so any other key that it gets shows up in the attributes.
const keyTemplate = (key: string): string => key.replace(/#\d+/, '{id}');
const busyKey = (name: string): string => `${name}:#0`;
const newKey = (name: string): string => `${name}:#${(lastId += 1)}`;

function getTally(operation: string): Tally {
  return tallies.get(operation) ?? tallies.set(operation, new Tally()).get(operation)!;
}

async function enter(operation: string, keyCount = 1): Promise<true> {
  getTally(operation).entered += 1;
  getTally(operation).keys += keyCount;
  await pause(10 + random.below(20));
  return true;
}

/** Returns a kind that calls `run`, and counts how the call ends. */
function run(
  getKeys: (operation: string) => LockKeys,
  options: RunOptions = {},
  body?: (lock: Lock, replica: Replica) => unknown,
): Kind {
  return async (replica, operation) => {
    const [keys, tally] = [getKeys(operation), getTally(operation)];
    try {
      await replica.locks.run(keys, { operation, ...options }, async (lock) => {
        await enter(operation, options.reentrant === true ? 0 : lock.keys.length);
        await body?.(lock, replica);
      });
    } catch (error) {
      if (error === OWN_ERROR) return;
      if (isLockError(error) && error.code === 'LOCK_LOST') tally.lost += 1;
      else if (options.signal?.aborted || options.waitMs === 0) tally.busy += 1;
      else if (isLockError(error) && error.code === 'LOCK_NOT_ACQUIRED') tally.timedOut += 1;
      else throw error;
    }
  };
}

const untilAborted = async ({ signal }: Lock): Promise<unknown> => signal.aborted || once(signal, 'abort');

@Injectable()
class Shop {
  @Locked(() => busyKey('skip'), { onBusy: 'skip' })
  async skip(): Promise<true | undefined> {
    return enter('Shop.skip');
  }

  @Locked(() => busyKey('stream'))
  observe(): Observable<unknown> {
    void enter('Shop.observe');
    return timer(5);
  }

  @Locked(() => busyKey('stream'))
  async *generate(): AsyncGenerator<true> {
    yield await enter('Shop.generate');
    yield true;
  }

  @WithoutOverlapping()
  async import(): Promise<true | undefined> {
    return enter('Shop.import');
  }

  @Interval(1_000)
  @OnOneInstance()
  async tick(): Promise<void> {
    const fails = ticks.completed > ticks.failed;
    ticks[fails ? 'failed' : 'completed'] += 1;
    if (fails) throw OWN_ERROR;
  }
}

const KINDS: Record<string, Kind> = {
  mutex: run(busyKey),
  'new keys': run(newKey),
  'own error': run(busyKey, {}, () => Promise.reject(OWN_ERROR)),
  reader: run(() => busyKey('shared'), { mode: 'shared' }),
  'other reader': run(() => busyKey('shared'), { mode: 'shared' }),
  writer: run(() => busyKey('shared')),
  semaphore: run(busyKey, { mode: { limit: 2 } }),
  list: run((name) => [busyKey(name), newKey(`${name}-b`)]),
  outer: run(busyKey, {}, ({ key }, replica) => run(() => key, { reentrant: true })(replica, 'nested')),
  'min hold': run(busyKey, { minHoldMs: 50 }),
  'max hold': run(newKey, { maxHoldMs: 100 }, untilAborted),
  'no wait': run(busyKey, { waitMs: 0 }),
  timeout: run(busyKey, { waitMs: 50 }, () => pause(200)),
  forced: run(newKey, {}, async (lock, { locks }) => {
    await locks.forceRelease(lock.key, (await locks.inspect(lock.key)).holders[0]!);
    await untilAborted(lock);
  }),
  forgotten: run(newKey, {}, async ({ key }) => {
    getTally('forgotten').lostAtRelease += 1;
    await backend.expire(key);
  }),
  'beside an abort': run(newKey, {}, async ({ key }, replica) => {
    const stop = new AbortController();
    void pause(5).then(() => stop.abort());
    await run(() => key, { signal: stop.signal, reentrant: 'wait' })(replica, 'aborted');
  }),
  async try({ locks }, operation) {
    const lock = await locks.tryAcquire(busyKey(operation), { operation });
    if (lock === null) getTally(operation).busy += 1;
    else await enter(operation).then(() => lock.release());
  },
  async reservation({ locks }, operation) {
    const target = { key: newKey(operation), owner: 'ann' };
    await locks.reserve(target.key, { owner: 'ann', ttlMs: 60_000, operation });
    await locks.runWithReservation(target, { operation: 'reserved' }, () => enter('reserved'));
    await locks.extendReservation(target, { ttlMs: 90_000, operation });
    await locks.releaseReservation(target, { operation });
    getTally(operation).reservationChanges += 3;
  },
  leader: ({ locks }, operation) => locks.runAsLeader(busyKey(operation), { operation }, () => enter(operation)),
  async 'stopped leader'({ locks }, operation) {
    const [key, stop] = [newKey(operation), new AbortController()];
    const lead = (lock: Lock): Promise<unknown> => enter(operation).then(() => untilAborted(lock));
    // One call is elected, and the other is still a candidate when both are told to stop.
    const calls = [0, 1].map(() => locks.runAsLeader(key, { operation, signal: stop.signal }, lead));
    await Promise.all([...calls, pause(100).then(() => stop.abort())]);
    getTally(operation).busy += 1;
    getTally(operation).expected += 1;
  },
  async 'Shop.skip'({ app }, operation) {
    if (!(await app.get(Shop).skip())) getTally(operation).busy += 1;
  },
  async 'Shop.import'({ app }, operation) {
    if (await app.get(Shop).import()) return;
    getTally(operation).busy += 1;
    getTally(operation).expected += 1;
  },
  'Shop.observe': ({ app }) => lastValueFrom(app.get(Shop).observe()),
  async 'Shop.generate'({ app }) {
    for await (const _ of app.get(Shop).generate()) if (random.chance(0.5)) break;
  },
};

async function startReplica(events: LockEvent[]): Promise<Replica> {
  const imports = [
    ScheduleModule.forRoot(),
    LockModule.forRoot({ backend: new FaultyNetwork(backend), drainMs: 0 }),
    LockTelemetryModule.forRoot({ keyTemplate }),
    LockDashboardModule.forRoot({ insecure: true }),
  ];
  const app = await startApp({ imports, providers: [Shop] });
  const locks = app.get(LockService);
  locks.subscribe((event) => events.push(event));
  return { app, locks };
}

/** Lets the time pass, in which the replicas write their reports and the metrics are collected. */
async function pass(replicas: readonly Replica[], seconds: number): Promise<void> {
  for (let passed = 0; passed < seconds; passed += 0.5) {
    await advanceSeconds(0.5);
    for (const { locks } of replicas) triggerReporter(locks);
  }
  await telemetry.points('lock.hold.contended');
}

/** Makes a few concurrent calls of each kind, beside a long hold, a job with a new key, and a poll of the dashboard. */
async function runRound(replicas: readonly Replica[]): Promise<void> {
  const calls = Object.entries(KINDS).flatMap((kind) => Array.from({ length: 3 + random.below(3) }, () => kind));
  const [reminder, cron] = [newKey('reminder'), new Date(Date.now() + 2_000)];
  const round = Promise.all([
    ...random.shuffle(calls).map(async ([operation, kind]) => {
      await pause(random.below(10));
      await kind(random.oneOf(...replicas), operation);
    }),
    ...replicas.flatMap((replica) => [
      run(busyKey, {}, () => pause(7_000))(replica, 'slow'),
      replica.app.get(JobScheduler).set(reminder, { cron }, () => (ticks.completed += 1)),
      replica.app.get(LockDashboardService).getState('', undefined),
    ]),
  ]);
  const tracked = trackPromise(round);
  while (tracked.state === 'pending') await pass(replicas, 1);
  await round;
}

async function listSeries(): Promise<string[]> {
  const series = (await telemetry.names()).map(async (name) =>
    (await telemetry.points(name)).map(({ attributes }) => `${name} ${JSON.stringify(attributes)}`),
  );
  return (await Promise.all(series)).flat().toSorted();
}

/** Compares, for each operation, what an observer says with the tally. */
async function expectAgreement(
  observer: string,
  observe: (operation: string) => number | Promise<number>,
  getExpected: (tally: Tally) => number,
): Promise<void> {
  const rows = [...tallies];
  const observed = await Promise.all(rows.map(async ([operation]) => `${operation}: ${await observe(operation)}`));
  const expected = rows.map(([operation, tally]) => `${operation}: ${getExpected(tally)}`);
  expect({ [observer]: observed }).toEqual({ [observer]: expected });
}

it.each([1, 2])('the events, metrics, spans and reports agree with the tally of workload %i', async (seed) => {
  random = new SeededRandom(seed);
  jest.setSystemTime(Date.UTC(2030, 0, 1));
  const events: LockEvent[] = [];
  const replicas = [await startReplica(events), await startReplica(events)];
  await runRound(replicas);
  const firstSeries = await listSeries();
  for (let round = 0; round < 3; round += 1) await runRound(replicas);
  await pass(replicas, 6);
  // The job goes on, so the remaining checks are made at one moment between two of its ticks.
  await advanceSeconds(0.5);

  const lastSeries = await listSeries();
  // The gauge of hangs has an operation only if a report was written during its hold, which a real timer may cause.
  const isCertain = (series: string): boolean => !series.startsWith('lock.hold.contended');
  expect(lastSeries.filter(isCertain)).toEqual(firstSeries.filter(isCertain));
  expect(lastSeries.filter((series) => /#|nestjs-locked:/.test(series))).toEqual([]);
  expect(firstSeries).toContainEqual(expect.stringMatching(/^lock\.hold\.contended .*"slow"/));
  expect(firstSeries).toContainEqual(expect.stringContaining('"lock.job":"reminder:{id}"'));
  expect(events.map(({ type }) => type)).toContain('handed-off');
  for (const gauge of ['lock.held', 'lock.waiting', 'lock.hold.contended'])
    expect([gauge, (await telemetry.points(gauge)).filter(({ value }) => value !== 0)]).toEqual([gauge, []]);

  const countEvents =
    (...types: LockEvent['type'][]) =>
    (operation: string) =>
      events.filter((event) => event.operation === operation && types.includes(event.type)).length;
  await expectAgreement('acquired', countEvents('acquired', 'handed-off'), ({ keys }) => keys);
  await expectAgreement('released', countEvents('released'), (tally) => tally.keys - tally.lost + tally.lostAtRelease);
  await expectAgreement('lost', countEvents('lost'), ({ lost }) => lost);
  await expectAgreement('not acquired', countEvents('acquire-failed', 'aborted'), ({ turnedAway }) => turnedAway);
  const countReservationEvents = countEvents('reserved', 'reservation-extended', 'reservation-released');
  await expectAgreement('reservations', countReservationEvents, ({ reservationChanges }) => reservationChanges);

  const expectMetric = async (name: string, getExpected: (tally: Tally) => number): Promise<void> => {
    const points = await telemetry.points(name);
    const getTotal = (operation: string): number =>
      points.reduce((sum, { attributes, value }) => sum + (attributes['lock.operation'] === operation ? value : 0), 0);
    await expectAgreement(name, getTotal, getExpected);
  };
  await expectMetric('lock.wait.duration', ({ entered, turnedAway }) => entered + turnedAway);
  await expectMetric('lock.hold.duration', ({ keys }) => keys);
  await expectMetric('lock.not_acquired', ({ turnedAway }) => turnedAway);
  await expectMetric('lock.losses', ({ lost }) => lost);
  await expectMetric('lock.reservations', ({ reservationChanges }) => reservationChanges);
  for (const [outcome, count] of Object.entries(ticks)) {
    const eventCount = events.filter(
      (event) => event.type === 'tick' && event.outcome === outcome && event.plannedAt,
    ).length;
    const total = await telemetry.total('lock.job.ticks', { 'lock.job.outcome': outcome });
    expect([outcome, eventCount, total]).toEqual([outcome, count, count]);
  }

  const { spans, beginningsAndEnds } = telemetry;
  const errorSpans = spans.filter(({ status }) => status.code === SpanStatusCode.ERROR);
  const countSpans = (prefix: string, list: typeof spans) => (operation: string) =>
    list.filter(({ name }) => name === `${prefix} ${operation}`).length;
  expect(beginningsAndEnds).toHaveLength(2 * spans.length);
  expect(spans.filter(({ attributes }) => attributes['lock.operation'] === undefined).length).toBe(0);
  await expectAgreement('waits', countSpans('lock.acquire', spans), ({ entered, turnedAway }) => entered + turnedAway);
  await expectAgreement(
    'failed waits',
    countSpans('lock.acquire', errorSpans),
    (tally) => tally.turnedAway - tally.expected,
  );
  await expectAgreement('holds', countSpans('lock.hold', spans), ({ entered }) => entered);
  await expectAgreement('failed holds', countSpans('lock.hold', errorSpans), ({ lost }) => lost);

  const reported = sumOperations(await readReports(backend.records));
  const expectReport = (outcome: keyof (typeof reported)[number]['totals'], getExpected: (tally: Tally) => number) =>
    expectAgreement(outcome, (name) => reported.find((each) => each.name === name)?.totals[outcome] ?? 0, getExpected);
  await expectReport('ran', ({ entered, lost, reservationChanges }) => entered - lost + reservationChanges);
  await expectReport('busy', ({ busy }) => busy);
  await expectReport('timedOut', ({ timedOut }) => timedOut);
  await expectReport('lost', ({ lost }) => lost);
  await expectReport('failed', () => 0);
});
