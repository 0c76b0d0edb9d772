import type { OnOneInstanceOptions } from '../scheduling/job-options.interface.js';
import { type JobDecorator, createJobDecorator } from '../scheduling/scheduled-job.js';

/**
 * Runs each tick (each planned run) of a scheduled method on only one replica. Put the decorator above or below
 * `@Cron`, `@Interval` or `@Timeout`:
 *
 * ```ts
 * @Cron('0 7 * * *')
 * @OnOneInstance()
 * async sendReports() { … }
 * ```
 *
 * Each time the job is due, every replica tries to acquire the lock for that tick, and the replica that acquires it
 * runs the job. A `@Timeout` job runs once for all replicas that start within 30 seconds of each other. If no replica
 * ran a tick, or a replica crashed while running it, the outcome is logged and emitted as a `'tick'` event. Set
 * `catchUpMs` and `crashRetries` to run such ticks later.
 *
 * Without a schedule decorator, every call runs the method. Runs may overlap, unless you add `@WithoutOverlapping()`.
 *
 * A tick may run twice if the clocks of the replicas differ by more than 30 seconds, or if the backend loses its data.
 *
 * A job never runs if its class is request-scoped or belongs to a lazy module, or if the application has no LockModule.
 * In these cases, a warning is logged.
 *
 * @throws LockConfigError at startup if no LockModule has the name in `service`, if an option is invalid, or if two
 * classes have a job with the same name and no `key`.
 */
export function OnOneInstance(options: OnOneInstanceOptions = {}): JobDecorator {
  return createJobDecorator('oneInstance', options);
}
