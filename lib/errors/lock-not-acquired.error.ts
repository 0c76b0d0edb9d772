import { LockError } from './lock.error.js';
import { explained, quote } from './messages.js';

const ADVICE = {
  busy: 'Increase waitMs or retry later.',
  forced: 'Its claim was removed from the queue with forceRelease.',
};

/**
 * The lock was not granted within `waitMs`, because other callers hold it. The code did not run, so it is safe to
 * retry.
 */
export class LockNotAcquiredError extends LockError {
  readonly code = 'LOCK_NOT_ACQUIRED';
  /** How long the call waited, in milliseconds. */
  readonly waitedMs: number;
  /** How many callers were ahead in the queue, as last reported by the backend, or when the call began to wait. */
  readonly ahead: number;
  /** `'busy'`: other callers hold the lock. `'forced'`: `forceRelease` removed the waiting claim from the queue. */
  readonly reason: 'busy' | 'forced';

  constructor(key: string, facts: { waitedMs: number; ahead: number; reason?: 'busy' | 'forced'; advice?: string }) {
    const { waitedMs, ahead, reason = 'busy', advice = ADVICE[reason] } = facts;
    const within = `within ${Math.round(waitedMs)} ms (${ahead} ahead in the queue)`;
    super(explained(`Could not acquire lock ${quote(key)} ${within}. ${advice}`, 'locknotacquirederror'), key);
    this.waitedMs = waitedMs;
    this.ahead = ahead;
    this.reason = reason;
  }
}
