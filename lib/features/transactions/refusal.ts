import { LockConfigError } from '../../errors/lock-config.error.js';

const refusals = new WeakSet<object>();

/**
 * Creates the error for a lock that was requested inside a transaction. LockModule logs these errors, because the
 * caller may be a listener whose errors nobody sees.
 *
 * @internal
 */
export function createRefusal(message: string, key: string): LockConfigError {
  const error = new LockConfigError(message, key);
  refusals.add(error);
  return error;
}

/** @internal */
export function isRefusal(error: unknown): error is LockConfigError {
  return refusals.has(Object(error));
}
