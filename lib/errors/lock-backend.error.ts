import { LockConfigError } from './lock-config.error.js';
import { LockError } from './lock.error.js';
import { withDocsLink, getMessageWithoutDocsLink, quote } from './messages.js';

/**
 * The backend did not respond or rejected the request, or the application is shutting down. The locked code did not
 * run. `cause` contains the original error.
 */
export class LockBackendError extends LockError {
  readonly code = 'LOCK_BACKEND';

  constructor(key: string | undefined, description: string, cause?: unknown) {
    const message = key === undefined ? description : `Lock ${quote(key)}: ${description}`;
    super(withDocsLink(message, 'lockbackenderror'), key, cause === undefined ? {} : { cause });
  }
}

/**
 * Wraps the error of a failed backend request in a LockError. This function always creates a new error, so that callers
 * that waited for the same request do not share one error object.
 *
 * @internal
 */
export function wrapBackendError(
  error: unknown,
  { key, backend }: { key: string | undefined; backend: string },
): LockError {
  const description = getMessageWithoutDocsLink(error);
  if (error instanceof LockConfigError) return new LockConfigError(description, key, { cause: error });
  return new LockBackendError(key, `the request to the ${backend} backend failed: ${description}`, error);
}
