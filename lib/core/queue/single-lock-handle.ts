import type { LossReason } from '../../errors/lock-lost.error.js';
import type { Timer } from '../../utils/timer-heap.js';
import type { LockRequest } from '../api/options.js';
import { createFencingToken } from '../contract/fencing-token.js';
import type { LockContext } from '../handles/lock-context.js';
import { LockHandle } from '../handles/lock-handle.js';
import type { Runtime } from '../runtime/runtime.js';
import type { Claim } from './claim.js';

/** Frees the key of a lock. LocalHolders implements it. */
export interface LockReleaser<C extends Claim> {
  /** Handles the release of a lock by its caller, and then calls the lock's `resolveRelease`. */
  release(lock: SingleLockHandle<C>): void;
  /** Takes a lock away from its caller. */
  revoke(lock: SingleLockHandle<C>, reason: LossReason): void;
}

/**
 * One caller's lock on one key. Other callers of this process may use the same claim earlier, later or at the same
 * time.
 */
export class SingleLockHandle<C extends Claim> extends LockHandle {
  readonly maxHolders: number;
  private minHoldDeadline = 0;
  private deferredReleaseTimer: Timer | undefined = undefined;

  /**
   * @param tokenOffset The low bits of the fencing token. See `createFencingToken`.
   * @param callerContext The locks under which the caller has asked for this one.
   */
  constructor(
    runtime: Runtime,
    private readonly releaser: LockReleaser<C>,
    readonly claim: C,
    private readonly tokenOffset: number,
    readonly request: LockRequest,
    readonly callerContext: LockContext | undefined,
    readonly waitedMs: number,
    readonly acquiredAt: number,
  ) {
    super(runtime);
    this.maxHolders = request.maxHolders;
  }

  override get fencingToken(): bigint {
    return createFencingToken(this.claim.sequence, this.tokenOffset);
  }

  get fencingTokens(): ReadonlyMap<string, bigint> {
    return new Map([[this.key, this.fencingToken]]);
  }

  get keys(): readonly string[] {
    return [this.claim.spec.key];
  }

  get isInDoubt(): boolean {
    return this.claim.lease.isInDoubt;
  }

  /** The monotonic time until which `minHoldMs` keeps the key locked, or 0 without `minHoldMs`. */
  get minHoldUntil(): number {
    return this.minHoldDeadline;
  }

  /** Whether the caller released the lock before its `minHoldMs` was over. */
  get isReleaseDeferred(): boolean {
    return this.deferredReleaseTimer !== undefined;
  }

  hasKey(key: string): boolean {
    return key === this.claim.spec.key;
  }

  getMaxHolders(): number {
    return this.maxHolders;
  }

  getOriginalLock(): this {
    return this;
  }

  revoke(reason: LossReason): void {
    this.releaser.revoke(this, reason);
  }

  setMinHold(minHoldMs: number): void {
    this.minHoldDeadline = this.runtime.clock.now() + minHoldMs;
    // If less than `minHoldMs` of the lease remains, renew the lease, so that the key stays locked for `minHoldMs` even
    // after a crash.
    if (this.claim.lease.checkRemainingMs() < minHoldMs) this.claim.lease.renewNow();
  }

  /** Calls `release` when `minHoldMs` is over. */
  deferRelease(release: () => void): void {
    this.deferredReleaseTimer = this.runtime.timers.set(this.minHoldDeadline, false, release);
  }

  cancelDeferredRelease(): void {
    this.runtime.timers.cancel(this.deferredReleaseTimer);
  }

  renewAndWait(): Promise<void> {
    const { lease } = this.claim;
    lease.renewNow();
    return new Promise((resolve) => lease.afterRenewal(resolve));
  }

  protected checkRemainingLeaseMs(): number {
    return this.claim.lease.checkRemainingMs();
  }

  protected doRelease(): void {
    this.releaser.release(this);
  }
}
