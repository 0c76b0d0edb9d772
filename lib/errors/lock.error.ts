const BRAND = Symbol.for('nestjs-locked:LockError');

export type LockErrorCode = 'LOCK_NOT_ACQUIRED' | 'LOCK_LOST' | 'LOCK_BACKEND' | 'LOCK_REENTRANCY' | 'LOCK_CONFIG';

/**
 * Base class of all errors of this package. Contention, loss and "not known" have a class each, because each needs
 * another reaction: retry later, stop working, or check the backend.
 */
export abstract class LockError extends Error {
  abstract readonly code: LockErrorCode;
  /** The key that the error is about; undefined if there is none. */
  readonly key: string | undefined;

  constructor(message: string, key?: string, options?: ErrorOptions) {
    super(message, options);
    this.key = key;
    this.name = new.target.name;
    Object.defineProperty(this, BRAND, { value: true });
  }
}

/**
 * Returns whether it is an error of this package. Works for another copy of the package in the same process, too, where
 * `instanceof` fails.
 */
export function isLockError(error: unknown): error is LockError {
  return typeof error === 'object' && error !== null && BRAND in error;
}

const errorsOfBodies = new WeakSet<object>();

export function markThrownByHandler(error: unknown): void {
  if (isLockError(error)) errorsOfBodies.add(error);
}

/** Returns whether work may have been done before this error, because it is about a lock that a locked body needed. */
export function wasThrownByHandler(error: LockError): boolean {
  return errorsOfBodies.has(error);
}
