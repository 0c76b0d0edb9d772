import type { JobRecord } from '../../records/job-record.js';
import type { CronSchedule } from '../../schedules/cron-schedule.js';
import type { Decision } from '../job-store.js';
import type { SingleTick, StartWindow, Transition, Writer } from '../job-transitions.js';

/** Knows when the ticks of one kind of job are due, and which of them may have run if the job's record is lost. */
export interface TickSource {
  /** The schedule of a job that ticks repeatedly. It is undefined for a single tick, and while the job is stopped. */
  readonly schedule: CronSchedule | undefined;
  /** The name of the schedule for the record, or null while the job is stopped. */
  readonly scheduleName: string | null;
  /**
   * Reads the record and runs the timers of the source, until it needs no more of them or `JobContext.sleep` returns
   * false. Jobs call it one after the other, each in its own turn of the event loop.
   */
  run(): Promise<void>;
  /** Runs a timer that must not wait for `run`, because thousands of jobs may start at once. */
  runUrgentTimer?(): Promise<void>;
  /** Notes that a scheduler has called, and returns the function that competes for that tick. */
  acceptCall?(plannedAt: number): () => Promise<void>;
  /** Competes again, because another schedule that the record names may no longer be in use. */
  recheckSchedule?(): Promise<void>;
  /** Returns the record of a job for which this replica has never seen one. */
  createRecord(writer: Writer): JobRecord;
  /** Replaces a lost record. */
  repairRecord(lastSeen: JobRecord, writer: Writer): Transition;
  /** Returns `JobRecord.nextTick` for a record that names the schedule of this source. */
  getNextTick(record: JobRecord): number | undefined;
}

/** What a `TickSource` needs from its job. All times are by the wall clock. */
export interface JobContext {
  readonly now: number;
  readonly createdAt: number;
  readonly catchUpMs: number;
  /** Whether a request for the job's record has ever failed. */
  readonly hasFailed: boolean;
  /** The first tick that still waits for the backend. */
  readonly firstWaitingTick: number | undefined;
  /** Returns the time up to which another replica may have started ticks of a schedule. */
  getLatestTickThatMayHaveRun(schedule: CronSchedule | undefined): number;
  /**
   * Applies a decision to the record, and runs the tick if this replica wins one. Retries until the backend responds,
   * or until a newer call takes over. It never rejects.
   *
   * @param dueTick The tick for which a timer has fired, if one has.
   */
  compete(decide: Decision, getWindow: (tick: number) => StartWindow, dueTick?: number): Promise<void>;
  /** As `compete`, for a decision that starts no run. */
  update(decide: Decision): Promise<void>;
  /** Competes for the tick of a job without a cron expression. */
  competeForTick(tick: Pick<SingleTick, 'schedule' | 'time' | 'window' | 'toleranceMs'>): Promise<void>;
  /** Resolves when no other replica has a run in progress that could crash, or when the timers have ended. */
  waitForOtherRuns(): Promise<void>;
  /** Returns false if the timers of the job have ended. */
  sleep(delayMs: number, keepsProcessAlive?: boolean): Promise<boolean>;
}
