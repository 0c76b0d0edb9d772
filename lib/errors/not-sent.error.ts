import { isLockError } from './lock.error.js';

/**
 * A request was not sent, so it had no effect. Backends reject with it if they can tell, because the core has nothing
 * to undo then. A caller gets LockBackendError with its message.
 */
export class NotSentError extends Error {
  constructor(cause: Error) {
    super(cause.message, { cause });
    this.name = 'NotSentError';
  }
}

/** Returns the error of a request that was not sent. A LockError stays as it is, because it is final. */
export function notSent(error: Error): Error {
  return isLockError(error) ? error : new NotSentError(error);
}
