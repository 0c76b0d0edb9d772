import { LockError } from './lock.error.js';

/**
 * A key, an option or a decorated method is invalid, or the backend is misconfigured. This error is thrown at startup
 * where possible, and otherwise by the call that runs into the problem. The message explains how to fix the problem,
 * and therefore rarely links to the documentation.
 */
export class LockConfigError extends LockError {
  readonly code = 'LOCK_CONFIG';
}

// Check the Node.js version when the package is loaded, because most of the package needs functions that Node.js 18
// does not have.
if (typeof String.prototype.isWellFormed !== 'function') {
  throw new LockConfigError(`nestjs-locked needs Node.js 20.19 or newer. This is Node.js ${process.version}.`);
}

/**
 * Returns the error for a request to a backend that has been closed.
 *
 * @internal
 */
export function createBackendClosedError(backend: string): LockConfigError {
  return new LockConfigError(
    `${backend}: the backend was closed together with the application that used it. Create a new backend, or pass ` +
      'this one to a new LockModule or LockManager, which reopens it. A CasBackend can be reopened only if its option ' +
      'store is a function that creates the store',
  );
}
