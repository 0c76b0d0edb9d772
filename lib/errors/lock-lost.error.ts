import { isLockError, LockError } from './lock.error.js';
import { explained, quote } from './messages.js';

/** Returns whether the error says that `forceRelease` removed the claim. */
export function isForcedRelease(error: unknown): boolean {
  return isLockError(error) && (error as Partial<LockLostError>).reason === 'forced';
}

/** Why a lock was lost, and how the message says it. */
export const LOSS_DESCRIPTIONS = {
  'lease-expired':
    'the lease expired before it was renewed. Check for a blocked event loop or a slow backend, or increase leaseMs.',
  'not-found': 'the backend no longer knows it. It expired there, or the backend lost data.',
  forced: 'it was taken away with forceRelease.',
  'max-hold': 'it was held for maxHoldMs.',
  'clock-jump':
    'the system clock jumped, for example because the machine slept, and no renewal has confirmed the lock yet.',
  fenced: 'a later holder has already used the database, so the transaction was rolled back.',
  closed: 'the application shut down, or its lock manager was closed.',
  // Only `assertHeld` reports this, and a stream that is read too late.
  released: 'it was already released.',
};
export type LossReason = keyof typeof LOSS_DESCRIPTIONS;

/** Measured when a lock was lost, in milliseconds. */
export interface LossDetails {
  /** For how long the process did not run. */
  readonly lateMs: number;
  /** For how long the backend had not confirmed the lock. */
  readonly unconfirmedMs: number;
}

/** Returns whether a lease ended because the process did not run. Otherwise the backend was silent. */
export function wasPaused({ lateMs, unconfirmedMs }: LossDetails): boolean {
  // The rest of the time passed before the next renewal was due.
  return lateMs > unconfirmedMs / 2;
}

/** Says why a lease was not renewed in time. */
export function describeLeaseExpiry(facts: LossDetails): string {
  const { lateMs, unconfirmedMs } = facts;
  const seconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`;
  return wasPaused(facts)
    ? `this process did not run for ${seconds(lateMs)}. Look for code that blocks the event loop, or increase leaseMs.`
    : `the backend had not confirmed it for ${seconds(unconfirmedMs)}. Check the backend, or increase leaseMs.`;
}

/**
 * The lock was lost while your code was running. Another process may hold it by now, so stop writing. The work may have
 * been done in part or in full. Also the `reason` of `lock.signal`.
 */
export class LockLostError extends LockError {
  readonly code = 'LOCK_LOST';
  readonly reason: LossReason;

  /** `problem`: what the process has measured, in place of the general text for the reason. */
  constructor(key: string, reason: LossReason, problem: string = LOSS_DESCRIPTIONS[reason]) {
    super(explained(`Lock ${quote(key)} was lost: ${problem}`, reason), key);
    this.reason = reason;
  }
}
