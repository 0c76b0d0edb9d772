import {
  type MaybePromise,
  type BackendClaim,
  claimNameOf,
  type ClaimRequest,
  type ClaimStatus,
  type HeldStatus,
  type RenewResult,
  type WaitingStatus,
} from './lock-backend.interface.js';
import { type Instant, NEVER, readClocks } from './clock.js';
import type { Timer } from './utils/timer-heap.js';
import type { LossReason } from '../errors/lock-lost.error.js';
import { isLockError } from '../errors/lock.error.js';
import { NotSentError } from '../errors/not-sent.error.js';
import { Lease, leaseEnd } from './lease.js';
import { ask, CALL_TIMEOUT_MS, type Question } from './backend-call.js';
import type { Runtime } from './runtime.js';
import { retryDelayMs } from './utils/backoff.js';

/**
 * ```text
 * asking ─▶ waiting ─▶ held ─▶ leaving ─▶ gone
 * ```
 *
 * `docs/glossary.md` says what they mean. A claim may skip states: most are granted at the first attempt, and a last attempt
 * that is refused leaves nothing to withdraw.
 */
export type ClaimState = 'asking' | 'waiting' | 'held' | 'leaving' | 'gone';

export interface ClaimTerms extends ClaimRequest {
  readonly operation: string | undefined;
}

/** Learns whether a claim that left was held until then. undefined: not known yet. */
type Left = (wasHeld: boolean | undefined) => void;

/** So that a backend which notifies at every answer does not keep a claim asking without a pause. */
const SHORTEST_PAUSE_MS = 1;
/** How old a grant may be, in leases. The lease of an older one may end before it can be renewed. */
const OLDEST_GRANT = 0.75;
/** A waiting claim may stay in the queue for longer than its lease: on Redis for 1.6 of them. */
const WITHDRAWN_FOR_LEASES = 2;

/**
 * One claim of this process, from the first attempt to the last withdrawal. It speaks with the backend. `KeyQueue`
 * decides which callers it is for.
 *
 * A call that fails may have taken effect. So it is repeated, because calls are idempotent, until the backend answers,
 * says that a retry is pointless, or was silent for too long.
 */
export class Claim implements Question<ClaimStatus> {
  readonly maxHolders: number;
  state: ClaimState = 'asking';
  /** The latest answer that told it to wait. */
  position: WaitingStatus | undefined = undefined;
  /** Why the latest attempt failed; undefined if it was answered. */
  failure: unknown = undefined;
  /** Why it was lost after it had been held. */
  loss: LossReason | undefined = undefined;
  sequence = 0n;
  ordinal = 0;
  grantedAt = 0;
  /** Whether an attempt is under way, or waits for its turn. From the start, because `ask` follows. */
  isAttempting = true;

  readonly port: BackendClaim;
  /** How long it waits for an answer to an attempt or a withdrawal. */
  readonly timeoutMs: number;
  private readonly unwatch: (() => void) | undefined;
  private pauseEnd: Timer | undefined = undefined;
  /** Whether a notification came during an attempt. */
  private wasNotified = false;
  /** When the latest attempt was sent. */
  private sent: Instant = NEVER;
  /** Whether the backend may have it in the queue, as far as the answered and failed attempts tell. */
  private mayBeQueued = false;
  /** How many attempts have failed in a row, and since when. */
  private failures = 0;
  private failingSince = 0;
  /** When the last answered attempt was sent. The lease of a notification counts from then. */
  private answeredAt = NEVER;
  readonly lease: Lease;

  /**
   * `isLast`: the claim leaves the queue if it is not granted at once. `queue.changed` is called when the claim is granted,
   * refused or lost, and after each attempt that failed; `queue.gone` once, when it is gone.
   */
  constructor(
    private readonly runtime: Runtime,
    readonly terms: ClaimTerms,
    public isLast: boolean,
    private readonly queue: { changed(claim: Claim): void; gone(): void; serve(): void },
  ) {
    this.maxHolders = terms.maxHolders;
    this.timeoutMs = Math.min(terms.leaseMs, CALL_TIMEOUT_MS);
    this.lease = new Lease(runtime, this);
    this.port = runtime.backend.claim(terms);
    this.unwatch = this.port.watch?.((status) => this.notified(status));
  }

  /** Whether it may still be granted. */
  get isWanted(): boolean {
    return this.state === 'asking' || this.state === 'waiting';
  }

  ask(): void {
    const { turns } = this.runtime;
    this.isAttempting = true;
    if (turns === undefined) this.begin();
    else turns.take(this, () => this.begin());
  }

  /** Asks at once, instead of after the pause. An attempt that is under way counts as well. */
  hurry(isLast = this.isLast): void {
    if (this.isAttempting) return;
    this.isLast = isLast;
    this.runtime.timers.cancel(this.pauseEnd);
    this.ask();
  }

  leave(left?: Left): void {
    const { turns } = this.runtime;
    if (this.state === 'held') {
      this.stop();
      this.withdraw(left);
    } else {
      left?.(false);
      if (!this.isWanted) return;
      this.stop();
      // The answer to an attempt that is under way decides what there is to withdraw.
      if (!this.isAttempting || turns?.leave(this) === true) this.withdrawIfQueued();
    }
  }

  /**
   * Takes a held claim from its callers, and withdraws it: now, or after `keepMs`. A process that closes does not free a key
   * early, and sends nothing later. So its last renewal lets the claim end by itself.
   */
  lose(reason: LossReason, keepMs = 0): void {
    if (this.state !== 'held') return;
    this.loss = reason;
    this.stop();
    this.queue.changed(this);
    // The backend may still count it as held while others wait for it, or remember that it was evicted.
    this.withdraw(undefined, keepMs);
    // The next claim of this process joins the queue of the backend after this one has left it.
    this.queue.serve();
  }

  // Attempts.

  private begin(): void {
    const { runtime } = this;
    this.sent = readClocks(runtime.clock);
    // A caller waits for the answer, so the timer of the call keeps the process alive.
    runtime.detached(() => ask(runtime, this, this.sent.monotonic, this.timeoutMs, true));
  }

  send(): MaybePromise<ClaimStatus> {
    return this.port.attempt({ enqueue: !this.isLast });
  }

  answered(status: ClaimStatus): void {
    const { runtime, sent } = this;
    const now = runtime.clock.now();
    // Too late: the machine was suspended, or the backend is too slow for the lease. The next attempt restarts it.
    if (status.held && this.state !== 'leaving' && now >= leaseEnd(sent, OLDEST_GRANT * status.leaseMs)) {
      this.failed(new Error(`the backend answered too late for a lease of ${status.leaseMs} ms`));
      return;
    }
    this.attemptEnded();
    runtime.answers += 1;
    this.answeredAt = sent;
    this.failure = undefined;
    this.failures = 0;
    this.mayBeQueued = status.held || !this.isLast;
    if (this.state === 'leaving') this.withdrawIfQueued();
    else if (status.held) this.hold(status, now);
    else this.refused(status);
  }

  private refused(position: WaitingStatus): void {
    const { isLast, queue } = this;
    this.position = position;
    if (isLast) this.stop();
    else this.state = 'waiting';
    queue.changed(this);
    if (isLast) this.end();
    // Up to a tenth shorter, at random, so that claims which began to wait together do not ask together.
    this.pause(position.retryAfterMs * (1 - this.runtime.random.fraction() / 10));
  }

  failed(error: unknown): void {
    if (!(error instanceof NotSentError)) this.mayBeQueued = true;
    this.attemptEnded();
    if (this.state === 'leaving') {
      this.withdrawIfQueued();
      return;
    }
    this.failure = error;
    this.failures += 1;
    if (this.failures === 1) this.failingSince = this.runtime.clock.now();
    const failingMs = this.runtime.clock.now() - this.failingSince;
    // Not after one failure, which a blocked event loop may have caused. The caller of a last attempt has a time limit of its
    // own.
    const isOver = !this.isLast && this.failures > 1 && failingMs >= Math.max(this.terms.leaseMs, CALL_TIMEOUT_MS);
    if (isLockError(error) || isOver) this.leave();
    this.queue.changed(this);
    this.pause(retryDelayMs(this.runtime, this.failures));
  }

  private attemptEnded(): void {
    // In this order: the next attempt in line may be answered at once, and must not make this claim ask again.
    this.runtime.turns?.end();
    this.isAttempting = false;
  }

  /** Asks again after so long, or at the next notification, unless the claim does so already, or leaves. */
  private pause(forMs: number): void {
    const { runtime, wasNotified } = this;
    this.wasNotified = false;
    if (this.isAttempting || !this.isWanted) return;
    const pauseMs = wasNotified ? SHORTEST_PAUSE_MS : forMs;
    this.pauseEnd = runtime.timers.set(runtime.clock.now() + pauseMs, true, () => this.ask());
  }

  private notified(status?: ClaimStatus): void {
    if (status === undefined) this.lease.confirm();
    if (!this.isWanted) return;
    this.wasNotified = this.isAttempting;
    if (this.isAttempting) return;
    this.runtime.timers.cancel(this.pauseEnd);
    if (this.isGrant(status)) this.hold(status);
    else this.ask();
  }

  /**
   * Returns whether a notification grants the claim. A late one may be about a stay in the queue that ended with the
   * lease of the claim. It only ends the pause.
   */
  private isGrant(notice: ClaimStatus | undefined): notice is HeldStatus {
    const isHeld = notice?.held === true && notice.sequence === this.position?.sequence;
    return isHeld && this.runtime.clock.now() < leaseEnd(this.answeredAt, OLDEST_GRANT * notice.leaseMs);
  }

  private hold({ sequence, ordinal = 0, leaseMs }: HeldStatus, now: number = this.runtime.clock.now()): void {
    this.state = 'held';
    this.sequence = sequence;
    this.ordinal = ordinal;
    this.grantedAt = now;
    this.lease.start(this.answeredAt, leaseMs);
    this.queue.changed(this);
  }

  // The end.

  private stop(): void {
    this.state = 'leaving';
    this.lease.stop();
    if (this.pauseEnd !== undefined) this.runtime.timers.cancel(this.pauseEnd);
    this.unwatch?.();
  }

  end(): void {
    this.state = 'gone';
    this.queue.gone();
  }

  /** Thousands of callers may stop waiting at once, and renewals would wait behind their withdrawals. */
  private withdrawIfQueued(): void {
    const { withdrawals } = this.runtime;
    if (!this.mayBeQueued) this.end();
    else if (withdrawals === undefined) this.withdraw();
    else withdrawals.take(this, () => this.withdraw(() => withdrawals.end()));
  }

  /**
   * Takes it out of the queue: now, or after the renewal that is under way. `left` gets the result of the first try. If that
   * fails, the withdrawal is repeated until it is certain, until the backend says that a retry is pointless, or until the
   * claim has surely expired. One try is not enough, because whatever lost the last answer is likely to lose the next call,
   * too.
   */
  private withdraw(left?: Left, keepMs = 0): void {
    const { lease, port, runtime, terms, timeoutMs } = this;
    const { clock, events, timers } = runtime;
    const startedAt = clock.now();
    // A claim in memory would never end by itself.
    const isKept = keepMs > 0 && lease.leaseMs !== Infinity;
    let failures = 0;
    const begin = (): void => ask(runtime, withdrawal, clock.now(), timeoutMs);
    const withdrawal: Question<boolean | RenewResult> = {
      send: () => (isKept ? port.renew(keepMs) : port.withdraw()),
      answered: (answer) => {
        runtime.answers += 1;
        this.end();
        if (failures === 0) left?.(answer !== false);
      },
      failed: (error) => {
        if (events.observed) events.emit({ type: 'release-failed', error, ...this.subject });
        failures += 1;
        const isExpired = clock.now() - startedAt >= WITHDRAWN_FOR_LEASES * terms.leaseMs;
        if (isLockError(error) || isExpired || runtime.stage === 'closed') this.end();
        // At most 0.4 s, because others wait for the key.
        else timers.set(clock.now() + retryDelayMs(runtime, Math.min(failures, 4)), true, begin);
        if (failures === 1) left?.(undefined);
      },
    };
    if (lease.renewal === undefined) ask(runtime, withdrawal, startedAt, timeoutMs);
    else lease.afterRenewal(begin);
  }

  get subject() {
    return { key: this.terms.key, claim: claimNameOf(this.terms.id), operation: this.terms.operation };
  }
}
