import type { LockManager } from '../core/lock-manager.js';
import type { RunOptions } from '../core/lock-options.interface.js';
import type { Lock } from '../core/lock.interface.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import type { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import { isLockError } from '../errors/lock.error.js';
import type { OnBusy } from './locked-options.interface.js';

/** One call that runs under a lock. It is a call of a `@Locked` method, a handler with a LockInterceptor, or a job. */
export interface LockedCall {
  readonly locks: LockManager;
  readonly keys: readonly string[];
  readonly options: RunOptions;
  readonly onBusy: OnBusy;
}

/** Runs `body` under the lock and returns its result. If the lock is busy, `onBusy` decides the result. */
export function runLocked(
  { locks, keys, options, onBusy }: LockedCall,
  body: (lock: Lock) => unknown,
): Promise<unknown> {
  let hasStarted = false;
  const result = locks.run(keys, options, (lock) => {
    hasStarted = true;
    return body(lock);
  }) as Promise<unknown> | undefined;
  if (result === undefined) {
    throw new LockConfigError(
      `${options.operation}: the lock service did not run the method. If it is a mock, use a lock service of nestjs-locked/testing.`,
    );
  }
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
