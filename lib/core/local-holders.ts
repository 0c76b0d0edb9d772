import { LockLostError, type LossReason, whyLeaseEnded } from '../errors/lock-lost.error.js';
import type { KeyCaller, KeyClaim } from './local-claim.js';
import { claimNameOf } from './lock-backend.interface.js';
import type { Runtime } from './runtime.js';
import { SharingSet } from './sharing-set.js';
import { KeyLock } from './single-lock-handle.js';

/** How many losses a process remembers for its report. */
const MAX_LOSSES = 1_000;
/** Losses that a pause of the process or of the backend causes. Code that runs under the lock may not have noticed. */
const OVERRUNS: readonly LossReason[] = ['lease-expired', 'not-found'];

/**
 * The granted claims of this process on one key, and the locks of their callers.
 *
 * An exclusive claim has one caller at a time. Callers that share the key hold one claim together. A caller with a limit
 * has a claim of its own, because the backend has to count it.
 */
export class KeyHolders {
  /** A claim stays here until its last lock is given back, even if it was lost before. */
  readonly claims = new SharingSet<KeyClaim>();

  constructor(
    private readonly runtime: Runtime,
    private readonly key: string,
    private readonly waiters: { takeNextFor(claim: KeyClaim): KeyCaller | undefined; serve(): void },
  ) {}

  /**
   * Returns whether this caller has to wait for a body of this process that has lost its lock. Then the backend need not be
   * asked.
   */
  isOverrun({ maxHolders }: KeyCaller): boolean {
    return !this.claims.admits(maxHolders) && [...this.claims].some(({ state }) => state !== 'held');
  }

  give(claim: KeyClaim, caller: KeyCaller, now: number = this.runtime.clock.now()): void {
    const { events } = this.runtime;
    const { joinedAt, request } = caller;
    const waitedMs = now - joinedAt;
    const lock = new KeyLock(this.runtime, this, claim, claim.handOffs, request, waitedMs, now);
    claim.locks.add(lock);
    const type = claim.handOffs > claim.ordinal ? 'handed-off' : 'acquired';
    if (events.observed) events.emit({ type, waitedMs, ...this.subjectOf(lock) });
    caller.resolve(lock);
  }

  /** Takes the key from all callers. A claim in its `minHoldMs` stays until that is over, even if its body still runs. */
  takeAll(): void {
    const now = this.runtime.clock.now();
    for (const claim of [...this.claims]) {
      let keptUntil = now;
      for (const { minHoldUntil } of claim.locks) keptUntil = Math.max(keptUntil, minHoldUntil);
      claim.lose('closed', keptUntil - now);
    }
  }

  lost(claim: KeyClaim, reason: LossReason): void {
    for (const lock of [...claim.locks]) {
      const runsOn = lock.request.hasBody && !lock.isOver && OVERRUNS.includes(reason);
      if (!runsOn) claim.locks.delete(lock);
      this.runtime.timers.cancel(lock.minHoldEnd);
      // After the end of its body, a loss means that others may get the key before `minHoldMs` is over.
      if (lock.minHoldEnd === undefined || reason !== 'closed') this.lose(lock, reason);
    }
    if (claim.locks.size === 0) this.remove(claim);
  }

  take(lock: KeyLock, reason: LossReason): void {
    const { locks } = lock.claim as KeyClaim;
    if (lock.loss !== undefined) this.vacate(lock);
    else if (locks.size === 1) lock.claim.lose(reason);
    else {
      locks.delete(lock);
      this.lose(lock, reason);
    }
  }

  release(lock: KeyLock): void {
    const { loss, minHoldUntil } = lock;
    const { clock, events, timers } = this.runtime;
    if (loss === undefined && events.observed) {
      events.emit({ type: 'released', heldMs: clock.now() - lock.acquiredAt, ...this.subjectOf(lock) });
    }
    if (loss === undefined && minHoldUntil > 0 && clock.now() < minHoldUntil) {
      lock.minHoldEnd = timers.set(minHoldUntil, false, () => this.vacate(lock));
      lock.givenBack(true);
    } else this.vacate(lock);
  }

  /** Takes a lock from its claim. After the last one, the claim is handed over or withdrawn, unless it was lost before. */
  private vacate(lock: KeyLock): void {
    const claim = lock.claim as KeyClaim;
    claim.locks.delete(lock);
    if (claim.locks.size > 0) {
      // Other callers still hold it. If the clocks disagree, it is not known whether this one held it until now.
      lock.givenBack(lock.loss === undefined && claim.lease.leftMs > 0);
      return;
    }
    const next = this.waiters.takeNextFor(claim);
    if (next === undefined) {
      // The claim leaves the queue of the backend before the next one of this process joins it.
      this.remove(claim);
      claim.leave((wasHeld) => {
        // A lock in its `minHoldMs` was given back before.
        if (wasHeld === false && lock.minHoldEnd === undefined) this.lose(lock, 'not-found');
        lock.givenBack(wasHeld === true);
      });
    } else {
      claim.handOffs += 1;
      this.give(claim, next);
      lock.givenBack(true);
    }
    this.waiters.serve();
  }

  private lose(lock: KeyLock, reason: LossReason): void {
    const { clock, events, losses, timers } = this.runtime;
    if (lock.loss !== undefined) return;
    const now = clock.now();
    const { lateMs } = timers;
    const { unconfirmedMs } = lock.claim.lease;
    const problem = reason === 'lease-expired' ? whyLeaseEnded({ lateMs, unconfirmedMs }) : undefined;
    lock.lose(new LockLostError(this.key, reason, problem));
    losses.push({ key: this.key, operation: lock.request.operation, reason, lateMs, unconfirmedMs, at: now });
    if (losses.length > MAX_LOSSES) losses.shift();
    const heldMs = now - lock.acquiredAt;
    if (events.observed) events.emit({ type: 'lost', heldMs, reason, lateMs, unconfirmedMs, ...this.subjectOf(lock) });
  }

  private remove(claim: KeyClaim): void {
    this.claims.delete(claim);
    if (claim.handOffsEnd !== undefined) this.runtime.timers.cancel(claim.handOffsEnd);
  }

  private subjectOf({ claim, request, fencingToken }: KeyLock) {
    return { key: this.key, claim: claimNameOf(claim.terms.id), operation: request.operation, fencingToken };
  }
}
