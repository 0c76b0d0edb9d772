/*
 * The states of a claim, and the events that it reports to its ClaimListener:
 *
 * | From               | To        | When                                                   | Event             |
 * | ------------------ | --------- | ------------------------------------------------------ | ----------------- |
 * | acquiring, waiting | held      | a response or a notification grants the claim          | onGranted         |
 * | acquiring, waiting | waiting   | the backend queues the claim behind others             | onRefused         |
 * | acquiring, waiting | releasing | the final attempt is refused                           | onRefused         |
 * | acquiring, waiting | (same)    | an attempt fails, and will be retried                  | onFailed          |
 * | acquiring, waiting | releasing | an attempt fails, and will not be retried              | onFailed          |
 * | acquiring, waiting | releasing | `release` is called                                    |                   |
 * | held               | releasing | `release` is called                                    |                   |
 * | held               | lapsed    | the lease expires while the claim is in use            | onLost, onClosed  |
 * | held, lapsed       | releasing | the claim is revoked, evicted, not found or abandoned  | onLost            |
 * | lapsed             | releasing | `release` is called                                    |                   |
 * | releasing          | (same)    | the attempt of a canceled claim is granted             | onGrantDiscarded  |
 * | releasing          | closed    | the claim has left the queue, or will expire by itself | onClosed          |
 *
 * A lapsed claim is lost for its callers, but the backend may still have it, and so keep the key for their code. If the
 * backend accepts late renewals, the claim is renewed for as long as a body runs under it.
 * `onLossHandled` follows each `onLost`, after the withdrawal has started if there is one.
 */
import { isLockError } from '../../errors/is-lock-error.js';
import type { LossReason } from '../../errors/lock-lost.error.js';
import { NotSentError } from '../../errors/not-sent.error.js';
import { getRetryDelayMs } from '../../utils/backoff.js';
import { type Instant, NEVER, readClocks } from '../../utils/clock.js';
import type { Timer } from '../../utils/timer-heap.js';
import {
  type BackendClaim,
  type ClaimRequest,
  type ClaimStatus,
  getClaimName,
  type HeldStatus,
  type MaybePromise,
  type RenewResult,
  type WaitingStatus,
  type WithdrawResult,
} from '../contract/lock-backend.interface.js';
import { type BackendCall, CALL_TIMEOUT_MS, callWithTimeout } from '../runtime/backend-call.js';
import type { Runtime } from '../runtime/runtime.js';
import { getLeaseDeadline, Lease } from './lease.js';

type ClaimState = 'acquiring' | 'waiting' | 'held' | 'lapsed' | 'releasing' | 'closed';

/** The states that may follow each state. */
const TRANSITIONS: Readonly<Record<ClaimState, readonly ClaimState[]>> = {
  acquiring: ['held', 'waiting', 'releasing'],
  waiting: ['held', 'waiting', 'releasing'],
  held: ['lapsed', 'releasing'],
  lapsed: ['releasing'],
  releasing: ['closed'],
  closed: [],
};

/** The request for the backend, with the name of the operation for events. */
export interface ClaimSpec extends ClaimRequest {
  readonly operation: string | undefined;
}

/**
 * Receives the events of a claim. A backend may respond synchronously, so any method of a claim may call the listener
 * before that method returns.
 */
export interface ClaimListener<C> {
  /** The claim holds the key now. */
  onGranted(claim: C): void;
  /** The backend has granted a claim that was canceled meanwhile, and is now withdrawn. */
  onGrantDiscarded(claim: C): void;
  /** Other claims hold the key. The claim keeps waiting, unless this was its final attempt. */
  onRefused(claim: C, position: WaitingStatus): void;
  /** An attempt failed. The claim retries if it is still pending. */
  onFailed(claim: C, error: unknown): void;
  /** The claim no longer holds the key. Called before the claim is withdrawn from the backend. */
  onLost(claim: C, reason: LossReason): void;
  /** Any withdrawal of the lost claim has started, so a new claim will reach the backend after the withdrawal. */
  onLossHandled(): void;
  /** The claim needs no more attention: it is closed, or lapsed and may never be released. Called exactly once. */
  onClosed(): void;
}

/** Receives the result of a release, or why the claim was no longer held. */
type ReleaseCallback = (result: 'released' | 'unknown' | Extract<LossReason, 'not-found' | 'forced'>) => void;

/**
 * The shortest delay between two attempts. The delay prevents a busy loop if a backend notifies during every attempt.
 */
const MIN_ATTEMPT_DELAY_MS = 1;
/**
 * If this fraction of the lease has passed when a grant arrives, the attempt is repeated, because too little time may
 * be left for a renewal.
 */
const MAX_GRANT_AGE_FRACTION = 0.75;
/**
 * How long a failed withdrawal is retried, as a multiple of `leaseMs`. The retries must last until the claim has
 * expired. On Redis, a waiting claim expires after 1.6 times `leaseMs`.
 */
export const WITHDRAWAL_RETRY_LEASE_FACTOR = 2;
/** The number of failures after which the delay between retries of a withdrawal stops growing (at 400 ms). */
const MAX_WITHDRAWAL_BACKOFF_STEPS = 4;

/**
 * One entry of this process in the backend's queue of a key, from the first attempt to the withdrawal. A claim sends
 * the requests to the backend. It knows nothing about callers: `LocalQueue` decides which caller gets the claim.
 *
 * A request that fails may still have taken effect. All requests are idempotent, so the claim retries until the backend
 * responds, reports a permanent error, or has failed for too long.
 */
export abstract class Claim implements BackendCall<ClaimStatus> {
  readonly maxHolders: number;
  readonly backendClaim: BackendClaim;
  /** How long the claim waits for the response to an attempt or a withdrawal, in milliseconds. */
  readonly timeoutMs: number;
  readonly lease: Lease;
  /** This field is abstract, so that the listener's `claim` parameter is typed as the subclass. */
  protected abstract readonly listener: ClaimListener<this>;
  /** Whether the code of a caller may still be running under this claim. */
  protected abstract readonly isInUse: boolean;
  /** False while a chained claim waits for the grant of the key before it. It can then neither hold nor retry. */
  protected abstract readonly isReached: boolean;

  private state: ClaimState = 'acquiring';
  private grant: HeldStatus | undefined = undefined;
  private grantTime = 0;
  private lastPosition: WaitingStatus | undefined = undefined;
  private lastError: unknown = undefined;
  /** Starts as true, because the creator of a claim calls `attempt` at once. */
  private attemptInFlight = true;
  private readonly stopWatching: (() => void) | undefined;
  private nextAttemptTimer: Timer | undefined = undefined;
  private wasNotifiedDuringAttempt = false;
  private attemptSentAt: Instant = NEVER;
  /** The send time of the last attempt that got a response. The lease of a grant counts from that time. */
  private lastAnsweredAttemptSentAt: Instant = NEVER;
  /** Whether the claim may be in the backend's queue, judging by the attempts that have ended. */
  private mayBeInBackend = false;
  private consecutiveFailures = 0;
  private failingSince = 0;
  private hasReportedClose = false;
  private hasReportedKept = false;

  /** @param finalAttempt Whether the first attempt is also the final one. See `isFinalAttempt`. */
  constructor(
    protected readonly runtime: Runtime,
    readonly spec: ClaimSpec,
    private finalAttempt: boolean,
  ) {
    this.maxHolders = spec.maxHolders;
    this.timeoutMs = Math.min(spec.leaseMs, CALL_TIMEOUT_MS);
    this.lease = new Lease(runtime, this);
    this.backendClaim = runtime.backend.claim(spec);
    this.stopWatching = this.backendClaim.watch?.((status) => this.onNotification(status));
  }

  /** Whether the claim may still be granted. */
  get isPending(): boolean {
    return this.state === 'acquiring' || this.state === 'waiting';
  }

  get isHeld(): boolean {
    return this.state === 'held';
  }

  get isLapsed(): boolean {
    return this.state === 'lapsed';
  }

  /** Whether an attempt is in flight, or waits for the semaphore that limits concurrent attempts. */
  get isAttempting(): boolean {
    return this.attemptInFlight;
  }

  /** Whether an attempt has not been sent yet, because too many attempts of other claims are in flight. */
  get isThrottled(): boolean {
    return this.runtime.attemptSemaphore.isWaiting(this);
  }

  /**
   * Whether a refusal of the current attempt ends the claim instead of making it wait. A final attempt that fails with
   * an error is still retried.
   */
  get isFinalAttempt(): boolean {
    return this.finalAttempt;
  }

  /** The claim's place in the backend's queue when it was last refused, or undefined if it was never refused. */
  get position(): WaitingStatus | undefined {
    return this.lastPosition;
  }

  /** The error of the last attempt, or undefined if that attempt got a response. */
  get error(): unknown {
    return this.lastError;
  }

  /** The sequence number of the grant, or 0 before the grant. */
  get sequence(): bigint {
    return this.grant?.sequence ?? 0n;
  }

  /** The index of this claim among the claims that were granted with the same sequence number. */
  get ordinal(): number {
    return this.grant?.ordinal ?? 0;
  }

  /** The monotonic time of the grant, in milliseconds. */
  get grantedAt(): number {
    return this.grantTime;
  }

  /** The fields that identify this claim in an event. */
  get eventFields() {
    return { key: this.spec.key, claim: getClaimName(this.spec.id), operation: this.spec.operation };
  }

  /** Sends an attempt to acquire the key, as soon as the backend's limit of concurrent attempts allows it. */
  attempt(): void {
    const { attemptSemaphore } = this.runtime;
    if (this.lastError !== undefined && !this.isReached) return;
    this.attemptInFlight = true;
    if (attemptSemaphore.tryAcquire()) this.startAttempt();
    else attemptSemaphore.acquire(this, () => this.startAttempt());
  }

  /**
   * Sends the next attempt now instead of after its delay. Does nothing if an attempt is already in flight, or if the
   * claim is no longer pending.
   */
  retryNow(isFinalAttempt = this.finalAttempt): void {
    if (this.attemptInFlight || !this.isPending) return;
    this.finalAttempt = isFinalAttempt;
    this.runtime.timers.cancel(this.nextAttemptTimer);
    this.attempt();
  }

  /**
   * Releases a held or lapsed claim or cancels a pending one, and withdraws it from the backend. After the close, a
   * lapsed claim is left to expire.
   */
  release(onReleased?: ReleaseCallback): void {
    if (this.state === 'held') {
      this.startReleasing();
      this.withdraw(onReleased);
      return;
    }
    if (this.state === 'lapsed' && this.runtime.stage !== 'closed') {
      this.startReleasing();
      this.withdraw(() => onReleased?.('not-found'));
      return;
    }
    onReleased?.('not-found');
    if (!this.isPending) return;
    this.startReleasing();
    // If an attempt is in flight, its response decides whether there is anything to withdraw.
    if (!this.attemptInFlight || this.runtime.attemptSemaphore.cancel(this)) this.withdrawIfInBackend();
  }

  /**
   * Reports a held or lapsed claim as lost, and withdraws it.
   *
   * @param keepLockedUntil If this monotonic time is in the future, the claim is not withdrawn, but expires at that
   * time. A shutdown uses this parameter for running code and for `minHoldMs`, because the process cannot send a
   * withdrawal later. Exception: a claim with an infinite lease is always withdrawn.
   */
  markLost(reason: LossReason, keepLockedUntil?: number): void {
    if (this.state !== 'held' && this.state !== 'lapsed') return;
    this.startReleasing();
    this.listener.onLost(this, reason);
    // Even a lost claim is withdrawn, because the backend may still count it as held, or remember its eviction.
    this.withdraw(undefined, keepLockedUntil);
    this.listener.onLossHandled();
  }

  /**
   * Reports the claim as lost, and leaves it in the backend while it is in use. Only this process knows that the lease
   * has ended, so a withdrawal could hand on a key that the backend would have kept.
   */
  onLeaseExpired(): void {
    const { lease, runtime } = this;
    if (this.state === 'held' && !this.isInUse) return this.markLost('lease-expired');
    if (this.state === 'held') {
      this.transition('lapsed');
      this.listener.onLost(this, 'lease-expired');
      this.reportClose();
      this.listener.onLossHandled();
    }
    // The listeners of the loss may have released the claim.
    if (this.state !== 'lapsed') return;
    const { acceptsLateRenewals = false, hasSessions = false } = runtime.backend;
    // With sessions, a renewal prolongs nothing. It only shows whether the claim is gone, which the local callers need
    // to know.
    if (!hasSessions && !(acceptsLateRenewals && this.isInUse)) return this.leaveToExpire();
    lease.start(readClocks(runtime.clock), lease.durationMs);
    // The claim may be about to expire in the backend, so the first renewal must not wait for its usual time.
    if (acceptsLateRenewals) lease.markSuspect();
  }

  /** Ends the renewals of a lapsed claim without withdrawing it. `release` can still do that. */
  leaveToExpire(): void {
    this.lease.stop();
    this.stopWatching?.();
  }

  onRenewed(): void {
    const { runtime, spec } = this;
    if (this.state === 'held' && runtime.events.hasListeners)
      runtime.events.emit({ type: 'renewed', ...this.eventFields });
    if (this.state !== 'lapsed' || this.hasReportedKept) return;
    this.hasReportedKept = true;
    runtime.notify((observer) => observer.onKeptAfterLoss?.(spec.key));
  }

  // The next four methods implement BackendCall for attempts, so that an attempt needs no separate object.

  send(): MaybePromise<ClaimStatus> {
    return this.backendClaim.attempt({ enqueue: !this.finalAttempt });
  }

  /**
   * Frees the attempt's permit. An attempt that has timed out keeps its permit until the backend has ended it.
   * Otherwise the retries would pile up in a backend that is already too slow.
   */
  onSettled(): void {
    this.runtime.attemptSemaphore.release();
  }

  onSuccess(status: ClaimStatus): void {
    const { runtime, attemptSentAt } = this;
    const now = runtime.clock.now();
    // A grant can arrive too late if the machine was suspended or the backend is slow. A retry restarts the lease.
    if (status.held && this.state !== 'releasing' && isGrantTooOld(status, attemptSentAt, now)) {
      this.onError(new Error(`the backend responded too late for a lease of ${status.leaseMs} ms`));
      return;
    }
    if (status.held && !this.isReached) return this.onError(new Error('the key before this one is not granted yet'));
    this.attemptInFlight = false;
    runtime.recordResponse();
    this.lastAnsweredAttemptSentAt = attemptSentAt;
    this.lastError = undefined;
    this.consecutiveFailures = 0;
    this.mayBeInBackend = status.held || !this.finalAttempt;
    if (this.state === 'releasing' && status.held) this.listener.onGrantDiscarded(this);
    if (this.state === 'releasing') this.withdrawIfInBackend();
    else if (status.held) this.handleGrant(status, now);
    else this.handleRefusal(status);
  }

  onError(error: unknown): void {
    this.runtime.recordFailedAttempt();
    if (!(error instanceof NotSentError)) this.mayBeInBackend = true;
    this.attemptInFlight = false;
    if (this.state === 'releasing') {
      this.withdrawIfInBackend();
      return;
    }
    this.lastError = error;
    if (this.isReached) this.consecutiveFailures += 1;
    if (this.consecutiveFailures === 1) this.failingSince = this.runtime.clock.now();
    if (isLockError(error) || this.hasFailedForTooLong()) this.release();
    this.listener.onFailed(this, error);
    this.scheduleAttempt(getRetryDelayMs(this.runtime, this.consecutiveFailures));
  }

  private transition(to: ClaimState): void {
    if (!TRANSITIONS[this.state].includes(to)) {
      throw new Error(`This is a bug in nestjs-locked: a claim cannot change from ${this.state} to ${to}.`);
    }
    this.state = to;
  }

  private startAttempt(): void {
    const { runtime } = this;
    this.attemptSentAt = readClocks(runtime.clock);
    runtime.runDetached(() => callWithTimeout(runtime, this, this.timeoutMs));
  }

  /**
   * Returns whether the claim should stop retrying. A single failure is never enough, because a blocked event loop may
   * have caused the failure. A final attempt is retried until its caller's `backendTimeoutMs` ends the wait, except
   * in a chain, whose caller may have no deadline.
   */
  private hasFailedForTooLong(): boolean {
    const failingMs = this.runtime.clock.now() - this.failingSince;
    const limitMs = Math.max(this.spec.leaseMs, CALL_TIMEOUT_MS);
    const mayGiveUp = !this.finalAttempt || this.spec.after !== undefined;
    return mayGiveUp && this.consecutiveFailures > 1 && failingMs >= limitMs;
  }

  private handleGrant(status: HeldStatus, now: number): void {
    this.transition('held');
    this.grant = status;
    this.grantTime = now;
    this.lease.start(getLeaseStart(status, this.lastAnsweredAttemptSentAt), status.leaseMs);
    this.listener.onGranted(this);
  }

  private handleRefusal(position: WaitingStatus): void {
    const { finalAttempt } = this;
    this.lastPosition = position;
    if (finalAttempt) this.startReleasing();
    else this.transition('waiting');
    this.listener.onRefused(this, position);
    // The backend has already removed the claim of a final attempt, so there is nothing to withdraw.
    if (finalAttempt) this.close();
    // Jitter shortens the delay by up to 10 %, so that claims which were queued together do not poll together.
    this.scheduleAttempt(position.retryAfterMs * (1 - this.runtime.random.fraction() / 10));
  }

  /** Schedules the next attempt of a pending claim. A notification may start that attempt earlier. */
  private scheduleAttempt(delayMs: number): void {
    const { runtime, wasNotifiedDuringAttempt } = this;
    this.wasNotifiedDuringAttempt = false;
    if (this.attemptInFlight || !this.isPending) return;
    const dueAt = runtime.clock.now() + (wasNotifiedDuringAttempt ? MIN_ATTEMPT_DELAY_MS : delayMs);
    runtime.timers.cancel(this.nextAttemptTimer);
    this.nextAttemptTimer = runtime.timers.set(dueAt, true, () => this.attempt());
  }

  private onNotification(status?: ClaimStatus): void {
    // A notification without a status may mean that a held claim was evicted. Renew the lease to find out.
    if (status === undefined) this.lease.renewNow();
    if (!this.isPending) return;
    this.wasNotifiedDuringAttempt = this.attemptInFlight;
    if (this.attemptInFlight) return;
    this.runtime.timers.cancel(this.nextAttemptTimer);
    if (this.isValidGrant(status)) this.handleGrant(status, this.runtime.clock.now());
    else this.attempt();
  }

  /**
   * Returns whether a notification grants the claim without another request. The notification must contain the claim's
   * current sequence number. The claim may have expired and rejoined the backend's queue, and a late notification may
   * be about the expired entry.
   */
  private isValidGrant(status: ClaimStatus | undefined): status is HeldStatus {
    const isCurrent = status?.held === true && status.sequence === this.lastPosition?.sequence;
    return isCurrent && !isGrantTooOld(status, this.lastAnsweredAttemptSentAt, this.runtime.clock.now());
  }

  /** Enters the state `releasing`, and stops renewals, attempts and notifications. */
  private startReleasing(): void {
    this.transition('releasing');
    this.runtime.pendingWrites.add();
    this.lease.stop();
    if (this.nextAttemptTimer !== undefined) this.runtime.timers.cancel(this.nextAttemptTimer);
    this.stopWatching?.();
  }

  private close(): void {
    this.transition('closed');
    this.runtime.pendingWrites.done();
    this.reportClose();
  }

  private reportClose(): void {
    if (this.hasReportedClose) return;
    this.hasReportedClose = true;
    this.listener.onClosed();
  }

  /**
   * Withdraws a claim that was canceled before its grant. A semaphore limits these withdrawals, because thousands of
   * callers may time out at once, and the renewals of held locks would have to wait behind the withdrawals.
   */
  private withdrawIfInBackend(): void {
    const { withdrawalSemaphore } = this.runtime;
    if (!this.mayBeInBackend) this.close();
    else withdrawalSemaphore.acquire(this, () => this.withdraw(() => withdrawalSemaphore.release()));
  }

  /**
   * Removes the claim from the backend's queue. If a renewal is in flight, the withdrawal waits for it. `onReleased`
   * receives the result of the first withdrawal request. If that request fails, the withdrawal is retried in the
   * background until it succeeds, the backend reports a permanent error, the claim has certainly expired, or the lock
   * manager is closed.
   *
   * @param keepLockedUntil See `markLost`. A last renewal then takes the place of the withdrawal.
   */
  private withdraw(onReleased?: ReleaseCallback, keepLockedUntil = -Infinity): void {
    const { backendClaim, lease, runtime, spec, timeoutMs } = this;
    const { clock, events, timers } = runtime;
    const startedAt = clock.now();
    // A claim with an infinite lease never expires, so it must always be withdrawn.
    const shouldExpire = keepLockedUntil > startedAt && lease.durationMs !== Infinity;
    let failures = 0;
    // No caller waits for a retry, so only the first request keeps the process alive.
    const sendWithdrawal = (): void =>
      runtime.runDetached(() => callWithTimeout(runtime, withdrawal, timeoutMs, failures === 0));
    const withdrawal: BackendCall<WithdrawResult | RenewResult> = {
      send: () => (shouldExpire ? backendClaim.renew(keepLockedUntil - startedAt) : backendClaim.withdraw()),
      onSuccess: (result) => {
        runtime.recordResponse();
        this.close();
        // A slow withdrawal finds nothing if the lease has expired on its way. That is no loss, because the lease was
        // valid for as long as the caller used it.
        const wasHeld = result !== false || lease.hasExpiredOnlyAfter(startedAt);
        if (failures === 0) onReleased?.(result === 'evicted' ? 'forced' : wasHeld ? 'released' : 'not-found');
      },
      onError: (error) => {
        const wasSpeculative = spec.after !== undefined && this.grant === undefined;
        if (events.hasListeners && !wasSpeculative) events.emit({ type: 'release-failed', error, ...this.eventFields });
        failures += 1;
        const hasExpired = clock.now() - startedAt >= WITHDRAWAL_RETRY_LEASE_FACTOR * spec.leaseMs;
        // A last renewal that does not prolong the lease is not worth delaying the shutdown.
        const isOptional = shouldExpire && keepLockedUntil <= lease.expiresAt;
        if (isLockError(error) || hasExpired || isOptional || runtime.stage === 'closed') this.close();
        else {
          const delayMs = getRetryDelayMs(runtime, Math.min(failures, MAX_WITHDRAWAL_BACKOFF_STEPS));
          timers.set(clock.now() + delayMs, false, sendWithdrawal);
        }
        if (failures === 1) onReleased?.('unknown');
      },
    };
    lease.afterRenewal(sendWithdrawal);
  }
}

/** Returns the time from which the lease of a grant counts, given the send time of its attempt. */
function getLeaseStart({ leaseAgeMs = 0 }: HeldStatus, sentAt: Instant): Instant {
  return leaseAgeMs === 0 ? sentAt : { monotonic: sentAt.monotonic - leaseAgeMs, wall: sentAt.wall - leaseAgeMs };
}

function isGrantTooOld(status: HeldStatus, sentAt: Instant, now: number): boolean {
  return now >= getLeaseDeadline(getLeaseStart(status, sentAt), MAX_GRANT_AGE_FRACTION * status.leaseMs);
}
