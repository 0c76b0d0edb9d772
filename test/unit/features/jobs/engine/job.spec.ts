import { describe, expect, it, jest } from '@jest/globals';
import { LockManager } from '../../../../../lib/core/index.js';
import { MemoryBackend } from '../../../../../lib/entries/memory.js';
import { MAX_RUNNING } from '../../../../../lib/features/jobs/engine/job-transitions.js';
import { Job } from '../../../../../lib/features/jobs/engine/job.js';
import { type JobRecord, parseJobRecord, RUN_PREFIX } from '../../../../../lib/features/jobs/records/job-record.js';
import { createIntervalSchedule } from '../../../../../lib/features/jobs/schedules/simple-schedules.js';
import { advanceSeconds, CriticalSection, freezeTime, LogCollector } from '../../../../support/applications/apps.js';

describe('the record of a job', () => {
  it('has the next tick, and the error without its message', async () => {
    freezeTime();
    jest.setSystemTime(1_000_500);
    const backend = new MemoryBackend();
    const locks = new LockManager({ backend });
    const schedule = createIntervalSchedule(10_000);
    const job = new Job(locks, {
      name: 'report',
      operation: 'report',
      timing: { kind: 'cron', getSchedule: () => schedule, isCalledByScheduler: false },
      catchUpMs: undefined,
      call: () => Promise.reject(new Error('no connection to redis://:sesame@cache')),
      logger: { log: () => undefined, warn: () => undefined, error: () => undefined },
    });
    const read = async (): Promise<JobRecord> => parseJobRecord((await backend.records.read('job/report'))!.value)!;
    job.start();
    await advanceSeconds(1);
    expect((await read()).nextTick).toBe(1_010_000);
    await advanceSeconds(10);
    const record = await read();
    expect(record).toMatchObject({ nextTick: 1_020_000, lastError: { id: record.recent[0]!.id, text: 'Error' } });
    await job.stop('removed');
    expect((await read()).nextTick).toBeUndefined();
    await locks.close();
  });
});

describe('a job whose runs hang', () => {
  it('keeps running, sends only the heartbeats that are read, and has one outcome for each run', async () => {
    freezeTime();
    jest.setSystemTime(1_000_500);
    const [backend, section, logger] = [new MemoryBackend(), new CriticalSection(), new LogCollector()];
    const schedule = createIntervalSchedule(10_000);
    const outcomes: string[] = [];
    const replicas = [0, 1].map(() => new LockManager({ backend }));
    for (const locks of replicas) {
      locks.subscribe((event) => event.type === 'tick' && outcomes.push(event.outcome));
      const timing = { kind: 'cron', getSchedule: () => schedule, isCalledByScheduler: false } as const;
      const call = (): Promise<void> => section.run();
      new Job(locks, { name: 'feed', operation: 'feed', timing, catchUpMs: undefined, call, logger }).start();
    }
    await advanceSeconds(504);
    let heartbeats = 0;
    for await (const _ of backend.records.list(RUN_PREFIX)) heartbeats += 1;
    expect([section.activeCount, heartbeats]).toEqual([50, MAX_RUNNING]);
    expect(new Set(logger.warnings)).toEqual(new Set([expect.stringContaining('40 runs of `feed` have not ended')]));
    section.open();
    await advanceSeconds(1);
    expect([outcomes, logger.errors]).toEqual([Array(50).fill('completed'), []]);
    await Promise.all(replicas.map((locks) => locks.close()));
  });
});
