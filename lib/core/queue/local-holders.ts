import { describeLeaseExpiry, LockLostError, type LossReason } from '../../errors/lock-lost.error.js';
import { INTERNAL_KEY_PREFIX } from '../api/keys.js';
import { getClaimName } from '../contract/lock-backend.interface.js';
import { SharingSet } from '../contract/sharing-set.js';
import type { Runtime } from '../runtime/runtime.js';
import type { LocalClaim, LocalLock, LocalWaiter } from './local-claim.js';
import { type LockReleaser, SingleLockHandle } from './single-lock-handle.js';

/**
 * The reasons for which a lock is lost without anybody's intent to pass it on. After such a loss, the next caller in
 * this process waits until the body of the former holder has finished.
 */
const UNINTENDED_LOSSES: readonly LossReason[] = ['lease-expired', 'not-found', 'closed'];

/** The methods of LocalQueue that LocalHolders calls. */
export interface WaiterSource {
  /** Removes and returns the next waiter if the claim can be handed off to that waiter. */
  dequeueForHandOff(claim: LocalClaim): LocalWaiter | undefined;
  /** Lets waiters proceed after a lock was released. */
  dispatch(): void;
}

/**
 * The granted claims of this process on one key, and the locks that use them.
 *
 * An exclusive claim has one lock at a time. A shared claim has any number of locks. With `mode: { limit }`, each lock
 * has its own claim, because the backend has to count the holders.
 */
export class LocalHolders implements LockReleaser<LocalClaim> {
  /** Even a lost claim stays in this set until its last lock is removed. Only this class changes the set. */
  readonly claims = new SharingSet<LocalClaim>();

  constructor(
    private readonly runtime: Runtime,
    private readonly key: string,
    private readonly waiters: WaiterSource,
  ) {}

  /** Returns the locks that their callers have not released. */
  getLocksInUse(): LocalLock[] {
    return [...this.claims].flatMap(({ locks }) => [...locks].filter(({ isFinished }) => !isFinished));
  }

  /** Returns whether the waiter is blocked by a body in this process that has lost its lock but is still running. */
  isBlockedByLostLock({ maxHolders }: LocalWaiter): boolean {
    return !this.claims.canAdmit(maxHolders) && [...this.claims].some(({ isHeld }) => !isHeld);
  }

  /** Adds a claim that the backend has just granted, and grants its first lock. */
  addClaim(claim: LocalClaim, waiter: LocalWaiter): void {
    this.claims.add(claim);
    this.grant(claim, waiter, claim.grantedAt);
  }

  /** Creates a lock on a held claim, and resolves the waiter with that lock. */
  grant(claim: LocalClaim, waiter: LocalWaiter, now: number = this.runtime.clock.now()): void {
    const { events } = this.runtime;
    const waitedMs = now - waiter.startedAt;
    const { callerContext, request } = waiter;
    const lock = new SingleLockHandle(
      this.runtime,
      this,
      claim,
      claim.tokenOffset,
      request,
      callerContext,
      waitedMs,
      now,
    );
    claim.locks.add(lock);
    const type = claim.handOffCount > 0 ? 'handed-off' : 'acquired';
    if (events.hasListeners) events.emit({ type, waitedMs, ...this.getEventFields(lock) });
    waiter.resolve(lock);
  }

  /**
   * Marks all locks as lost, because the lock manager closes. The code of a caller that has not released its lock may
   * still be running, so the key stays locked for the rest of its lease. It also stays locked for `minHoldMs`.
   */
  abandon(): void {
    const now = this.runtime.clock.now();
    for (const claim of [...this.claims]) {
      // A lapsed claim expires by itself, unless it lives as long as a session.
      if (claim.isLapsed && this.runtime.backend.hasSessions !== true) {
        claim.leaveToExpire();
        continue;
      }
      let keepLockedUntil = now;
      for (const { isFinished, minHoldUntil } of claim.locks)
        keepLockedUntil = Math.max(keepLockedUntil, minHoldUntil, isFinished ? now : claim.lease.expiresAt);
      claim.markLost('closed', keepLockedUntil);
    }
  }

  /** Lets a key that only `minHoldMs` keeps locked expire at the right time without a further request. */
  abandonReleased(): void {
    if ([...this.claims].every(({ isInUse, lease }) => !isInUse && lease.durationMs !== Infinity)) this.abandon();
  }

  /** Marks the locks of a lost claim as lost. */
  handleLostClaim(claim: LocalClaim, reason: LossReason): void {
    for (const lock of [...claim.locks]) {
      if (!this.keepsBlocking(lock, reason)) claim.removeLostLock(lock);
      lock.cancelDeferredRelease();
      // A released lock whose `minHoldMs` is not over counts as lost too, because other callers can now get the key
      // early. Exception: in a shutdown, the released lock does not count as lost, because the key stays locked in the
      // backend. Neither does an internal key, which the package keeps for up to days only as a second check.
      const isHarmless = lock.isReleaseDeferred && (reason === 'closed' || this.key.startsWith(INTERNAL_KEY_PREFIX));
      if (!isHarmless) this.markLockLost(lock, reason);
    }
    if (claim.locks.size === 0) this.removeClaim(claim);
  }

  revoke(lock: LocalLock, reason: LossReason): void {
    const { claim } = lock;
    if (lock.hasLostKeys) this.removeLock(lock);
    else if (claim.locks.size === 1) claim.markLost(reason);
    else {
      claim.locks.delete(lock);
      this.markLockLost(lock, reason);
    }
  }

  release(lock: LocalLock): void {
    const { hasLostKeys, minHoldUntil } = lock;
    const { clock, events } = this.runtime;
    if (!hasLostKeys && events.hasListeners) {
      events.emit({ type: 'released', heldMs: clock.now() - lock.acquiredAt, ...this.getEventFields(lock) });
    }
    if (!hasLostKeys && minHoldUntil > 0 && clock.now() < minHoldUntil) {
      lock.deferRelease(() => this.removeLock(lock));
      lock.resolveRelease(true);
    } else this.removeLock(lock);
    if (this.runtime.stage !== 'open') this.runtime.notify((observer) => observer.onReleasedInShutdown?.());
  }

  /**
   * Removes a lock from its claim. If it was the claim's last lock, the claim is handed off to the next waiter, or
   * released.
   */
  private removeLock(lock: LocalLock): void {
    const { claim } = lock;
    claim.removeLock(lock);
    if (claim.locks.size > 0) {
      // Other locks keep the claim, so no request is sent. The lease tells whether this lock was still held.
      lock.resolveRelease(!lock.hasLostKeys && claim.lease.checkRemainingMs() > 0);
      return;
    }
    const next = this.waiters.dequeueForHandOff(claim);
    if (next === undefined) {
      // Release the claim before the dispatch below, so that the backend gets the withdrawal before the next attempt.
      this.removeClaim(claim);
      if (claim.hasUnreleasedLocks) {
        claim.leaveToExpire();
        lock.resolveRelease(false);
      } else this.releaseClaim(lock);
    } else {
      claim.recordHandOff();
      this.grant(claim, next);
      lock.resolveRelease(true);
    }
    this.waiters.dispatch();
  }

  private releaseClaim(lock: LocalLock): void {
    lock.claim.release((result) => {
      const isLost = result === 'not-found' || result === 'forced';
      // The caller of a deferred release has already been told that the release succeeded.
      if (isLost && !lock.isReleaseDeferred) this.markLockLost(lock, result);
      lock.resolveRelease(result === 'released');
    });
  }

  /**
   * Returns whether the callers of this process must wait until a lost lock is released. A lock from `acquire` may
   * never be released, so it blocks them only while the backend keeps its key anyway.
   */
  private keepsBlocking({ claim, isFinished, request }: LocalLock, reason: LossReason): boolean {
    if (isFinished || !UNINTENDED_LOSSES.includes(reason)) return false;
    return request.hasBody || (claim.isLapsed && this.runtime.backend.hasSessions === true);
  }

  /** Marks a lock as lost, tells the observers, and emits the event `lost`. */
  private markLockLost(lock: LocalLock, reason: LossReason): void {
    const { key, runtime } = this;
    const { clock, events } = runtime;
    if (lock.hasLostKeys) return;
    const now = clock.now();
    const details = { lateMs: runtime.timers.lateMs, unconfirmedMs: lock.claim.lease.unconfirmedMs };
    const description =
      reason === 'lease-expired' ? describeLeaseExpiry(details, runtime.backend.leaseOption) : undefined;
    const error = new LockLostError(key, reason, description);
    runtime.notify((observer) => observer.onLost?.({ key, request: lock.request, error, ...details }));
    lock.markLost(error);
    const heldMs = now - lock.acquiredAt;
    if (events.hasListeners) events.emit({ type: 'lost', heldMs, reason, ...details, ...this.getEventFields(lock) });
  }

  private removeClaim(claim: LocalClaim): void {
    this.claims.delete(claim);
    claim.cancelHandOffWindowTimer();
  }

  private getEventFields({ claim, request, fencingToken }: LocalLock) {
    return { key: this.key, claim: getClaimName(claim.spec.id), operation: request.operation, fencingToken };
  }
}
