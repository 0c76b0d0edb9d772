import type { RunOptions } from '../core/api/lock-options.interface.js';
import type { Lock } from '../core/api/lock.interface.js';
import type { LockManager } from '../core/lock-manager.js';
import { isLockError } from '../errors/is-lock-error.js';
import type { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import { findUpperLocks, runOnStack, type StackPosition } from './lock-stack.js';
import type { OnBusy } from './locked-options.interface.js';

/** One call that runs under a lock. It is a call of a `@Locked` method, a handler with a LockInterceptor, or a job. */
export interface LockedCall {
  readonly locks: LockManager;
  readonly keys: readonly string[];
  readonly options: RunOptions;
  readonly onBusy: OnBusy;
  readonly position: StackPosition;
}

/** Runs `body` under the lock and returns its result. If the lock is busy, `onBusy` decides the result. */
export function runUnlessBusy(call: LockedCall, body: (lock: Lock) => unknown): Promise<unknown> {
  const { locks, keys, options, onBusy, position } = call;
  const { lowerIds } = position;
  const upperLocks = findUpperLocks(position);
  let hasStarted = false;
  const startBody = (lock: Lock): unknown => {
    hasStarted = true;
    if (upperLocks.length === 0 && lowerIds.length === 0) return body(lock);
    return runOnStack(upperLocks, lock, { ignoresLoss: options.onLost === 'ignore', lowerIds }, body);
  };
  const result = locks.run(keys, options, startBody);
  if (onBusy === 'throw') return result;
  return result.catch((error: unknown) => {
    // A LockNotAcquiredError that is thrown after the body has started comes from a nested lock, so `onBusy` does not
    // apply.
    if (hasStarted || !isNotAcquiredError(error)) throw error;
    return onBusy === 'skip' ? undefined : onBusy({ key: keys.join(' + '), keys, error });
  });
}

/**
 * Checks the error code instead of using `instanceof`, because the error may come from another copy of this package.
 */
function isNotAcquiredError(error: unknown): error is LockNotAcquiredError {
  return isLockError(error) && error.code === 'LOCK_NOT_ACQUIRED';
}
