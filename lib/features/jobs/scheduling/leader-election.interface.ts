import type { Lock } from '../../../core/api/lock.interface.js';

/** Lifecycle hook of a provider with `@LeaderElection`, for the replica that becomes the leader. */
export interface OnLeadershipAcquired {
  /**
   * Called when this replica has become the leader.
   *
   * `lock.signal` aborts when the replica must stop leading. A long-running hook must return at that point, because
   * `onLeadershipLost` waits for this hook. If the hook throws or calls `lock.release()`, the leadership ends: another
   * replica takes over, and this replica becomes a candidate again. It also ends if your code has seen `lock.held` as
   * false, as it is for a moment after a clock jump, but only when this hook has returned.
   */
  onLeadershipAcquired(lock: Lock): unknown;
}

/** Lifecycle hook of a provider with `@LeaderElection`, for the replica that stops being the leader. */
export interface OnLeadershipLost {
  /**
   * Called when this replica has lost or released the lock, or when the application shuts down. In a graceful shutdown,
   * the next replica takes over only after this hook has finished.
   *
   * The call waits until `onLeadershipAcquired` has returned. If that hook is still running `drainMs` (at least 10
   * seconds) after the lock was lost or released, or when the application closes, an error is logged and this hook is
   * called anyway. It is called a second time when both hooks have finished. Until then, the replica does not compete.
   */
  onLeadershipLost(lock: Lock): unknown;
}

/** Options of `@LeaderElection`. */
export interface LeaderElectionOptions {
  /**
   * The lease duration in milliseconds, which determines how soon another replica takes over after a crash. Default:
   * the `leaseMs` option of the LockModule.
   */
  readonly leaseMs?: number | undefined;
  /** The name of the LockModule that provides the locks. Default: `'default'`. */
  readonly service?: string | undefined;
}
