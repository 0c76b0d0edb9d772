/** Marks the errors of this package. `Symbol.for` makes the mark the same in every copy of the package. */
const BRAND = Symbol.for('nestjs-locked:LockError');

/** The `code` of a LockError. Each error class has one stable code. */
export type LockErrorCode = 'LOCK_NOT_ACQUIRED' | 'LOCK_LOST' | 'LOCK_BACKEND' | 'LOCK_REENTRANCY' | 'LOCK_CONFIG';

/**
 * The base class of all errors of this package. Contention, a lost lock and a backend failure have separate classes,
 * because each needs a different reaction: retry later, stop working, or check the backend.
 */
export abstract class LockError extends Error {
  abstract readonly code: LockErrorCode;
  /** The key that the error is about, or undefined if the error is not about a specific key. */
  readonly key: string | undefined;

  constructor(message: string, key?: string, options?: ErrorOptions) {
    super(message, options);
    this.key = key;
    this.name = new.target.name;
    Object.defineProperty(this, BRAND, { value: true });
  }
}

/**
 * Returns whether the value is a LockError of any copy of this package. `isLockError` adds the types of the subclasses.
 *
 * @internal
 */
export function hasLockErrorBrand(error: unknown): error is LockError {
  return typeof error === 'object' && error !== null && BRAND in error;
}

const errorsThrownByBodies = new WeakSet<object>();

/**
 * Records that a lock error was thrown by code that ran under a lock, for example by a nested locked call.
 *
 * @internal
 */
export function markThrownByBody(error: unknown): void {
  if (hasLockErrorBrand(error)) errorsThrownByBodies.add(error);
}

/**
 * Returns whether the error was thrown by code that ran under a lock. In that case, part of the work may have been
 * done, even if the error itself says that a lock was not acquired.
 *
 * @internal
 */
export function wasThrownByBody(error: LockError): boolean {
  return errorsThrownByBodies.has(error);
}
