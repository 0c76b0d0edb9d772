import type { OnOneInstanceOptions } from '../scheduling/job-options.interface.js';
import { type JobDecorator, withRule } from '../scheduling/scheduled-job.js';

/**
 * Runs each tick of a scheduled method on one replica. Put it above or below `@Cron`, `@Interval` or `@Timeout`:
 *
 * ```ts
 * @Cron('0 7 * * *')
 * @OnOneInstance()
 * async sendReports() { … }
 * ```
 *
 * Each time the job is due, every replica asks for the lock of that time, and the first one runs the job. `@Timeout` runs once
 * for all replicas that start within 30 seconds. A tick that ran on no replica, or died with its replica, is logged, and is
 * an event of the type `'tick'`. See `catchUpMs` and `crashRetries` to run it after all.
 *
 * Without a schedule decorator, each call runs. Runs may overlap, unless you add `@WithoutOverlapping()`.
 *
 * What it cannot promise: the job may run twice if the clocks of the replicas differ by more than 30 seconds, or if the
 * backend loses its locks.
 *
 * @throws LockConfigError at start-up if there is no LockModule, if an option is wrong, or if two classes have a job with
 * the same name and no `key`.
 */
export function OnOneInstance(options: OnOneInstanceOptions = {}): JobDecorator {
  return withRule('oneInstance', options);
}
