import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LockManager } from '../../../../../lib/core/index.js';
import { MemoryBackend } from '../../../../../lib/entries/memory.js';
import { readJobRuns } from '../../../../../lib/features/diagnostics/survey/job-runs.js';
import type { JobRecord, OutcomeEntry, RunEntry } from '../../../../../lib/features/jobs/records/job-record.js';

const HOUR = 3_600_000;

let backend: MemoryBackend;
let locks: LockManager;
beforeEach(() => {
  backend = new MemoryBackend();
  locks = new LockManager({ backend });
});

async function store(name: string, value: object): Promise<void> {
  const stored = await backend.records.read(name);
  await backend.records.write(name, { value: JSON.stringify(value), ttlMs: HOUR }, stored?.version);
}

function storeJob(entries: Partial<JobRecord>): Promise<void> {
  const empty = { format: 1, epoch: 'e', revision: 1, schedule: 'once', epochStartedAt: 0, cursor: 0 };
  return store('job/import', { ...empty, running: [], recent: [], ...entries });
}

function createEntry(id: string, hoursAgo: number): RunEntry {
  const tick = Date.now() - hoursAgo * HOUR;
  return { id, tick, startedAt: tick, process: '["shop","web-1",7]' };
}

function createSkips(count: number): OutcomeEntry[] {
  return Array.from({ length: count }, (_, index) => ({ ...createEntry(`skip ${index}`, 0), outcome: 'skipped' }));
}

describe('readJobRuns', () => {
  it('returns the runs, newest first, and takes a run without a heartbeat for crashed', async () => {
    await storeJob({
      running: [createEntry('silent', 3), createEntry('alive', 1), createEntry('new', -1)],
      recent: [
        { ...createEntry('gap', 2), outcome: 'missed' },
        { ...createEntry('old', 13 * 24), outcome: 'failed' },
      ],
    });
    await store('run/alive', {});
    await store('job/newer-format', { format: 2 });
    const { jobs, unreadableJobCount } = await readJobRuns(backend);
    expect(unreadableJobCount).toBe(1);
    expect(jobs[0]?.runs.map(({ id, outcome, process: processInfo }) => [id, outcome, processInfo?.host])).toEqual([
      ['new', 'running', 'web-1'],
      ['alive', 'running', 'web-1'],
      ['gap', 'missed', undefined],
      ['silent', 'crashed', 'web-1'],
      ['old', 'failed', 'web-1'],
    ]);
  });

  it.each(['import', 'import:waitForCompletion'])(
    'returns skips after five seconds, while a run holds %s',
    async (key) => {
      const lock = await locks.acquire(key);
      await storeJob({ recent: createSkips(2) });
      expect((await readJobRuns(backend)).skips).toEqual([]);
      await storeJob({ recent: createSkips(5), trail: 'ssc' });
      const now = jest.spyOn(Date, 'now').mockReturnValue(Date.now() + 5_000);
      expect((await readJobRuns(backend).finally(() => now.mockRestore())).skips).toMatchObject([
        { job: 'import', key, count: 7 },
      ]);
      await lock.release();
      expect((await readJobRuns(backend)).skips).toEqual([]);
    },
  );

  it.each([
    { hoursAgo: 0, isReplaced: false, count: 0 },
    { hoursAgo: 2, isReplaced: false, count: 1 },
    { hoursAgo: 2, isReplaced: true, count: 0 },
  ])('returns $count skips beside a run of $hoursAgo hours, with isReplaced: $isReplaced', async (row) => {
    const recent = createSkips(1).map((skip) => ({ ...skip, isReplaced: row.isReplaced }));
    await storeJob({ running: [createEntry('run', row.hoursAgo)], recent });
    await store('run/run', {});
    expect((await readJobRuns(backend)).skips).toHaveLength(row.count);
  });
});
