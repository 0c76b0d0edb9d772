import { LockError } from './lock.error.js';
import { explained, quote } from './messages.js';

/** The running code already holds this lock, so waiting for it would never end. Set `reentrant: true` to allow it. */
export class LockReentrancyError extends LockError {
  readonly code = 'LOCK_REENTRANCY';

  constructor(key: string, advice: string) {
    super(explained(`Lock ${quote(key)} is already held by this call chain. ${advice}`, 'lockreentrancyerror'), key);
  }
}
