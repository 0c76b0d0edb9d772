/** Options of `@OnOneInstance` and `@WithoutOverlapping`. */
export interface JobOptions {
  /**
   * The name of the job, which must be the same in all replicas. Methods with the same name count as one job. Default:
   * the names of the class and the method, such as `'Reports.send'`.
   */
  readonly key?: string | undefined;
  /** The name of the LockModule that provides the locks. Default: `'default'`. */
  readonly service?: string | undefined;
}

/** Options of `@OnOneInstance`. */
export interface OnOneInstanceOptions extends JobOptions {
  /**
   * How late the latest missed tick of a `@Cron` job may still start, in milliseconds, up to 7 days. Ticks can be
   * missed during a deployment, a crash of all replicas or a backend outage. Catching up after a restart does not work
   * with the memory backend or the ZooKeeper backend.
   *
   * A delay of up to 30 seconds is always allowed. Set this option to allow a longer delay. Default: 30,000.
   */
  readonly catchUpMs?: number | undefined;
  /**
   * How many times another replica retries a run whose replica has crashed. Set this option only if the method may
   * safely run twice for one tick: the first run may have done part of its work, or its process may be paused and
   * resume later. Default: 0.
   */
  readonly crashRetries?: number | undefined;
}
