import { hasLockErrorBrand, LockError } from './lock.error.js';
import { withDocsLink, quote } from './messages.js';

/**
 * Returns whether the error reports that `forceRelease` removed the claim.
 *
 * @internal
 */
export function isForcedRelease(error: unknown): boolean {
  return hasLockErrorBrand(error) && (error as Partial<LockLostError>).reason === 'forced';
}

/** The text of the error message for each reason why a lock can be lost. */
export const LOSS_DESCRIPTIONS = {
  'lease-expired': 'the lease expired before it was renewed. Check for a blocked event loop or a slow backend.',
  'not-found': 'the backend no longer knows it. It expired there, or the backend lost data.',
  forced: 'it was taken away with forceRelease.',
  'max-hold': 'it was held for maxHoldMs.',
  'clock-jump':
    'the system clock jumped, for example because the machine slept, and no renewal has confirmed the lock yet.',
  fenced: 'a later holder has already used the database, so the transaction was rolled back.',
  closed: 'the application shut down, or its lock manager was closed.',
  // This reason occurs only in `assertHeld`, and when a stream is read after its lock was released.
  released: 'it was already released.',
};
/** The reason why a lock was lost. A minor version can add a reason. */
export type LossReason = keyof typeof LOSS_DESCRIPTIONS;

/** The measurements that the process took when it noticed the loss of a lock. */
export interface LossDetails {
  /** How long the process was paused or its event loop was blocked, in milliseconds. */
  readonly lateMs: number;
  /** The time since the backend last confirmed the lock, in milliseconds. */
  readonly unconfirmedMs: number;
}

/**
 * Returns whether a lease expired because the process was paused, and not because the backend did not respond.
 *
 * @internal
 */
export function wasPaused({ lateMs, unconfirmedMs }: LossDetails): boolean {
  // A pause never accounts for all of the unconfirmed time, because part of that time passed before the next renewal
  // was due. The pause counts as the cause if it accounts for more than half.
  return lateMs > unconfirmedMs / 2;
}

/**
 * Returns the part of an error message that explains why a lease was not renewed in time.
 *
 * @internal
 */
export function describeLeaseExpiry(details: LossDetails, leaseOption = 'leaseMs'): string {
  const { lateMs, unconfirmedMs } = details;
  const formatSeconds = (ms: number): string => `${(ms / 1_000).toFixed(1)} s`;
  return wasPaused(details)
    ? `this process did not run for ${formatSeconds(lateMs)}. ` +
        `Look for code that blocks the event loop, or increase ${leaseOption}.`
    : `the backend had not confirmed it for ${formatSeconds(unconfirmedMs)}. ` +
        `Check the backend, or increase ${leaseOption}.`;
}

/**
 * The lock was lost while your code was running. Another process may hold it by now, so stop writing. The work may have
 * been done in part or in full. This error is also the `reason` of `lock.signal`.
 */
export class LockLostError extends LockError {
  readonly code = 'LOCK_LOST';
  readonly reason: LossReason;

  /** @param description A specific explanation that replaces the general text for the reason. */
  constructor(key: string, reason: LossReason, description: string = LOSS_DESCRIPTIONS[reason]) {
    super(withDocsLink(`Lock ${quote(key)} was lost: ${description}`, reason), key);
    this.reason = reason;
  }
}
