import { INTERNALS } from '../../core/api/internals.js';
import { LockManager } from '../../core/lock-manager.js';
import type { LockError } from '../../errors/lock.error.js';

/**
 * Makes the innermost locked call count as failed, even if its method catches the error. Returns the error.
 *
 * @internal
 */
export function failCurrentCall<Failure extends LockError>(error: Failure): Failure {
  LockManager.current()?.[INTERNALS].recordFailure(error);
  return error;
}
