import type { BackendClaim, RenewResult } from './lock-backend.interface.js';
import { type Clock, type Instant, NEVER, readClocks } from './clock.js';
import type { Timer } from './utils/timer-heap.js';
import type { LossReason } from '../errors/lock-lost.error.js';
import { ask, CALL_TIMEOUT_MS } from './backend-call.js';
import type { Runtime } from './runtime.js';
import { retryDelayMs } from './utils/backoff.js';

const RENEWALS_PER_LEASE = 3;
/** With less than this left of a lease, another renewal is not worth it. */
const LAST_RENEWAL_MS = 20;

/**
 * Returns when a lease ends that was confirmed by a call sent then, by the monotonic clock.
 *
 * A lease counts from **before** that call was sent, less a margin. So this process stops believing in it before the
 * backend grants the next claim, however late the answer came. The margin is for clocks that drift apart: 1 % and 2 ms, as
 * in the description of Redlock.
 */
export function leaseEnd(sent: Instant, leaseMs: number): number {
  return leaseMs === Infinity ? Infinity : sent.monotonic + leaseMs - leaseMs / 100 - 2;
}

/**
 * Returns how much is left of a lease that was confirmed by a call sent then, in milliseconds. undefined: the clocks
 * disagree by more than the margin. Then the machine was suspended or the wall clock was set, and only the backend knows
 * whether the lease still runs.
 */
export function leaseLeftMs(clock: Clock, sent: Instant, leaseMs: number): number | undefined {
  if (leaseMs === Infinity) return Infinity;
  const end = leaseEnd(sent, leaseMs);
  const marginMs = sent.monotonic + leaseMs - end;
  // The process may also have been stopped after one clock was read and before the other was. So they are read again.
  for (let readings = 1; readings <= 2; readings += 1) {
    const now = clock.now();
    const suspendedMs = clock.wall() - sent.wall - (now - sent.monotonic);
    // A suspension too short to be told from drift has used up what it lasted.
    if (Math.abs(suspendedMs) <= marginMs) return Math.max(0, end - now - Math.max(0, suspendedMs));
  }
  return undefined;
}

/** What a lease needs of its claim. */
interface Leaseholder {
  readonly port: BackendClaim;
  /** The duration that renewals ask for, in milliseconds. */
  readonly terms: { readonly leaseMs: number };
  /** The lease has ended, or the backend no longer has the claim. */
  lose(reason: LossReason): void;
  /** For events. */
  readonly subject: { readonly key: string; readonly claim: string; readonly operation: string | undefined };
}

/**
 * The lease of a claim, from its grant on. It is renewed after a third of its duration, and soon again if that failed, until it
 * is stopped or the claim is lost.
 */
export class Lease {
  /** Duration that the backend granted, in milliseconds. */
  leaseMs = Infinity;
  /** The latest renewal, until it is answered. */
  renewal: Promise<void> | undefined = undefined;
  private isRunning = false;
  /** When the call was sent that confirmed it. */
  private sent: Instant = NEVER;
  private deadline = Infinity;
  private timer: Timer | undefined = undefined;
  private failures = 0;
  /** When another grant has shown that the claim may be gone. -Infinity: never, or a later renewal has told otherwise. */
  private doubtedAt = -Infinity;

  constructor(
    private readonly runtime: Runtime,
    private readonly claim: Leaseholder,
  ) {}

  start(sent: Instant, leaseMs: number): void {
    this.isRunning = true;
    this.leaseMs = leaseMs;
    this.restart(sent);
  }

  stop(): void {
    this.isRunning = false;
    this.runtime.timers.cancel(this.timer);
  }

  /** Whether it has ended, which a timer reports soon. */
  private get hasEnded(): boolean {
    return this.runtime.clock.now() >= this.deadline;
  }

  /**
   * Whether it runs for certain: its last renewal did not fail, and none is under way, which might tell otherwise. With less
   * than a quarter left, renewals are not answered.
   */
  get isSound(): boolean {
    return this.renewal === undefined && this.failures === 0 && this.leftMs >= this.leaseMs / 4;
  }

  /**
   * How much of it is left if no renewal succeeds, in milliseconds. Reads both clocks, so it is right even if no timer has
   * run for a while. 0 in doubt, or if the clocks disagree, and then the backend is asked.
   */
  get leftMs(): number {
    if (!this.isRunning || this.doubtedAt > -Infinity) return 0;
    const leftMs = leaseLeftMs(this.runtime.clock, this.sent, this.leaseMs);
    // After a failure, the timer asks again soon.
    if (leftMs === undefined && this.failures === 0 && !this.hasEnded) this.confirm();
    return leftMs ?? 0;
  }

  /** For how long the backend has not confirmed it, in milliseconds. */
  get unconfirmedMs(): number {
    return this.runtime.clock.now() - this.sent.monotonic;
  }

  /** Renews it now, unless a renewal is under way. */
  confirm(): void {
    if (this.isRunning && this.renewal === undefined) this.renew();
  }

  /** The claim may be gone. So the lease does not count until a renewal is answered that is sent from now on. */
  doubt(): void {
    this.doubtedAt = this.runtime.clock.now();
    this.confirm();
  }

  /**
   * Calls `next` when the renewal that is under way is answered, because the calls of one claim must not overlap. It waits
   * for `CALL_TIMEOUT_MS` and for the end of the lease at most.
   */
  afterRenewal(next: () => void): void {
    const { renewal, runtime } = this;
    if (renewal === undefined) {
      next();
      return;
    }
    const now = runtime.clock.now();
    const answer = { send: () => renewal, answered: next, failed: next };
    ask(runtime, answer, now, Math.min(this.deadline - now, CALL_TIMEOUT_MS));
  }

  private restart(sent: Instant): void {
    const { leaseMs } = this;
    this.sent = sent;
    if (leaseMs === Infinity) return;
    this.deadline = leaseEnd(sent, leaseMs);
    // Claims with the same lease are renewed at the same times, so that many of them need few requests.
    const periodMs = leaseMs / RENEWALS_PER_LEASE;
    const due = (Math.floor(sent.monotonic / periodMs) + 1) * periodMs;
    // A lock that is released soon needs no renewal.
    this.wakeAt(due - sent.monotonic < periodMs / 4 ? due + periodMs : due);
  }

  /** Renews at this time, or reports the loss at the deadline if that comes first. */
  private wakeAt(time: number): void {
    const { timers } = this.runtime;
    if (this.timer !== undefined) timers.cancel(this.timer);
    this.timer = timers.set(Math.min(time, this.deadline), false, () => {
      if (this.hasEnded) this.claim.lose('lease-expired');
      else this.renew();
    });
  }

  /** Renews again after `delayMs`, and at the latest after half of what is left. */
  private wakeWithin(delayMs: number): void {
    const now = this.runtime.clock.now();
    const leftMs = this.deadline - now;
    this.wakeAt(leftMs > LAST_RENEWAL_MS ? now + Math.min(delayMs, leftMs / 2) : this.deadline);
  }

  private renew(): void {
    const { claim, runtime } = this;
    const sent = readClocks(runtime.clock);
    // The answer may never come. Then the second half of what is left is for the next renewal.
    this.wakeWithin(Infinity);
    // Async, so that an error which is thrown at once arrives like any other.
    const call = async (): Promise<RenewResult> => claim.port.renew(claim.terms.leaseMs);
    // In the step in which the answer arrives. The answer to an attempt may arrive with it, and a caller of several keys must
    // learn that it has lost one before it gets the last.
    const ended = (answer: RenewResult | undefined, error?: unknown): void => {
      if (answer !== undefined) runtime.answers += 1;
      if (this.renewal === renewal) this.renewal = undefined;
      if (this.isRunning) this.answered(sent, answer, error);
    };
    const renewal = runtime.detached(() => call().then(ended, (error: unknown) => ended(undefined, error)));
    this.renewal = renewal;
  }

  /** `renewal` is undefined if it is not known whether the claim was renewed. */
  private answered(sent: Instant, renewal: RenewResult | undefined, error: unknown): void {
    const { claim, runtime } = this;
    const { clock, events } = runtime;
    if (renewal === 'lost') claim.lose('not-found');
    else if (renewal === 'evicted') claim.lose('forced');
    // An answer that comes after the deadline brings nothing back, because the caller may have seen the loss.
    else if (this.hasEnded) claim.lose('lease-expired');
    else if (renewal === 'renewed') {
      this.failures = 0;
      runtime.renewedAt = clock.now();
      // Answers may overtake each other.
      this.restart(sent.monotonic >= this.sent.monotonic ? sent : this.sent);
      if (sent.monotonic < this.doubtedAt) this.confirm();
      else this.doubtedAt = -Infinity;
      if (events.observed) events.emit({ type: 'renewed', ...claim.subject });
    } else {
      this.failures += 1;
      this.wakeWithin(retryDelayMs(runtime, this.failures));
      if (events.observed) events.emit({ type: 'renewal-failed', error, ...claim.subject });
    }
  }
}
