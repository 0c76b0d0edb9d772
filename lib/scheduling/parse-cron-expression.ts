import { LockConfigError } from '../errors/lock-config.error.js';
import { quote } from '../errors/messages.js';
import { createCronSchedule, type CronSchedule, type CronTime } from './cron-schedule.js';
import type { ScheduledJobOptions } from './job-options.interface.js';
import { isCronV2 } from './schedule.adapter.js';

type CronTimeClass = new (expression: string, timeZone?: string, utcOffset?: number) => CronTime;

/**
 * Returns the schedule of a cron expression. The `cron` package parses it, so that it means the same as in `@Cron`.
 *
 * @throws LockConfigError if the package is missing or too old, or if the expression is invalid or is never due.
 */
export async function parseCronExpression(
  expression: string,
  { timeZone, utcOffset }: Pick<ScheduledJobOptions, 'timeZone' | 'utcOffset'>,
): Promise<CronSchedule> {
  const CronTime = await importCronTime();
  try {
    const schedule = createCronSchedule(new CronTime(expression, timeZone, utcOffset));
    // This throws for an expression such as that of February 30.
    schedule.getNextTick(Date.now());
    return schedule;
  } catch (cause) {
    const [problem] = (cause as Error).message.split('\n');
    throw new LockConfigError(`the schedule ${quote(expression)} is invalid (${problem})`, undefined, { cause });
  }
}

async function importCronTime(): Promise<CronTimeClass> {
  let CronTime: CronTimeClass;
  // The `try` block and the comment let esbuild and webpack bundle an application that lacks the package.
  try {
    const exported: { readonly CronTime: unknown } = await import(/* webpackIgnore: true */ 'cron');
    CronTime = exported.CronTime as CronTimeClass;
  } catch (cause) {
    const { message } = cause as Error;
    throw new LockConfigError(`cron cannot be loaded. Run npm install cron. (${message})`, undefined, { cause });
  }
  if (typeof CronTime === 'function' && !isCronV2(CronTime.prototype)) return CronTime;
  throw new LockConfigError('cron 2 and older cannot be used. Update cron to 3 or later.');
}
