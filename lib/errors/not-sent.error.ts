import { isLockError } from './is-lock-error.js';

/**
 * A request was not sent, so it had no effect. A backend should reject with this error when it is certain that the
 * request was not sent, because the core then has no claim to withdraw. The caller that requested the lock gets a
 * LockBackendError with the message of this error.
 *
 * @experimental A minor version may change this API.
 */
export class NotSentError extends Error {
  constructor(cause: Error) {
    super(cause.message, { cause });
    this.name = 'NotSentError';
  }
}

/**
 * Wraps the error of an unsent request in a NotSentError. A LockError is returned unchanged, because it marks a
 * permanent failure that must not be retried.
 *
 * @internal
 */
export function toNotSentError(error: Error): Error {
  return isLockError(error) ? error : new NotSentError(error);
}
