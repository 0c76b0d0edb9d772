/** Options of `@OnOneInstance` and `@WithoutOverlapping`. */
export interface JobOptions {
  /** Name of the job, the same in all replicas. Jobs with one name count as one. Default: class and method. */
  readonly key?: string | undefined;
  /** Name of the LockModule whose locks are used. Default: `'default'`. */
  readonly service?: string | undefined;
}

/** Options of `@OnOneInstance`. */
export interface OnOneInstanceOptions extends JobOptions {
  /**
   * How late the latest missed tick of `@Cron` still runs, in milliseconds, at most 7 days: after a deploy, a crash of all
   * replicas or an outage of the backend. It needs a backend other than memory and ZooKeeper. Each tick is worth running for
   * 30 seconds in any case. Default: no longer.
   */
  readonly catchUpMs?: number | undefined;
  /**
   * How often another replica repeats a run that has died with its replica. Set it only if the method may run twice for one
   * tick, because the dead run may have done some of its work, or may only be paused. Default: 0.
   */
  readonly crashRetries?: number | undefined;
}
