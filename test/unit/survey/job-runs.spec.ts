import { beforeEach, describe, expect, it } from '@jest/globals';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import { LockManager } from '../../../lib/core/index.js';
import { readJobRuns } from '../../../lib/survey/job-runs.js';
import type { JobRecord, RunEntry } from '../../../lib/job-records/job-record.js';
import { SkipMonitor } from '../../../lib/scheduling/skip-monitor.js';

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
  return { id, tick, attempt: 1, startedAt: tick, owner: '["shop","web-1",7]' };
}

/** Reports skips of the job that the run with this ID has caused. */
async function skip(id: string, times: number): Promise<void> {
  const logger = { log: () => undefined, warn: () => undefined };
  const monitor = new SkipMonitor(locks, { name: 'import', operation: 'Orders.import' }, logger);
  for (let skips = 0; skips < times; skips += 1) await monitor.reportSkip(new Date(), { id });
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
    expect(jobs[0]?.runs.map(({ id, outcome, owner }) => [id, outcome, owner?.host])).toEqual([
      ['new', 'running', 'web-1'],
      ['alive', 'running', 'web-1'],
      ['gap', 'missed', undefined],
      ['silent', 'crashed', 'web-1'],
      ['old', 'failed', 'web-1'],
    ]);
  });

  it('returns skips from the third, while the run that causes them holds the key', async () => {
    const lock = await locks.acquire('import');
    const [holder] = await backend.inspect('import');
    await skip(holder!.id, 2);
    expect((await readJobRuns(backend)).skips).toEqual([]);
    await skip(holder!.id, 1);
    expect((await readJobRuns(backend)).skips).toMatchObject([{ job: 'import', count: 3 }]);
    await lock.release();
    await locks.run('import', async () => expect((await readJobRuns(backend)).skips).toEqual([]));
  });

  it('returns the first skip once the run that has caused it is older than an hour', async () => {
    await storeJob({ running: [createEntry('run', 2)] });
    await store('run/run', {});
    await store('skips/import', { blockingRunId: 'run', count: 1, since: Date.now() - HOUR / 2 });
    expect((await readJobRuns(backend)).skips).toEqual([]);
    await store('skips/import', { blockingRunId: 'run', count: 1, since: Date.now() - 2 * HOUR });
    expect((await readJobRuns(backend)).skips).toMatchObject([{ job: 'import', count: 1 }]);
  });

  it('returns the skips that a run without that key causes, until it ends', async () => {
    const entry = createEntry('run', -1);
    await storeJob({ running: [entry] });
    await skip(entry.id, 3);
    expect((await readJobRuns(backend)).skips).toHaveLength(1);
    await storeJob({ recent: [{ ...entry, outcome: 'completed' }] });
    expect((await readJobRuns(backend)).skips).toEqual([]);
  });
});
