import type { LockManager } from '../core/lock-manager.js';
import type { RunOptions } from '../core/lock-options.interface.js';
import type { Lock } from '../core/lock.interface.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import type { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import { isLockError } from '../errors/lock.error.js';
import type { OnBusy } from './locked-options.interface.js';

/** One call that runs under a lock: of a `@Locked` method, of a handler behind a LockInterceptor, or of a job. */
export interface LockedCall {
  readonly locks: LockManager;
  readonly keys: readonly string[];
  readonly options: RunOptions;
  readonly onBusy: OnBusy;
}

/**
 * Runs `body` under the lock and returns its result. If the lock is busy and `onBusy` is not `'throw'`, returns the value of
 * `onBusy`.
 */
export function runLocked(
  { locks, keys, options, onBusy }: LockedCall,
  body: (lock: Lock) => unknown,
): Promise<unknown> {
  let hasBegun = false;
  const running = locks.run(keys, options, (lock) => {
    hasBegun = true;
    return body(lock);
  }) as Promise<unknown> | undefined;
  if (running === undefined) {
    throw new LockConfigError(
      `${options.operation}: the lock service did not run the method. If it is a mock, use a lock service of nestjs-locked/testing.`,
    );
  }
  if (onBusy === 'throw') return running;
  return running.catch((error: unknown) => {
    // After the body has begun, the error is about another lock, which the body needed.
    if (hasBegun || !isUnavailable(error)) throw error;
    return onBusy === 'skip' ? undefined : onBusy({ key: keys.join(' + '), keys, error });
  });
}

/** Does not use `instanceof`, because the lock service may come from another copy of this package. */
function isUnavailable(error: unknown): error is LockNotAcquiredError {
  return isLockError(error) && error.code === 'LOCK_NOT_ACQUIRED';
}
