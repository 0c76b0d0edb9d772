import type { LossReason } from '../errors/lock-lost.error.js';
import type { Claim } from './claim.js';
import { fencingTokenOf } from './fencing-token.js';
import { OwnedLock } from './lock-handle.js';
import type { Runtime } from './runtime.js';
import type { Timer } from './utils/timer-heap.js';

interface Request {
  readonly maxHolders: number;
  readonly waitMs: number;
  readonly operation: string | undefined;
  readonly hasBody: boolean;
}

/** The lock of one key, as one caller holds it. Other callers of this process may have held the same claim before. */
export class KeyLock extends OwnedLock {
  /** Until when `minHoldMs` keeps the key locked. 0: it does not. */
  minHoldUntil = 0;
  /** Gives the claim back when the `minHoldMs` of a released lock is over. */
  minHoldEnd: Timer | undefined = undefined;
  /** For `SharingSet`. */
  readonly maxHolders: number;

  /** `handOffs`: how many callers of this process have held the claim before. */
  constructor(
    runtime: Runtime,
    private readonly keeper: { release(lock: KeyLock): void; take(lock: KeyLock, reason: LossReason): void },
    readonly claim: Claim,
    private readonly handOffs: number,
    readonly request: Request,
    readonly waitedMs: number,
    readonly acquiredAt: number,
  ) {
    super(runtime);
    this.maxHolders = request.maxHolders;
  }

  override get fencingToken(): bigint {
    return fencingTokenOf(this.claim.sequence, this.handOffs);
  }

  get fencingTokens(): ReadonlyMap<string, bigint> {
    return new Map([[this.key, this.fencingToken]]);
  }

  get keys(): readonly string[] {
    return [this.claim.terms.key];
  }

  maxHoldersOf(): number {
    return this.maxHolders;
  }

  take(reason: LossReason): void {
    this.keeper.take(this, reason);
  }

  keep(minHoldMs: number): void {
    this.minHoldUntil = this.runtime.clock.now() + minHoldMs;
    // The lease may count from long before the grant. If this process dies, it must still last for `minHoldMs`.
    if (this.claim.lease.leftMs < minHoldMs) this.claim.lease.confirm();
  }

  get isCertain(): boolean {
    return this.loss === undefined && this.claim.lease.isSound;
  }

  confirmed(): Promise<void> {
    const { lease } = this.claim;
    lease.confirm();
    return new Promise((resolve) => lease.afterRenewal(resolve));
  }

  protected leaseLeftMs(): number {
    return this.claim.lease.leftMs;
  }

  protected giveBack(): void {
    this.keeper.release(this);
  }
}
