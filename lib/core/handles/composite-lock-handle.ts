import type { LossReason } from '../../errors/lock-lost.error.js';
import type { LockError } from '../../errors/lock.error.js';
import type { OriginalLock } from '../api/internals.js';
import type { Runtime } from '../runtime/runtime.js';
import { LockHandle } from './lock-handle.js';

/**
 * A lock that consists of other locks, and is held as long as all of them are. It is used for a lock on several keys,
 * and for the lock of a nested call. The lock of a nested call has only one part, which is the lock of the outer call.
 *
 * Each key of a nested list leads to the same outer locks. So no member passes a question on to its parts recursively,
 * which would cost the number of keys to the power of the depth.
 */
export class CompositeLockHandle extends LockHandle {
  override readonly isReentered: boolean;
  private readonly listenerRemovers: readonly (() => void)[];
  private readonly originalLocks = new Map<string, LockHandle & OriginalLock>();
  /** The parts that this call has acquired itself. */
  private readonly ownLocks: LockHandle[] = [];
  /** The locks that this call has entered again. */
  private readonly outerLocks = new Set<LockHandle>();
  private tokens: ReadonlyMap<string, bigint> | undefined = undefined;

  /**
   * @param keys The keys that the caller requested. The outer lock of a nested call may have additional keys.
   * @param finishNestedCall Set only for a nested call. A release then calls this function instead of releasing the
   * parts.
   */
  constructor(
    runtime: Runtime,
    private readonly parts: readonly LockHandle[],
    readonly keys: readonly string[],
    readonly waitedMs: number,
    private readonly finishNestedCall?: () => void,
  ) {
    super(runtime);
    for (const part of parts) {
      const outerLock = this.outerLock ?? (part instanceof CompositeLockHandle ? part.outerLock : undefined);
      if (outerLock === undefined) this.ownLocks.push(part);
      else this.outerLocks.add(outerLock);
      const { key } = part === outerLock ? this : part;
      this.originalLocks.set(key, part.getOriginalLock(key));
    }
    this.isReentered = this.ownLocks.length === 0;
    this.listenerRemovers = parts.flatMap((part) => [
      part.onEnd((loss) => loss && this.requestStop(loss)),
      part.onOwnershipEnd((loss) => loss && this.markLost(loss)),
    ]);
  }

  get fencingTokens(): ReadonlyMap<string, bigint> {
    return (this.tokens ??= new Map(this.keys.map((key) => [key, this.getOriginalLock(key).fencingToken])));
  }

  get isInDoubt(): boolean {
    return this.findSources().singles.some(({ isInDoubt }) => isInDoubt);
  }

  protected override get outerLock(): LockHandle | undefined {
    return this.finishNestedCall && this.parts[0];
  }

  override get retainedLocks(): readonly LockHandle[] {
    return [...super.retainedLocks, ...this.outerLocks];
  }

  hasKey(key: string): boolean {
    return this.originalLocks.has(key);
  }

  getMaxHolders(key: string): number {
    return this.getOriginalLock(key).getMaxHolders(key);
  }

  getOriginalLock(key: string): LockHandle & OriginalLock {
    return this.originalLocks.get(key)!;
  }

  override createEarlyLossError(): LockError {
    const lostOuterLock = this.parts.find(({ isReentered, loss }) => isReentered && loss !== undefined);
    return lostOuterLock?.loss ?? super.createEarlyLossError();
  }

  /** Revokes only the keys that this call has acquired. The outer call keeps the keys that it held before. */
  revoke(reason: LossReason): void {
    for (const part of this.parts) if (!part.isReentered) part.revoke(reason);
  }

  setMinHold(minHoldMs: number): void {
    for (const part of this.parts) if (!part.isReentered) part.setMinHold(minHoldMs);
  }

  async renewAndWait(): Promise<void> {
    await Promise.all(this.findSources().singles.map((lock) => lock.renewAndWait()));
  }

  protected checkRemainingLeaseMs(): number {
    const { composites, singles } = this.findSources();
    for (const lock of composites) if (lock.checkIsLost()) return 0;
    return singles.reduce((remainingMs, lock) => Math.min(remainingMs, lock.checkOwnedMs()), Infinity);
  }

  protected doRelease(): void {
    for (const removeListener of this.listenerRemovers) removeListener();
    if (this.finishNestedCall !== undefined) {
      const wasHeld = this.loss === undefined && this.getOriginalLock(this.key).checkOwnedMs() > 0;
      this.finishNestedCall();
      this.resolveRelease(wasHeld);
      return;
    }
    void Promise.all(this.parts.map((part) => part.release())).then((results) => {
      // A release may reveal a loss, if the backend no longer had the claim.
      for (const { loss } of this.parts) if (loss !== undefined) this.markLost(loss);
      this.resolveRelease(!results.includes(false));
    });
  }

  /** Returns all locks on which this one depends, including itself. Each composite lock is visited once. */
  private findSources(): { composites: Iterable<CompositeLockHandle>; singles: readonly LockHandle[] } {
    const composites = new Set<CompositeLockHandle>([this]);
    const singles: LockHandle[] = [];
    for (const { ownLocks, outerLocks } of composites) {
      for (const lock of ownLocks) singles.push(lock);
      for (const lock of outerLocks) {
        if (lock instanceof CompositeLockHandle) composites.add(lock);
        else singles.push(lock);
      }
    }
    return { composites, singles };
  }
}
