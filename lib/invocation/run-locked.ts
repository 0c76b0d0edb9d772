import { MemoryBackend } from '../backends/memory/memory.backend.js';
import { LockManager } from '../core/lock-manager.js';
import type { RunOptions } from '../core/lock-options.interface.js';
import type { Lock } from '../core/lock.interface.js';
import { noopTransactions } from '../core/transaction-context.js';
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

/** The lock managers that run the calls of mocked lock services, by mock. */
const substitutes = new WeakMap<LockManager, LockManager>();

/** Runs `body` under the lock and returns its result. If the lock is busy, `onBusy` decides the result. */
export function runLocked(call: LockedCall, body: (lock: Lock) => unknown): Promise<unknown> {
  const { locks, keys, options, onBusy } = call;
  let hasStarted = false;
  const startBody = (lock: Lock): unknown => {
    hasStarted = true;
    return body(lock);
  };
  // The lock service may be a mock, whose `run` is missing or does nothing.
  const returned: unknown = typeof locks.run === 'function' ? locks.run(keys, options, startBody) : undefined;
  const result = hasStarted || isThenable(returned) ? Promise.resolve(returned) : runInMemory(call, startBody);
  if (onBusy === 'throw') return result;
  return result.catch((error: unknown) => {
    // A LockNotAcquiredError that is thrown after the body has started comes from a nested lock, so `onBusy` does not
    // apply.
    if (hasStarted || !isNotAcquiredError(error)) throw error;
    return onBusy === 'skip' ? undefined : onBusy({ key: keys.join(' + '), keys, error });
  });
}

/**
 * Runs a call that a mocked lock service has ignored, under a lock in memory and without a transaction. `useMocker` of
 * `@nestjs/testing` injects such a mock into every class with a locked method, although the test asked for none.
 *
 * @throws LockConfigError if NODE_ENV is `production`, because a lock in memory does not exclude other replicas.
 */
function runInMemory({ locks, keys, options }: LockedCall, body: (lock: Lock) => unknown): Promise<unknown> {
  if (process.env.NODE_ENV === 'production') {
    throw new LockConfigError(
      `${options.operation}: the lock service did not run the method. If it is a mock, use a lock service of nestjs-locked/testing.`,
    );
  }
  const substitute =
    substitutes.get(locks) ?? new LockManager({ backend: new MemoryBackend(), transactions: noopTransactions });
  substitutes.set(locks, substitute);
  return substitute.run(keys, options, body);
}

function isThenable(value: unknown): boolean {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function';
}

/**
 * Checks the error code instead of using `instanceof`, because the error may come from another copy of this package.
 */
function isNotAcquiredError(error: unknown): error is LockNotAcquiredError {
  return isLockError(error) && error.code === 'LOCK_NOT_ACQUIRED';
}
