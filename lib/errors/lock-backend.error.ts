import { LockConfigError } from './lock-config.error.js';
import { LockError } from './lock.error.js';
import { explained, problemOf, quote } from './messages.js';

/**
 * The backend did not answer or refused the request, or the application is shutting down. The code did not run. `cause`
 * has the original error.
 */
export class LockBackendError extends LockError {
  readonly code = 'LOCK_BACKEND';

  constructor(key: string | undefined, problem: string, cause?: unknown) {
    const message = key === undefined ? problem : `Lock ${quote(key)}: ${problem}`;
    super(explained(message, 'lockbackenderror'), key, cause === undefined ? {} : { cause });
  }
}

/** Returns the error of a failed request to a backend, a new one for each caller. */
export function toLockError(error: unknown, { key, backend }: { key: string | undefined; backend: string }): LockError {
  const problem = problemOf(error);
  if (error instanceof LockConfigError) return new LockConfigError(problem, key, { cause: error });
  return new LockBackendError(key, `the request to the ${backend} backend failed: ${problem}`, error);
}
