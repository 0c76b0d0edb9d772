import { GRACE_PERIOD_MS, type JobRecord } from '../../records/job-record.js';
import { createDateSchedule } from '../../schedules/simple-schedules.js';
import { createRecord, repairRecord, type StartWindow, type Transition, type Writer } from '../job-transitions.js';
import { READ_AHEAD_MS } from './tick-source.constants.js';
import type { JobContext, TickSource } from './tick-source.interface.js';

/** How often the time of the tick is compared with the wall clock, which may be adjusted meanwhile. */
const CLOCK_CHECK_INTERVAL_MS = 60_000;

/** What the sources of a date and of a `@Timeout` have in common. */
export abstract class SingleTickSource implements TickSource {
  readonly schedule = undefined;
  readonly scheduleName = 'once';

  /** @param toleranceMs See `SingleTick`. */
  constructor(
    protected readonly job: JobContext,
    protected readonly time: number,
    private readonly toleranceMs: number,
  ) {}

  createRecord(writer: Writer): JobRecord {
    return createRecord(this.scheduleName, 0, writer);
  }

  repairRecord(lastSeen: JobRecord, writer: Writer): Transition {
    const date = this.job.firstWaitingTick ?? this.time;
    // The old cursor stays if no replica can have reached the date, or if that cursor already accounts for the date.
    if (date > writer.now + GRACE_PERIOD_MS || date <= lastSeen.cursor + this.toleranceMs)
      return repairRecord(lastSeen, lastSeen.cursor, undefined, writer);
    return repairRecord(lastSeen, date, { schedule: createDateSchedule(date), activeSince: 0 }, writer);
  }

  getNextTick(): undefined {
    return undefined;
  }

  /**
   * Reads the record now, because it may show a run that has crashed. Reads it again `READ_AHEAD_MS` before the tick,
   * so that an earlier loss or expiry does not cost the tick.
   */
  async run(): Promise<void> {
    const readAt = this.time - READ_AHEAD_MS;
    this.read();
    if (this.job.now < readAt && (await this.sleepUntil(readAt, false))) this.read();
  }

  /** Returns false if the timers of the job have ended. */
  protected async sleepUntil(time: number, keepsProcessAlive: boolean): Promise<boolean> {
    const { job } = this;
    do {
      const delayMs = Math.min(Math.max(0, time - job.now), CLOCK_CHECK_INTERVAL_MS);
      if (!(await job.sleep(delayMs, keepsProcessAlive))) return false;
    } while (job.now < time);
    return true;
  }

  protected compete(time: number, window: StartWindow): Promise<void> {
    return this.job.competeForTick({ schedule: createDateSchedule(time), time, window, toleranceMs: this.toleranceMs });
  }

  /** The read must not replace a tick that waits for the backend. */
  private read(): void {
    if (this.job.firstWaitingTick === undefined) void this.job.update(() => undefined);
  }
}
