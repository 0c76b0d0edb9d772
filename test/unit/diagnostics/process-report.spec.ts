import { beforeEach, describe, expect, it } from '@jest/globals';
import { INTERNALS } from '../../../lib/core/internals.js';
import { LockManager } from '../../../lib/core/index.js';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import {
  type ProcessReport,
  parseReport,
  readReports,
  VERSION,
  serializeReport,
} from '../../../lib/diagnostics/process-report.js';
import { POLL_INTERVAL_MS, ProcessReporter } from '../../../lib/diagnostics/process-reporter.js';
import { createRepeatableRandom } from '../../support/repeatable-random.js';
import { VirtualClock } from '../../support/virtual-clock.js';
import { readPackageJson } from '../../support/source.js';

const OWNER = { application: 'shop', host: 'web-1', pid: 1, operation: undefined };

/** Reports as a LockService does, in virtual time. */
class ReportingManager extends LockManager {
  readonly warnings: string[] = [];
  readonly reporter = new ProcessReporter({
    ...this[INTERNALS],
    owner: OWNER,
    warn: (text) => this.warnings.push(text),
  });

  override close(): Promise<void> {
    this.reporter.stop();
    return super.close();
  }

  lookRegularly(): void {
    this[INTERNALS].runtime.clock.setTimeout(() => {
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
    expect(second).toMatchObject({ waiting: [], holding: [{ key: 'b', operation: 'B.b' }], losses: [] });
    await close(locks, other);
  });

  it('names the keys that a call for several keys holds while it waits for the next', async () => {
    const locks = open();
    const other = open();
    void other.run('c', () => never).catch(() => undefined);
    void locks.run(['c', 'a', 'b'], { operation: 'A.all' }, () => never).catch(() => undefined);
    await clock.advance(4_000);
    const waiting = (await reports()).flatMap((report) => report!.waiting);
    expect(waiting).toMatchObject([{ key: 'c', operation: 'A.all', heldKeys: ['b', 'a'] }]);
    await close(locks, other);
  });

  it('is deleted when the process has had no lock for a while', async () => {
    const locks = open();
    const lock = await locks.acquire('a');
    await clock.advance(4_000);
    expect(await reports()).toHaveLength(1);
    await lock.release();
    await clock.advance(10_000);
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
      lossCount: 1,
      losses: [{ key: 'a', operation: 'A.a', reason: 'lease-expired' }],
      pauses: { count: 1 },
    });
    expect(report!.pauses.longestMs).toBeGreaterThan(11_000);
    expect(locks.warnings).toEqual([expect.stringMatching(/^A\.a: Lock "a" was lost: this process did not run for/)]);
    expect(() => lock.assertHeld()).toThrow(/"a" was lost: this process did not run for 1[012]\.\d s\./);
    await close(locks);
  });

  it('has at most 4,000 bytes, and something of each list', () => {
    const key = `${'"'.repeat(200)}🔒`;
    const entries = <T>(entry: T): T[] => Array.from({ length: 40 }, () => entry);
    const text = serializeReport({
      version: VERSION,
      owner: OWNER,
      waiting: entries({ key, waitingMs: 1, waiterCount: 1, heldKeys: [key], isLeaderCandidate: false }),
      holding: entries({ key, heldMs: 1, hasBody: true, hasNoDeadline: false }),
      losses: entries({
        key,
        operation: undefined,
        reason: 'lease-expired',
        agoMs: 1,
        lateMs: 1,
        unconfirmedMs: 1,
      } as const),
      lossCount: 40,
      pauses: { count: 0, longestMs: 0 },
    });
    expect(Buffer.byteLength(text)).toBeLessThanOrEqual(4_000);
    const { holding, losses, waiting } = parseReport(text)!;
    for (const list of [holding, losses, waiting]) expect(list.length).toBeGreaterThan(0);
  });
});
