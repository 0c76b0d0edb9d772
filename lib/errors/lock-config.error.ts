import { LockError } from './lock.error.js';

/**
 * A key, an option or a decorated method is wrong. Thrown at start-up where possible, otherwise at the call. The message
 * has the remedy, so it rarely names a page.
 */
export class LockConfigError extends LockError {
  readonly code = 'LOCK_CONFIG';
}

// Checked while the package is loaded, because nearly everything in it needs functions that Node 18 does not have.
if (typeof String.prototype.isWellFormed !== 'function') {
  throw new LockConfigError(`nestjs-locked needs Node.js 20.19 or newer. This is Node.js ${process.version}.`);
}
