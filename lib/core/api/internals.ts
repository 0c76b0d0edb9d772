import type { LockLostError } from '../../errors/lock-lost.error.js';
import type { ObservedLock } from './lock-observer.interface.js';

/**
 * The symbol under which locks and lock managers expose their internals to other parts of this package. The members
 * with this symbol are not in the published declarations. `Symbol.for` makes the symbol the same in every copy of the
 * package.
 */
export const INTERNALS: unique symbol = Symbol.for('nestjs-locked:internals');

/** The fields and methods of a lock that transactions, streams, tracing and leader election use. */
export interface LockInternals {
  /** Whether this lock belongs to a nested call for a key that the calling code already holds. */
  readonly isReentered: boolean;
  /** Whether the lock comes from `TestingBackend`, `NoopLockService` or the substitute for a mock. */
  readonly isFromTestDouble: boolean;
  /** An object that is the same for all locks of one lock manager. */
  readonly runtime: object;
  /** The error that says why the lock was lost, or undefined if it was not lost. */
  readonly loss: LockLostError | undefined;
  /** Like `held`, but stays true after `requestStop`, until the lock is really lost or released. */
  readonly ownsKeys: boolean;
  /** Returns how many callers may hold one of the lock's keys at the same time, in this lock's mode. */
  getMaxHolders(key: string): number;
  /** Returns the lock that has acquired one of this lock's keys. It is the same for all nested calls for that key. */
  getOriginalLock(key: string): OriginalLock;
  /** Renews the lease now. Resolves when the renewal has succeeded, failed or timed out. */
  renewAndWait(): Promise<void>;
  /**
   * Calls `listener` once when the lock is lost (with the error) or released (without one), or at once if that has
   * already happened. Returns a function that removes the listener.
   */
  onEnd(listener: (loss: LockLostError | undefined) => void): () => void;
  /** Like `onEnd`, but ignores `requestStop`. */
  onOwnershipEnd(listener: (loss: LockLostError | undefined) => void): () => void;
  /**
   * Calls `listener` whenever `held` or `remainingMs` tells some code that this lock is not held, although it has been
   * neither lost nor released. That happens after a clock jump, until a renewal confirms the lock.
   */
  onSeenAsNotHeld(listener: () => void): void;
  /** Keeps the key locked, even after `release`, until the returned function is called. Call that function once. */
  retain(): () => void;
  /** Records the loss and aborts the lock's signal. It does not release the lock. Later calls do nothing. */
  markLost(loss: LockLostError): void;
  /** Makes the lock look lost to its code, so that this code stops. The lock still owns its keys. */
  requestStop(reason: LockLostError): void;
  /** Makes the call of this lock count as failed with this error, even if its code catches the error. */
  recordFailure(error: unknown): void;
  /** Turns `await using` into a no-op for this lock. */
  disableDispose(): void;
}

/** The lock that has acquired one key. */
export type OriginalLock = LockInternals & ObservedLock;
