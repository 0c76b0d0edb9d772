import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { INTERNALS } from '../../../../../lib/core/api/internals.js';
import { LockManager } from '../../../../../lib/core/index.js';
import { MemoryBackend } from '../../../../../lib/entries/memory.js';
import { mapOutcomes, sum } from '../../../../../lib/features/diagnostics/reports/operation-report.js';
import {
  type ProcessReport,
  parseReport,
  readReports,
  serializeReport,
} from '../../../../../lib/features/diagnostics/reports/process-report.js';
import { POLL_INTERVAL_MS, ProcessReporter } from '../../../../../lib/features/diagnostics/reports/process-reporter.js';
import { VERSION } from '../../../../../lib/utils/version.js';
import { readPackageJson } from '../../../../support/repository/source.js';
import { createRepeatableRandom } from '../../../../support/time/repeatable-random.js';
import { VirtualClock } from '../../../../support/time/virtual-clock.js';

const PROCESS = { application: 'shop', host: 'web-1', pid: 1, operation: undefined };

/** Reports as a LockService does, in virtual time. */
class ReportingManager extends LockManager {
  readonly reporter = new ProcessReporter({
    ...this[INTERNALS],
    process: PROCESS,
  });

  override close(): Promise<void> {
    this.reporter.onClosing();
    return super.close();
  }

  lookRegularly(): void {
    this[INTERNALS].taskRuntime.clock.setTimeout(() => {
      if (this.isClosing) return;
      this.reporter.poll();
      this.lookRegularly();
    }, POLL_INTERVAL_MS);
  }
}

let clock: VirtualClock;
let memory: MemoryBackend;
beforeEach(() => {
  clock = new VirtualClock();
  memory = new MemoryBackend({ clock, expires: true });
});
const never = new Promise<never>(() => undefined);

function open(): ReportingManager {
  const locks = new ReportingManager(
    { backend: memory, waitMs: 60_000, drainMs: 0 },
    { clock, random: createRepeatableRandom() },
  );
  locks.lookRegularly();
  return locks;
}

async function close(...all: readonly LockManager[]): Promise<void> {
  const closed = Promise.all(all.map((locks) => locks.close()));
  await clock.advance(5_000);
  await closed;
}

async function reports(): Promise<(ProcessReport | undefined)[]> {
  return readReports(memory.records);
}

describe('the report of a process', () => {
  it('has the version of the package', () => {
    expect(VERSION).toBe((readPackageJson() as { readonly version?: string }).version);
  });

  it('names the callers that wait, and the keys that they hold meanwhile', async () => {
    const locks = open();
    const other = open();
    void other.run('b', { operation: 'B.b' }, () => never).catch(() => undefined);
    void locks
      .run('a', { operation: 'A.a' }, () => locks.run('b', { operation: 'A.b' }, () => never))
      .catch(() => undefined);
    await clock.advance(4_000);
    const [first, second] = (await reports()).toSorted((a, b) => b!.waiting.length - a!.waiting.length);
    expect(first).toMatchObject({
      waiting: [{ key: 'b', operation: 'A.b', waiterCount: 1, heldKeys: ['a'], isLeaderCandidate: false }],
      holding: [{ key: 'a', operation: 'A.a', hasBody: true }],
    });
    expect(second).toMatchObject({ waiting: [], holding: [{ key: 'b', operation: 'B.b' }] });
    await close(locks, other);
  });

  it.each([
    ['keeps, because it got them after half of waitMs', 31_000, ['b', 'a']],
    ['holds after a back-off, which are none', 0, []],
  ])('names the keys that a waiting call for several keys %s', async (_, firstWaitMs, heldKeys) => {
    const locks = open();
    const other = open();
    const first = await other.acquire('a');
    void other.run('c', () => never).catch(() => undefined);
    void locks.run(['c', 'a', 'b'], { operation: 'A.all' }, () => never).catch(() => undefined);
    await clock.advance(firstWaitMs);
    await first.release();
    await clock.advance(4_000);
    const waiting = (await reports()).flatMap((report) => report!.waiting);
    expect(waiting).toMatchObject([{ key: 'c', operation: 'A.all', heldKeys }]);
    await close(locks, other);
  });

  it('keeps the calls of an idle process for five minutes', async () => {
    const locks = open();
    const lock = await locks.acquire('a');
    await clock.advance(4_000);
    expect(await reports()).toHaveLength(1);
    await lock.release();
    await clock.advance(10_000);
    expect(await reports()).toMatchObject([{ state: 'idle', operations: [{ counts: { ran: [1] } }] }]);
    await clock.advance(300_000);
    expect(await reports()).toEqual([]);
    await close(locks);
  });

  it('says for how long the process did not run, and which locks that cost', async () => {
    const locks = open();
    const lock = await locks.acquire('a', { operation: 'A.a' });
    await clock.advance(1_000);
    clock.stall(12_000);
    await clock.advance(4_000);
    const [report] = await reports();
    expect(report).toMatchObject({
      operations: [{ name: 'A.a', counts: { lost: [1] }, failures: [{ reason: 'lease-expired' }] }],
      examples: [{ key: 'a' }],
      pauses: { count: 1 },
    });
    expect(report!.pauses.longestMs).toBeGreaterThan(11_000);
    expect(() => lock.assertHeld()).toThrow(/"a" was lost: this process did not run for 1[012]\.\d s\./);
    await close(locks);
  });

  it('has at most 15,000 bytes and something of each list, and counts the rest', () => {
    const key = `${'"'.repeat(200)}🔒`;
    const entries = <T>(entry: T): T[] => Array.from({ length: 40 }, () => entry);
    const points = Array.from({ length: 30 }, () => 100_000);
    const text = serializeReport({
      version: VERSION,
      process: PROCESS,
      state: 'working',
      writtenAt: 0,
      leaderFailures: [],
      waiting: entries({ key, waitingMs: 1, waiterCount: 1, heldKeys: [key], isLeaderCandidate: false }),
      holding: entries({ key, heldMs: 1, hasBody: true, isLeader: false }),
      examples: entries({ operation: 'A.a', outcome: 'busy', key, count: 1, firstAgoMs: 1, lastAgoMs: 1 } as const),
      omitted: { waiting: 1, holding: 2 },
      operations: Array.from({ length: 100 }, (_, index) => ({
        name: `${'🔒'.repeat(99)}${index}`,
        counts: mapOutcomes(() => points),
        failures: [{ outcome: 'failed', message: '\0'.repeat(400), agoMs: 1 }],
      })),
      bucketAgeMs: 9_999,
      activeMs: 0,
      pauses: { count: 0, longestMs: 0 },
    });
    expect(Buffer.byteLength(text)).toBeLessThanOrEqual(15_000);
    const { examples, holding, omitted, operations, waiting } = parseReport(text)!;
    for (const list of [examples, holding, waiting]) expect(list.length).toBeGreaterThan(0);
    expect(omitted).toEqual({ waiting: 41 - waiting.length, holding: 42 - holding.length });
    expect(sum(operations.map(({ counts }) => sum(counts.failed)))).toBe(100 * sum(points));
  });

  it('lists refused keys and leaders before older holds, and counts what it leaves out', async () => {
    const locks = open();
    for (let index = 0; index < 100; index += 1) await locks.acquire(`old:${index}`);
    void locks.runAsLeader('leader', () => never).catch(() => undefined);
    await locks.acquire('refused', { waitMs: Infinity });
    await locks.tryAcquire('refused');
    const other = open();
    for (let index = 0; index < 50; index += 1) void other.acquire(`old:${index}`).catch(() => undefined);
    void other.runAsLeader('leader', () => never).catch(() => undefined);
    await clock.advance(4_000);
    const [holder, waiter] = (await reports()).toSorted((a, b) => b!.holding.length - a!.holding.length);
    expect(holder!.holding.slice(0, 3)).toMatchObject([
      { key: 'refused', isLeader: false },
      { key: 'leader', isLeader: true },
      { key: 'old:0', isLeader: false },
    ]);
    expect(holder).toMatchObject({ omitted: { holding: 102 - holder!.holding.length } });
    expect(waiter).toMatchObject({ omitted: { waiting: 50 - waiter!.waiting.length } });
    await close(other, locks);
  });

  it('counts the calls of the last five minutes in buckets of ten seconds', async () => {
    const locks = open();
    await locks.acquire('a');
    await locks.acquire('b', { maxHoldMs: 25_000 });
    await clock.advance(11_000);
    await Promise.all([locks.tryAcquire('a'), locks.tryAcquire('a'), locks.run('c', () => undefined)]);
    await clock.advance(24_000);
    const [report] = await readReports(memory.records);
    expect(report!.operations[0]!.counts).toEqual({ ran: [0, 0, 1], busy: [0, 0, 2], lost: [0, 1] });
    expect(report!.bucketAgeMs).toBe(5_000 - report!.ageMs);
    await clock.advance(300_000);
    expect(await reports()).toMatchObject([{ operations: [], examples: [] }]);
    await close(locks);
  });

  it('is read with its ID and version, and the reader learns of other formats', async () => {
    const locks = open();
    await locks.acquire('a');
    await memory.records.write('report/new', { value: '{"format":3}', ttlMs: 30_000 }, undefined);
    await clock.advance(3_000);
    const onUnreadable = jest.fn();
    const [first] = await readReports(memory.records, { onUnreadable });
    expect(onUnreadable).toHaveBeenCalledTimes(1);
    await clock.advance(3_000);
    const [second] = await readReports(memory.records);
    expect(second!.id).toBe(first!.id);
    expect(second!.recordVersion).not.toBe(first!.recordVersion);
    await close(locks);
  });
});

/** Returns a process that reports, and another one that holds the key `a` and does not report. */
async function openBehindHolder(): Promise<[ReportingManager, LockManager]> {
  const holder = new LockManager({ backend: memory, drainMs: 0 }, { clock });
  await holder.acquire('a');
  return [open(), holder];
}

describe('the refusals in a report', () => {
  it('cause a report every three seconds while a key is refused all the time', async () => {
    const [locks, holder] = await openBehindHolder();
    const write = jest.spyOn(memory.records, 'write');
    for (let index = 0; index < 24; index += 1) {
      await locks.tryAcquire('a');
      await clock.advance(POLL_INTERVAL_MS);
    }
    await holder.acquire('b');
    await locks.tryAcquire('b');
    await close(locks, holder);
    const kinds = write.mock.calls.map(([, content]) => parseReport(content?.value ?? '')?.state);
    expect(kinds).toEqual(['working', 'working', 'working', 'working', 'stopped']);
  });

  it('start a new streak after a minute, and stay in the last report for five minutes', async () => {
    const [locks, holder] = await openBehindHolder();
    const counts: number[] = [];
    for (const quietMs of [59_000, 61_000, 295_000]) {
      await locks.tryAcquire('a');
      await clock.advance(quietMs);
      counts.push((await reports())[0]!.examples[0]!.count);
    }
    expect(counts).toEqual([1, 2, 1]);
    await clock.advance(15_000);
    expect(await reports()).toEqual([]);
    const write = jest.spyOn(memory.records, 'write');
    await clock.advance(60_000);
    expect(write).not.toHaveBeenCalled();
    await close(locks, holder);
  });

  it('keep the longest streak among 100,000 refused keys, and count the others', async () => {
    const [locks, holder] = await openBehindHolder();
    for (let round = 0; round < 2; round += 1) {
      await locks.tryAcquire('a');
      await clock.advance(POLL_INTERVAL_MS);
    }
    const counter = locks.reporter['calls'];
    const request = { operation: undefined, waitMs: 0, isLeader: false };
    for (let index = 0; index < 100_000; index += 1)
      counter.onCallEnded({ request, key: `${index}` }, { type: 'refused' });
    await clock.advance(3_000);
    const [report] = await reports();
    expect(report!.examples[0]).toMatchObject({ key: 'a', count: 2 });
    expect(report!.operations).toMatchObject([{ counts: { busy: [100_002] } }]);
    expect(counter.toReport().examples).toHaveLength(1_000);
    await close(locks, holder);
  });
});
