import type { JobOptions } from '../scheduling/job-options.interface.js';
import { type JobDecorator, createJobDecorator } from '../scheduling/scheduled-job.js';

/**
 * Skips a tick (a planned run) of a scheduled method while an earlier run is still in progress on any replica. Put the
 * decorator above or below `@Cron` or `@Interval`. Each skipped tick is logged, with the start time and the host of the
 * earlier run.
 *
 * This decorator does not select a replica. Add `@OnOneInstance()` if each tick should run only once.
 *
 * After a crash, ticks are skipped until the lease of the crashed replica has expired, because the other replicas
 * cannot know whether that replica is still running the job.
 *
 * @throws LockConfigError at startup, in the same cases as `@OnOneInstance`.
 */
export function WithoutOverlapping(options: JobOptions = {}): JobDecorator {
  return createJobDecorator('withoutOverlapping', options);
}
