import { type JobRecord, MAX_CATCH_UP_MS } from '../../records/job-record.js';
import type { CronSchedule } from '../../schedules/cron-schedule.js';
import { createIntervalSchedule } from '../../schedules/simple-schedules.js';
import type { IntervalTiming } from '../job-definition.interface.js';
import {
  announceSchedule,
  createRecord,
  createStartWindow,
  getNextIntervalTick,
  repairRecord,
  type Transition,
  type Writer,
} from '../job-transitions.js';
import type { JobContext, TickSource } from './tick-source.interface.js';

/** The ticks of an `@Interval`, which come only from the calls of the scheduler. */
export class IntervalTickSource implements TickSource {
  readonly schedule: CronSchedule;
  readonly scheduleName: string;

  constructor(
    private readonly job: JobContext,
    private readonly timing: IntervalTiming,
  ) {
    this.schedule = createIntervalSchedule(timing.intervalMs);
    this.scheduleName = this.schedule.name;
  }

  run(): Promise<void> {
    return this.recheckSchedule();
  }

  acceptCall(time: number): () => Promise<void> {
    const { job, schedule } = this;
    const { catchUpMs, now } = job;
    const { intervalMs } = this.timing;
    // The tick is the start of the period in which the timer fires, so its window opens only now.
    const window = createStartWindow({ activeSince: -Infinity, catchUpMs }, now, now + intervalMs);
    // The timer of another replica may fire until the period ends.
    const closesEverywhereAt = window.closesAt + Math.min(Math.max(0, time + intervalMs - now), MAX_CATCH_UP_MS);
    return () => job.competeForTick({ schedule, time, window: { ...window, closesEverywhereAt }, toleranceMs: 0 });
  }

  /** Writes the schedule, unless a tick is about to write it. The record may also show a run that has crashed. */
  async recheckSchedule(): Promise<void> {
    const { job, schedule } = this;
    if (!this.timing.isEnabled() || job.firstWaitingTick !== undefined) return;
    await job.update((record, { now }) => announceSchedule(record, { schedule, activeSince: job.createdAt }, now));
  }

  createRecord(writer: Writer): JobRecord {
    return createRecord(this.scheduleName, 0, writer);
  }

  repairRecord(lastSeen: JobRecord, writer: Writer): Transition {
    const { job, schedule } = this;
    // The periods that ended before this replica started do not count, because they may have had no call.
    const activeSince = schedule.getLatestTick(job.createdAt) - 1;
    const known = { ...lastSeen, cursor: Math.max(lastSeen.cursor, activeSince) };
    return repairRecord(known, job.getLatestTickThatMayHaveRun(schedule), { schedule, activeSince }, writer);
  }

  getNextTick(record: JobRecord): number {
    return getNextIntervalTick(record, this.timing.intervalMs);
  }
}
