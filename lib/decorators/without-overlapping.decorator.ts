import type { JobOptions } from '../scheduling/job-options.interface.js';
import { type JobDecorator, withRule } from '../scheduling/scheduled-job.js';

/**
 * Skips a tick of a scheduled method while an earlier run goes on, on any replica. Put it above or below `@Cron` or
 * `@Interval`. The log says since when that run goes on, and where. Alone, it does not choose a replica: add `@OnOneInstance()` if each tick should run only once.
 *
 * After a crash, ticks are skipped until the lease of the dead replica has expired, because the
 * others cannot know whether it still runs.
 *
 * @throws LockConfigError at start-up, as `@OnOneInstance`.
 */
export function WithoutOverlapping(options: JobOptions = {}): JobDecorator {
  return withRule('withoutOverlapping', options);
}
