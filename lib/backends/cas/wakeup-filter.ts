import type { TimerHandle, Clock } from '../../utils/clock.js';
import type { Version } from './cas-store.interface.js';
import type { FirstClaim } from './queue-codec.js';

/** How long a notification may be delayed for each claim that still has to leave the queue, in milliseconds. */
const WAKEUP_DELAY_PER_DEPARTURE_MS = 100;

/**
 * Returns the minimum number of claims in `ahead` that must leave the queue before a claim with this `maxHolders` is
 * granted. See `SharingSet` for the rule that decides which claims can hold a key together.
 */
export function countRequiredDepartures(maxHolders: number, ahead: readonly { readonly maxHolders: number }[]): number {
  const sharedCount = ahead.filter((claim) => claim.maxHolders === Infinity).length;
  const limitedCount = ahead.length - sharedCount;
  return Math.max(1, maxHolders === Infinity ? limitedCount : sharedCount + Math.max(0, limitedCount + 1 - maxHolders));
}

/** Returns how many of the claims with these sequences may still be in a queue that now begins with `first`. */
export function countStillAhead(sequencesAhead: readonly Version[], first: FirstClaim): number {
  return sequencesAhead.filter((sequence) => sequence >= first.sequence).length;
}

/**
 * Estimates how many changes it takes until so many claims have left. The holders of a semaphore often leave together,
 * from one to all of them in a write. The estimate is the geometric mean of these two extremes.
 */
export function estimateRequiredChanges(maxHolders: number, departures: number): number {
  return maxHolders === Infinity ? departures : Math.ceil(departures / Math.floor(Math.sqrt(maxHolders)));
}

/**
 * Filters the store's notifications, so that a waiting claim wakes up only when it may have been granted the key.
 *
 * If every change woke all _n_ waiters, each hand-off and each heartbeat would cost _n_ reads. A change usually removes
 * at most one claim. So a claim that needs _k_ other claims to leave wakes up after _k_ changes, and all waiters
 * together read the queue about log(_n_) times per change. Because one write can remove several claims, a timer also
 * wakes the claim some time after any change.
 */
export class WakeupFilter {
  /** How many changes the store has reported. */
  private changeCount = 0;
  /** The value of `changeCount` when the last attempt started. */
  private changeCountAtAttempt = 0;
  /** The value of `changeCount` at which the claim may be granted, or Infinity while the filter is paused. */
  private wakeupThreshold = Infinity;
  /** Whether the last change is known to have left the key to another claim, whatever the count suggests. */
  private isBlocked = false;
  private fallbackTimer: TimerHandle | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly notify: () => void,
  ) {}

  /** Whether the claim is waiting and has no attempt in flight. */
  get isWaiting(): boolean {
    return this.wakeupThreshold < Infinity;
  }

  /** Pauses notifications during an attempt. Changes are still counted, because the attempt may miss them. */
  onAttemptStarted(): void {
    this.changeCountAtAttempt = this.changeCount;
    this.pause();
  }

  /** Resumes notifications. `changes` is the result of `estimateRequiredChanges`. */
  onAttemptRefused(changes: number): void {
    this.wakeupThreshold = this.changeCountAtAttempt + changes;
    if (this.changeCount > this.changeCountAtAttempt) this.notifyOrSchedule();
  }

  /**
   * Counts a change that the store has reported.
   *
   * @param maxDepartures Set if the claim did not hold the key after the change: how many claims are still ahead at
   * most. The count may have fallen behind, because a store need not report every change (see `CasStore.watcherId`).
   */
  onChange(maxDepartures: number | undefined): void {
    this.isBlocked = maxDepartures !== undefined;
    this.changeCount += 1;
    if (!this.isWaiting) return;
    this.wakeupThreshold = Math.min(this.wakeupThreshold, this.changeCount + (maxDepartures ?? Infinity));
    this.notifyOrSchedule();
  }

  /** Stops notifications until the next call of `onAttemptRefused`. */
  pause(): void {
    this.wakeupThreshold = Infinity;
    this.fallbackTimer?.cancel();
    this.fallbackTimer = undefined;
  }

  private notifyOrSchedule(): void {
    const departures = Math.max(this.wakeupThreshold - this.changeCount, this.isBlocked ? 1 : 0);
    if (departures === 0) {
      this.notify();
      return;
    }
    this.fallbackTimer ??= this.clock.setTimeout(() => {
      this.fallbackTimer = undefined;
      this.notify();
    }, departures * WAKEUP_DELAY_PER_DEPARTURE_MS);
    // This timer need not keep the process alive, because the waiting caller's timer does that.
    this.fallbackTimer.unref();
  }
}
