import type { CronSchedule } from '../schedules/cron-schedule.js';

export interface CronTiming {
  readonly kind: 'cron';
  /** Returns the current schedule, or undefined while the job is stopped on this replica. */
  readonly getSchedule: () => CronSchedule | undefined;
  /** Whether a scheduler calls `Job.handleScheduledCall`. The job's timer covers the ticks it leaves out. */
  readonly isCalledByScheduler: boolean;
}

export interface IntervalTiming {
  readonly kind: 'interval';
  readonly intervalMs: number;
  /** Returns false if the application has deleted the interval on this replica. */
  readonly isEnabled: () => boolean;
}

export interface TimeoutTiming {
  readonly kind: 'timeout';
  /** When the timer of this replica is due. */
  readonly time: number;
}

export interface DateTiming {
  readonly kind: 'date';
  readonly time: number;
  /** Called when the tick has an outcome, so that the job can be released. */
  readonly onFinished: () => unknown;
}

/** Where the ticks of a job come from. Each kind has a `TickSource`. */
export type JobTiming = CronTiming | IntervalTiming | TimeoutTiming | DateTiming;

/** Describes a job, independently of Nest. */
export interface JobDefinition {
  /** The key of the job, which is the same on all replicas. */
  readonly name: string;
  /** The names of the class and the method, such as `'Reports.send'`. */
  readonly operation: string;
  readonly timing: JobTiming;
  readonly catchUpMs: number | undefined;
  /** Calls the method, with all its decorators. */
  call(): unknown;
  readonly logger: {
    log(message: string): void;
    warn(message: string): void;
    error(error: unknown, stack?: string): void;
  };
}
