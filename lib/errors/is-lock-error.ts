import type { LockBackendError } from './lock-backend.error.js';
import type { LockConfigError } from './lock-config.error.js';
import type { LockLostError } from './lock-lost.error.js';
import type { LockNotAcquiredError } from './lock-not-acquired.error.js';
import type { LockReentrancyError } from './lock-reentrancy.error.js';
import { hasLockErrorBrand } from './lock.error.js';

/**
 * Returns whether the value is an error of this package. Unlike `instanceof`, it also recognizes the errors of another
 * copy of the package in the same process. A check of `code` then narrows the type to one class:
 *
 * ```ts
 * if (isLockError(error) && error.code === 'LOCK_LOST') console.log(error.reason);
 * ```
 */
export function isLockError(
  error: unknown,
): error is LockBackendError | LockConfigError | LockLostError | LockNotAcquiredError | LockReentrancyError {
  return hasLockErrorBrand(error);
}
