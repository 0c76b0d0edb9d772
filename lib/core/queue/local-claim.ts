import type { Timer } from '../../utils/timer-heap.js';
import type { LockRequest } from '../api/options.js';
import { SharingSet } from '../contract/sharing-set.js';
import { type LockContext, lockContextStorage } from '../handles/lock-context.js';
import type { LockHandle } from '../handles/lock-handle.js';
import type { Runtime } from '../runtime/runtime.js';
import { Waiter } from '../runtime/waiter.js';
import { Claim, type ClaimListener, type ClaimSpec } from './claim.js';
import type { SingleLockHandle } from './single-lock-handle.js';

/** A lock that a caller of this process holds through a LocalClaim. */
export type LocalLock = SingleLockHandle<LocalClaim>;

/**
 * A claim together with the callers of this process that use it: one waiter before the grant, and locks after the
 * grant. This class extends Claim instead of wrapping it, so that a claim is a single object (docs/adr/0002).
 */
export class LocalClaim extends Claim {
  /**
   * The locks that use this claim. A released lock stays in the set until its `minHoldMs` is over, and a lock whose
   * lease has expired stays until its body has finished. Only LocalHolders changes this set.
   */
  readonly locks = new SharingSet<LocalLock>();
  /**
   * The lost locks from `acquire` that have left `locks`, but are not released. They keep a lapsed claim from being
   * withdrawn, and leave it to the backend when the next caller may start.
   */
  private unreleasedLocks: Set<LocalLock> | undefined = undefined;
  private assignedWaiter: LocalWaiter | undefined = undefined;
  private handOffs = 0;
  private handOffWindowTimer: Timer | undefined = undefined;

  constructor(
    runtime: Runtime,
    spec: ClaimSpec,
    isFinalAttempt: boolean,
    protected readonly listener: ClaimListener<LocalClaim>,
  ) {
    super(runtime, spec, isFinalAttempt);
  }

  get isInUse(): boolean {
    return [...this.locks].some(({ isFinished }) => !isFinished);
  }

  get isReached(): boolean {
    return this.assignedWaiter?.isReached ?? true;
  }

  get hasUnreleasedLocks(): boolean {
    return (this.unreleasedLocks?.size ?? 0) > 0;
  }

  /** The waiter that gets the lock when this claim is granted. */
  get waiter(): LocalWaiter | undefined {
    return this.assignedWaiter;
  }

  /** How many times the claim has passed from one caller to the next without a request to the backend. */
  get handOffCount(): number {
    return this.handOffs;
  }

  /**
   * The low bits of the next lock's fencing token. At most one term of the sum is above 0, because only exclusive
   * claims are handed off, and their ordinal is 0.
   */
  get tokenOffset(): number {
    return this.ordinal + this.handOffs;
  }

  /**
   * Links this claim and a waiter in both directions, and unlinks the previous waiter. Pass undefined to remove the
   * link.
   */
  assignTo(waiter: LocalWaiter | undefined): void {
    this.assignedWaiter?.setClaim(undefined);
    this.assignedWaiter = waiter;
    waiter?.setClaim(this);
  }

  /** Removes a lost lock from `locks`. A lapsed claim remembers it until its release. */
  removeLostLock(lock: LocalLock): void {
    this.locks.delete(lock);
    if (this.isLapsed && !lock.isFinished) (this.unreleasedLocks ??= new Set()).add(lock);
  }

  removeLock(lock: LocalLock): void {
    this.locks.delete(lock);
    this.unreleasedLocks?.delete(lock);
  }

  recordHandOff(): void {
    this.handOffs += 1;
  }

  /** Calls `callback` at `endsAt`, when the hand-off window ends. Later calls do nothing. */
  startHandOffWindowTimer(endsAt: number, callback: () => void): void {
    this.handOffWindowTimer ??= this.runtime.timers.set(endsAt, false, callback);
  }

  cancelHandOffWindowTimer(): void {
    if (this.handOffWindowTimer !== undefined) this.runtime.timers.cancel(this.handOffWindowTimer);
  }
}

/** A caller of this process that waits for one key. */
export class LocalWaiter extends Waiter<LockHandle> {
  readonly maxHolders = this.request.maxHolders;
  /** Unlike `context`, it also has the locks from which the call is detached. */
  readonly callerContext = lockContextStorage.getStore();
  private assignedClaim: LocalClaim | undefined = undefined;
  private pastDeadline = this.request.waitMs === 0;
  private responseCountAtDeadline = this.runtime.responseCount;
  private aheadWhenQueued: number | undefined = undefined;
  private hasLock = false;
  private outcomeListener: (() => void) | undefined = undefined;

  /**
   * @param context The locks that the caller holds while it waits. The dashboard uses them to find deadlocks.
   * @param previous In a chain, the waiter of the same call for the key before this one.
   */
  constructor(
    runtime: Runtime,
    request: LockRequest,
    readonly context: LockContext | undefined,
    resolve: (lock: LockHandle) => void,
    reject: (reason: unknown) => void,
    readonly previous: LocalWaiter | undefined,
  ) {
    super(runtime, request, resolve, reject);
  }

  /** Whether the call has got its earlier keys. Until then, it may have to wait for one, and must not hold this key. */
  get isReached(): boolean {
    return this.previous?.hasLock ?? true;
  }

  /** The claim that is being acquired for this waiter, or undefined while the waiter is only in the local queue. */
  get claim(): LocalClaim | undefined {
    return this.assignedClaim;
  }

  /** Whether `waitMs` is over. The next response of the backend then decides whether the waiter gets the lock. */
  get isPastDeadline(): boolean {
    return this.pastDeadline;
  }

  /** Whether the backend has responded to any request of this lock manager since the waiter's deadline. */
  get hasBackendResponded(): boolean {
    return this.runtime.responseCount !== this.responseCountAtDeadline;
  }

  /** How many claims and waiters were ahead at this waiter's `queued` event, or undefined before that event. */
  get initialAhead(): number | undefined {
    return this.aheadWhenQueued;
  }

  /** Calls `listener` when this waiter is queued behind others, and when it is settled. */
  onOutcome(listener: () => void): void {
    this.outcomeListener = listener;
  }

  override resolve(lock: LockHandle): void {
    super.resolve(lock);
    this.hasLock = true;
    this.outcomeListener?.();
  }

  override reject(reason: unknown): void {
    super.reject(reason);
    this.outcomeListener?.();
  }

  /** Only `LocalClaim.assignTo` calls this method, so that both sides of the link stay in sync. */
  setClaim(claim: LocalClaim | undefined): void {
    this.assignedClaim = claim;
  }

  markPastDeadline(): void {
    this.pastDeadline = true;
    this.responseCountAtDeadline = this.runtime.responseCount;
  }

  recordInitialAhead(ahead: number): void {
    this.aheadWhenQueued = ahead;
    this.outcomeListener?.();
  }
}
