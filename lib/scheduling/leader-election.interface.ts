import type { Lock } from '../core/lock.interface.js';

/** Called on the replica that has become the leader. */
export interface OnLeadershipAcquired {
  /**
   * `lock.signal` aborts when the replica has to stop leading. A hook that lasts has to return then, because
   * `onLeadershipLost` is called after it. An error ends the leadership, and so does `lock.release()`: another replica
   * leads then, and this one competes again.
   */
  onLeadershipAcquired(lock: Lock): unknown;
}

/** Called on the replica that no longer leads: it has lost or released the lock, or the application shuts down. */
export interface OnLeadershipLost {
  /** In an orderly shutdown, the next replica leads when this has ended. */
  onLeadershipLost(lock: Lock): unknown;
}

/** Options of `@LeaderElection`. */
export interface LeaderElectionOptions {
  /** Lease duration in milliseconds: how long after a crash the next replica leads. Default: `leaseMs` of the LockModule. */
  readonly leaseMs?: number | undefined;
  /** Name of the LockModule whose locks are used. Default: `'default'`. */
  readonly service?: string | undefined;
}
