import type { CronSchedule } from './cron-schedule.js';

/** Where the ticks of a job come from. */
export type JobTiming =
  | {
      readonly kind: 'cron';
      /** Returns the current schedule, or undefined while the job is stopped or not registered yet. */
      readonly getSchedule: () => CronSchedule | undefined;
      /** Whether a scheduler calls `Job.handleScheduledCall`. The job's timer covers the ticks it leaves out. */
      readonly isCalledByScheduler: boolean;
    }
  | { readonly kind: 'interval'; readonly intervalMs: number }
  /** A date, which is the same on all replicas, or a `@Timeout`, which counts from the start of each replica. */
  | {
      readonly kind: 'once';
      readonly isTimeout: boolean;
      /** Returns the time of the tick, or undefined while the scheduler does not have the job. */
      readonly getTime: () => number | undefined;
    };

/** Describes a job, independently of Nest. */
export interface JobDefinition {
  /** The name of the job, which is the same on all replicas. */
  readonly name: string;
  /** The names of the class and the method, such as `'Reports.send'`. */
  readonly operation: string;
  readonly timing: JobTiming;
  readonly catchUpMs: number | undefined;
  readonly crashRetries: number;
  /** Whether ticks are skipped while an earlier run of this process is still in progress. */
  readonly waitsForCompletion: boolean;
  /** Calls the method for a run that no call of a scheduler has brought, such as a catch-up or a retry. */
  call(): unknown;
  readonly logger: { log(message: string): void; warn(message: string): void; error(error: unknown): void };
}
