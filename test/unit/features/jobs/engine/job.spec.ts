import { describe, expect, it, jest } from '@jest/globals';
import { LockManager } from '../../../../../lib/core/index.js';
import { MemoryBackend } from '../../../../../lib/entries/memory.js';
import { Job } from '../../../../../lib/features/jobs/engine/job.js';
import { type JobRecord, parseJobRecord } from '../../../../../lib/features/jobs/records/job-record.js';
import { createIntervalSchedule } from '../../../../../lib/features/jobs/schedules/simple-schedules.js';
import { advanceSeconds, freezeTime } from '../../../../support/applications/apps.js';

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
