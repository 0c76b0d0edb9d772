import { LockError } from './lock.error.js';
import { withDocsLink, quote } from './messages.js';

/**
 * The calling code already holds this lock, so waiting for it would be a deadlock. Set `reentrant: true` to allow the
 * nested call.
 */
export class LockReentrancyError extends LockError {
  readonly code = 'LOCK_REENTRANCY';

  constructor(key: string, advice: string) {
    super(withDocsLink(`Lock ${quote(key)} is already held by this call chain. ${advice}`, 'lockreentrancyerror'), key);
  }
}
