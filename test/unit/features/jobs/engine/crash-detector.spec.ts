import { expect, it, jest } from '@jest/globals';
import { INTERNALS } from '../../../../../lib/core/api/internals.js';
import { overwriteRecord } from '../../../../../lib/core/contract/overwrite-record.js';
import { CrashDetector, POLL_INTERVAL_MS } from '../../../../../lib/features/jobs/engine/crash-detector.js';
import { JobStore } from '../../../../../lib/features/jobs/engine/job-store.js';
import { OutageLog } from '../../../../../lib/features/jobs/engine/outage-log.js';
import { getRunRecordName, JOB_PREFIX } from '../../../../../lib/features/jobs/records/job-record.js';
import { TestCluster } from '../../../../support/backends/test-cluster.js';

type Poll = 'silent' | 'heartbeat' | 'failed';

/** Watches a run of another replica. `countPolls` returns how many polls it takes until the run counts as crashed. */
async function watchRun(ageMs: number) {
  const world = new TestCluster();
  const { clock } = world;
  const { records } = world.memory;
  const run = { id: 'other', tick: 0, startedAt: clock.wall() - ageMs };
  const value = JSON.stringify({ format: 1, revision: 0, cursor: 0, running: [run], recent: [] });
  await records.write(`${JOB_PREFIX}job`, { value, ttlMs: 600_000 }, undefined);
  const runtime = world.process().locks[INTERNALS].taskRuntime;
  const store = new JobStore(runtime, new OutageLog(clock), 'job', undefined, {
    createOrRepair: jest.fn<() => never>(),
    getTtlMs: jest.fn<() => never>(),
    getNextTick: jest.fn<() => never>(),
    onRecord: jest.fn(),
    onWritten: jest.fn(),
    onError: jest.fn(),
  });
  await store.update(() => undefined);
  const crashed = new AbortController();
  const detector = new CrashDetector(runtime, store, crashed.signal, async () => crashed.abort());
  const failNextRead = () => jest.spyOn(records, 'read').mockRejectedValueOnce(new Error('connection reset'));
  const countPolls = async (firstPolls: readonly Poll[] = []): Promise<number> => {
    let count = 0;
    for (; count < 20 && !crashed.signal.aborted; count += 1) {
      const heartbeat = firstPolls[count] === 'heartbeat' ? { value: String(ageMs), ttlMs: 600_000 } : undefined;
      await overwriteRecord(records, getRunRecordName(run), heartbeat, undefined);
      if (firstPolls[count] === 'failed') failNextRead();
      // A job calls this method for each record that it reads.
      detector.watch();
      await clock.advance(POLL_INTERVAL_MS);
    }
    return count;
  };
  return { countPolls, failNextRead, store };
}

it.each<[string, number, number, Poll[]]>([
  ['an old run', 2, 600_000, []],
  ['a run whose heartbeat was missing only once before', 4, 600_000, ['silent', 'heartbeat']],
  ['a run that may have lost its connection too', 9, 600_000, ['silent', 'failed']],
  ['a run that has just started', 7, 0, []],
  ['a run that looks older if its clock is behind', 6, 30_000, []],
])('%s counts as crashed after %d polls', async (_name, expected, ageMs, firstPolls) => {
  const { countPolls } = await watchRun(ageMs);
  expect(await countPolls(firstPolls)).toBe(expected);
});

it('a run that is first seen after a failed request gets time to recover from the same outage', async () => {
  const { countPolls, failNextRead, store } = await watchRun(600_000);
  failNextRead();
  await expect(store.update(() => undefined)).rejects.toThrow('connection reset');
  expect(await countPolls()).toBe(7);
});
