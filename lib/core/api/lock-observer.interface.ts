import type { LockLostError, LossDetails } from '../../errors/lock-lost.error.js';
import type { LockRequest } from './options.js';

/** One caller's lock on one key. */
export interface ObservedLock {
  readonly key: string;
  readonly request: Pick<LockRequest, 'operation' | 'hasBody' | 'isLeader'>;
}

/** A lost lock, with the measurements that the process took when it noticed the loss. */
export interface Loss extends ObservedLock, LossDetails {
  readonly error: LockLostError;
}

/**
 * How a call has ended.
 *
 * | Type        | The call                                                                                    |
 * | ----------- | ------------------------------------------------------------------------------------------- |
 * | `completed` | has released its lock, or has made or changed a reservation. Its body may have thrown       |
 * | `refused`   | has got or found no reservation, or was aborted before it began                             |
 * | `aborted`   | has stopped waiting, because its signal has aborted                                         |
 * | `rejected`  | has thrown an error instead of getting its lock                                             |
 * | `failed`    | has got its lock, but its code has not begun, or this package has refused some work         |
 * | `lost`      | has lost its lock. Its body may still be running                                            |
 */
export type CallResult =
  | { readonly type: 'completed'; readonly bodyError?: unknown }
  | { readonly type: 'refused' }
  | { readonly type: 'aborted'; readonly reason: unknown; readonly waitedMs: number }
  | { readonly type: 'rejected' | 'failed'; readonly error: unknown }
  | { readonly type: 'lost'; readonly error: LockLostError };

/** A call of a lock manager that asks for a lock or a reservation. */
export interface Call {
  readonly request: Pick<LockRequest, 'operation' | 'waitMs' | 'isLeader'>;
  /** The first of its keys, if they are known and valid. */
  readonly key: string | undefined;
}

/** One call of the body of `runAsLeader`. */
export interface LeaderTerm {
  readonly key: string;
  readonly operation: string | undefined;
}

/** A term that has ended with an error of its body. */
export interface LeaderFailure extends LeaderTerm {
  readonly error: unknown;
  /** How long the term has lasted, in milliseconds. */
  readonly ledMs: number;
}

/**
 * Is told the outcomes of the calls of a lock manager, and the steps of its shutdown. The core keeps no history, and
 * does not judge an outcome. Unlike a listener of events, an observer is called in the middle of a state change, so it
 * must neither acquire nor release a lock.
 */
export interface LockObserver {
  /** Is called once for each call. Only `failed` is repeated, if a lock has failures for a long time. */
  onCallEnded?(call: Call, result: CallResult): void;
  /** Is called for each key that is lost, before its call ends. A key with `minHoldMs` may outlast its call. */
  onLost?(loss: Loss): void;
  /** The backend has confirmed that it keeps the key of a lost lock until that lock is released. */
  onKeptAfterLoss?(key: string): void;
  onLeaderFailed?(failure: LeaderFailure): void;
  /** A leader has stepped down or must stop. Its process does not compete until the body has returned. */
  onLeaderStopping?(term: LeaderTerm): void;
  /** Follows `onLeaderStopping` when the body has returned or thrown. */
  onLeaderStopped?(term: LeaderTerm): void;
  /**
   * `drainMs` is over, and callers still hold these locks, or have delayed the shutdown by waiting for them. Calls that
   * had only just begun are reported a second later, unless they have ended.
   */
  onOverdue?(locks: readonly ObservedLock[]): void;
  /** The application may soon close a client that it has lent to the backend. Locks are still granted. */
  onStopping?(): void;
  /** During a shutdown, a caller has released a key. The backend has not responded yet. */
  onReleasedInShutdown?(): void;
  /** The close has abandoned the remaining locks. This is the time for a last write. */
  onClosing?(): void;
}
