import type { JobOptions } from '../scheduling/job-options.interface.js';
import { type JobDecorator, createWithoutOverlappingDecorator } from '../scheduling/scheduled-job.js';

/**
 * Skips a tick (a planned run) of a scheduled method while an earlier run is still in progress on any replica. Put the
 * decorator above or below `@Cron` or `@Interval`. Each skipped tick is logged, with the start time and the host of the
 * earlier run.
 *
 * This decorator does not select a replica. Add `@OnOneInstance()` if each tick should run only once.
 *
 * A run holds the lock of `key`, so other code can lock that key to stay out of the job. Without `key`, the decorator
 * takes the key of the `@OnOneInstance` of its method. An override repeats the decorator, and may call `super`.
 *
 * After a crash, ticks are skipped until the lease of the crashed replica has expired, because the other replicas
 * cannot know whether that replica is still running the job.
 *
 * @throws LockConfigError at startup if no LockModule has the name in `service`, if an option is invalid, if two
 * instances of a class have the same key, or if a `@Locked` on the same method locks that key again.
 * Different methods may share a `key`.
 */
export function WithoutOverlapping<Provider>(options: JobOptions<Provider> = {}): JobDecorator {
  return createWithoutOverlappingDecorator(options);
}
