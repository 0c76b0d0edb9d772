import type { LossReason } from '../../errors/lock-lost.error.js';
import { getRetryDelayMs } from '../../utils/backoff.js';
import { type Clock, type Instant, NEVER, readClocks } from '../../utils/clock.js';
import type { Timer } from '../../utils/timer-heap.js';
import type { BackendClaim, RenewResult } from '../contract/lock-backend.interface.js';
import { CALL_TIMEOUT_MS, callWithTimeout } from '../runtime/backend-call.js';
import { getNextRenewalTime } from '../runtime/renewal-groups.js';
import type { Runtime } from '../runtime/runtime.js';

const RENEWALS_PER_LEASE = 3;
/** The minimum remaining lease time for retrying a renewal. With less time, a retry could not complete. */
const MIN_RENEWAL_TIME_MS = 20;

/**
 * Returns the monotonic time at which this process treats a lease as expired.
 *
 * A lease counts from the moment **before** its request was sent, and is shortened by a margin. This process therefore
 * stops using the lock before the backend grants the key to another claim, no matter how late the response arrived. The
 * margin allows for clock drift: 1 % plus 2 ms, as in the description of Redlock.
 */
export function getLeaseDeadline(sentAt: Instant, leaseMs: number): number {
  return leaseMs === Infinity ? Infinity : sentAt.monotonic + leaseMs - leaseMs / 100 - 2;
}

/**
 * Returns the remaining time of a lease whose request was sent at `sentAt`, in milliseconds.
 *
 * Returns undefined if the monotonic clock and the wall clock disagree by more than the margin of `getLeaseDeadline`.
 * In that case the machine was suspended or its wall clock was set, and only the backend knows whether the lease is
 * still valid.
 */
export function getRemainingLeaseMs(clock: Clock, sentAt: Instant, leaseMs: number): number | undefined {
  if (leaseMs === Infinity) return Infinity;
  const deadline = getLeaseDeadline(sentAt, leaseMs);
  const marginMs = sentAt.monotonic + leaseMs - deadline;
  // If the clocks disagree, read them once more, because the process may have been paused between the two readings.
  for (let readings = 1; readings <= 2; readings += 1) {
    const now = clock.now();
    const suspendedMs = clock.wall() - sentAt.wall - (now - sentAt.monotonic);
    // A small difference between the two clocks is either drift or a short suspend. Assume a suspend, and subtract the
    // difference from the lease.
    if (Math.abs(suspendedMs) <= marginMs) return Math.max(0, deadline - now - Math.max(0, suspendedMs));
  }
  return undefined;
}

/** The fields and methods of a claim that its lease uses. */
interface LeasedClaim {
  readonly backendClaim: BackendClaim;
  /** `leaseMs` is the duration that each renewal requests. */
  readonly spec: { readonly leaseMs: number };
  readonly eventFields: { readonly key: string; readonly claim: string; readonly operation: string | undefined };
  /** Called when the backend no longer has the claim. */
  markLost(reason: LossReason): void;
  onLeaseExpired(): void;
  onRenewed(): void;
}

/**
 * Keeps the lease of a granted claim alive. It renews the lease three times per lease duration, retries a renewal that
 * fails, and tells the claim if the lease expires first.
 */
export class Lease {
  private grantedMs = Infinity;
  private isRunning = false;
  /** The send time of the last request that confirmed the lease. */
  private confirmedAt: Instant = NEVER;
  private deadline = Infinity;
  /** The index of the lease's group in RenewalGroups, while the lease is running and needs renewals. */
  private renewalGroup: number | undefined = undefined;
  private timer: Timer | undefined = undefined;
  private renewalInFlight: Promise<void> | undefined = undefined;
  private consecutiveFailures = 0;
  /** When `markSuspect` was called, or -Infinity if the lease is not suspect. */
  private suspectSince = -Infinity;

  constructor(
    private readonly runtime: Runtime,
    private readonly claim: LeasedClaim,
  ) {}

  /** The duration that the backend granted, in milliseconds. Infinity if the claim never expires. */
  get durationMs(): number {
    return this.grantedMs;
  }

  /** The monotonic time at which the lease expires without a further renewal, if the one in flight succeeds. */
  get expiresAt(): number {
    return this.isRenewing ? getLeaseDeadline(readClocks(this.runtime.clock), this.grantedMs) : this.deadline;
  }

  get isRenewing(): boolean {
    return this.renewalInFlight !== undefined;
  }

  /**
   * Whether there is no sign of trouble: the last renewal succeeded, no renewal is in flight, and at least a quarter of
   * the lease is left. A renewal normally starts when about two thirds of the lease are left. Less than a quarter
   * therefore means that the renewals are not reaching the backend.
   */
  get isHealthy(): boolean {
    return !this.isRenewing && this.consecutiveFailures === 0 && this.checkRemainingMs() >= this.grantedMs / 4;
  }

  /** The time since the backend last confirmed the lease, in milliseconds. */
  get unconfirmedMs(): number {
    return this.runtime.clock.now() - this.confirmedAt.monotonic;
  }

  /** Whether only the backend can tell if the lease is valid, because it is suspect or the clocks disagree. */
  get isInDoubt(): boolean {
    const { runtime, confirmedAt, grantedMs } = this;
    return this.suspectSince > -Infinity || getRemainingLeaseMs(runtime.clock, confirmedAt, grantedMs) === undefined;
  }

  private get hasExpired(): boolean {
    return this.runtime.clock.now() >= this.deadline;
  }

  /** Starts the lease that the backend granted in response to a request that was sent at `sentAt`. */
  start(sentAt: Instant, leaseMs: number): void {
    this.isRunning = true;
    this.grantedMs = leaseMs;
    this.restart(sentAt);
  }

  stop(): void {
    this.isRunning = false;
    this.runtime.timers.cancel(this.timer);
    if (this.renewalGroup !== undefined) this.runtime.renewalGroups.leave(this.renewalGroup);
    this.renewalGroup = undefined;
  }

  /** Returns whether the lease was valid at the monotonic time `time` and has expired since, unless it is suspect. */
  hasExpiredOnlyAfter(time: number): boolean {
    return time < this.deadline && this.hasExpired && this.suspectSince === -Infinity;
  }

  /**
   * Returns how long the lease lasts if no renewal succeeds, in milliseconds. This method reads the clocks, so the
   * result is correct even after a blocked event loop. Returns 0 if the lease is suspect (see `markSuspect`). If the
   * monotonic clock and the wall clock disagree, the method also returns 0, and starts a renewal to find out whether
   * the lease is still valid.
   */
  checkRemainingMs(): number {
    if (!this.isRunning || this.suspectSince > -Infinity) return 0;
    const remainingMs = getRemainingLeaseMs(this.runtime.clock, this.confirmedAt, this.grantedMs);
    // After a failed renewal, a retry is already scheduled.
    if (remainingMs === undefined && this.consecutiveFailures === 0 && !this.hasExpired) this.renewNow();
    return remainingMs ?? 0;
  }

  /** Sends a renewal, unless one is in flight. */
  renewNow(): void {
    if (this.isRunning && !this.isRenewing) this.renew();
  }

  /** Treats the lease as invalid until a new renewal succeeds. A renewal that is already in flight does not count. */
  markSuspect(): void {
    this.suspectSince = this.runtime.clock.now();
    this.renewNow();
  }

  /**
   * Calls `callback` when no renewal is in flight, because a withdrawal must not overtake a renewal of the same claim.
   * Waits at most for `CALL_TIMEOUT_MS`, and not beyond the deadline of the lease.
   */
  afterRenewal(callback: () => void): void {
    const { renewalInFlight, runtime } = this;
    if (renewalInFlight === undefined) {
      callback();
      return;
    }
    const call = { send: () => renewalInFlight, onSuccess: callback, onError: callback };
    callWithTimeout(runtime, call, Math.min(this.deadline - runtime.clock.now(), CALL_TIMEOUT_MS));
  }

  /** Restarts the lease at `sentAt`, and schedules its next renewal. */
  private restart(sentAt: Instant): void {
    const { grantedMs } = this;
    this.confirmedAt = sentAt;
    if (grantedMs === Infinity) return;
    this.deadline = getLeaseDeadline(sentAt, grantedMs);
    this.renewalGroup ??= this.runtime.renewalGroups.join();
    this.scheduleRenewalAt(getNextRenewalTime(this.renewalGroup, sentAt.monotonic, grantedMs / RENEWALS_PER_LEASE));
  }

  /** Sets the timer that renews the lease at `time`, or that reports the loss if the deadline comes first. */
  private scheduleRenewalAt(time: number): void {
    const { timers } = this.runtime;
    if (this.timer !== undefined) timers.cancel(this.timer);
    this.timer = timers.set(Math.min(time, this.deadline), false, () => {
      if (this.hasExpired) this.claim.onLeaseExpired();
      else this.renew();
    });
  }

  /**
   * Schedules another renewal after `delayMs`, or after half of the remaining lease if that is sooner. If too little
   * time is left for a renewal, the timer only reports the loss at the deadline.
   */
  private scheduleRetry(delayMs: number): void {
    const now = this.runtime.clock.now();
    const remainingMs = this.deadline - now;
    const hasTimeToRetry = remainingMs > MIN_RENEWAL_TIME_MS;
    this.scheduleRenewalAt(hasTimeToRetry ? now + Math.min(delayMs, remainingMs / 2) : this.deadline);
  }

  private renew(): void {
    const { claim, runtime } = this;
    const sentAt = readClocks(runtime.clock);
    // Schedule a retry in advance, because the response may never arrive.
    this.scheduleRetry(Infinity);
    // The function is async, so that a synchronous error becomes a rejection.
    const send = async (): Promise<RenewResult> => claim.backendClaim.renew(claim.spec.leaseMs);
    // The result is handled in the first promise callback, without further awaits. The result may arrive together with
    // the grant of another key. If this key is lost, a caller that needs both keys must learn of the loss before it
    // gets the other key.
    const onSettled = (result: RenewResult | undefined, error?: unknown): void => {
      if (result !== undefined) runtime.recordResponse();
      if (this.renewalInFlight === renewal) this.renewalInFlight = undefined;
      if (this.isRunning) this.handleRenewResult(sentAt, result, error);
    };
    const renewal = runtime.runDetached(() => send().then(onSettled, (error: unknown) => onSettled(undefined, error)));
    this.renewalInFlight = renewal;
  }

  /** @param result The backend's response, or undefined if the renewal failed with `error`. */
  private handleRenewResult(sentAt: Instant, result: RenewResult | undefined, error: unknown): void {
    const { claim, runtime } = this;
    const { events } = runtime;
    if (result === 'evicted') claim.markLost('forced');
    // A response after the deadline does not restore the lease, because the caller may already have seen the loss. Nor
    // does 'lost' then prove that the claim is gone, because a backend may judge by the same clock.
    else if (this.hasExpired) claim.onLeaseExpired();
    else if (result === 'lost') claim.markLost('not-found');
    else if (result === 'renewed') {
      this.consecutiveFailures = 0;
      // Responses may arrive out of order, so keep the later start of the lease.
      this.restart(sentAt.monotonic >= this.confirmedAt.monotonic ? sentAt : this.confirmedAt);
      if (sentAt.monotonic < this.suspectSince) this.renewNow();
      else this.suspectSince = -Infinity;
      claim.onRenewed();
    } else {
      this.consecutiveFailures += 1;
      this.scheduleRetry(getRetryDelayMs(runtime, this.consecutiveFailures));
      if (events.hasListeners) events.emit({ type: 'renewal-failed', error, ...claim.eventFields });
    }
  }
}
