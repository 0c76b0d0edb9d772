import type { LossDetails, LossReason } from '../../errors/lock-lost.error.js';
import type { LockRequest } from './options.js';

/** A lost lock, with the measurements that the process took when it noticed the loss. */
export interface Loss extends LossDetails {
  readonly key: string;
  readonly operation: string | undefined;
  readonly reason: LossReason;
}

/** A call that has not got a key, because the key was taken. */
export interface Refusal {
  readonly key: string;
  readonly request: Pick<LockRequest, 'operation' | 'waitMs'>;
  readonly waitedMs: number;
  /** Is set if the signal of the call has ended its wait. */
  readonly abort?: { readonly reason: unknown } | undefined;
}

/** A term of `runAsLeader` that has ended with an error of its body. */
export interface LeaderFailure {
  readonly key: string;
  readonly operation: string | undefined;
  readonly error: unknown;
  /** How long the term has lasted, in milliseconds. */
  readonly ledMs: number;
}

/**
 * Is told the outcomes of the calls of a lock manager, and the steps of its shutdown. The core keeps no history, and
 * does not judge an outcome. Unlike a listener of events, an observer is called in the middle of a state change, so it
 * must neither throw nor acquire or release a lock.
 */
export interface LockObserver {
  onRefused?(refusal: Refusal): void;
  /** A call fails before its body has started, with this error of the backend or of its transaction. */
  onFailed?(error: unknown): void;
  /** A call of `run` has got its lock, and rejects. The error may come from a nested call. */
  onRunRejected?(error: unknown, wasLockLost: boolean): void;
  onLost?(loss: Loss): void;
  onLeaderFailed?(failure: LeaderFailure): void;
  /** `drainMs` is over, and callers still hold these keys. */
  onOverdue?(keys: readonly string[]): void;
  /**
   * The backend may soon be unreachable, so this is the time for a last write. It is called before the application
   * closes its clients, and again when the close has abandoned the remaining locks.
   */
  onStopping?(): void;
}
