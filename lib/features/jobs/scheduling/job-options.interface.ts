import type { ProviderKey } from './create-key-resolver.js';

/** Options of `@OnOneInstance` and `@WithoutOverlapping`. */
export interface JobOptions<Provider = unknown> {
  /**
   * The key of the job, which must be the same in all replicas. Default: the names of the class and the method, such
   * as `'Reports.send'`. The default of `@WithoutOverlapping` is the key of `@OnOneInstance`, if the method has one.
   */
  readonly key?: ProviderKey<Provider> | undefined;
  /** The name of the LockModule that provides the locks. Default: `'default'`. */
  readonly service?: string | undefined;
}

/** Options of `@OnOneInstance`. */
export interface OnOneInstanceOptions<Provider = unknown> extends JobOptions<Provider> {
  /**
   * For how long the application or the backend may be down before a tick is missed, in milliseconds, up to 7 days. Of
   * the ticks that came due during an outage, only the latest runs. A tick that waits only for its own busy replica may
   * start 5 minutes later than that, unless the next one is due. It needs a cron expression or a date. The minimum is
   * one second, and a smaller value counts as 1,000. Default: 30,000.
   */
  readonly catchUpMs?: number | undefined;
}

/**
 * Options of `JobScheduler.set`.
 *
 * @experimental A minor version may change this API.
 */
export interface ScheduledJobOptions extends Omit<OnOneInstanceOptions, 'key'> {
  /** A cron expression as for `@Cron`, such as `'0 3 * * *'`, or the date of a job that runs once. */
  readonly cron: string | Date;
  /** The time zone of the expression, such as `'Europe/Berlin'`. Default: the time zone of the process. */
  readonly timeZone?: string | undefined;
  /** The offset of the expression from UTC in minutes, as an alternative to `timeZone`. */
  readonly utcOffset?: number | undefined;
  /** Whether to skip a tick while an earlier run is in progress, as `@WithoutOverlapping` does. Default: false. */
  readonly withoutOverlapping?: boolean | undefined;
}
