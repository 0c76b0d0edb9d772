import type { LossReason } from '../../errors/lock-lost.error.js';
import type { LockError } from '../../errors/lock.error.js';
import type { OriginalLock } from '../api/internals.js';
import type { Runtime } from '../runtime/runtime.js';
import { LockHandle } from './lock-handle.js';

/**
 * A lock that consists of other locks, and is held as long as all of them are. It is used for a lock on several keys,
 * and for the lock of a nested call. The lock of a nested call has only one part, which is the lock of the outer call.
 */
export class CompositeLockHandle extends LockHandle {
  override readonly isReentered: boolean;
  private readonly listenerRemovers: readonly (() => void)[];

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
    this.isReentered = finishNestedCall !== undefined || parts.every(({ isReentered }) => isReentered);
    this.listenerRemovers = parts.flatMap((part) => [
      part.onEnd((loss) => loss && this.requestStop(loss)),
      part.onOwnershipEnd((loss) => loss && this.markLost(loss)),
    ]);
  }

  get fencingTokens(): ReadonlyMap<string, bigint> {
    const all = this.parts.flatMap(({ fencingTokens }) => [...fencingTokens]);
    return new Map(all.filter(([key]) => this.keys.includes(key)).toSorted(([a], [b]) => (a < b ? -1 : 1)));
  }

  get isInDoubt(): boolean {
    return this.parts.some(({ isInDoubt }) => isInDoubt);
  }

  protected override get outerLock(): LockHandle | undefined {
    return this.finishNestedCall && this.parts[0];
  }

  override get retainedLocks(): readonly LockHandle[] {
    return [...this.parts, ...super.retainedLocks];
  }

  getMaxHolders(key: string): number {
    return this.getOriginalLock(key).getMaxHolders(key);
  }

  getOriginalLock(key: string): LockHandle & OriginalLock {
    return this.parts.find((part) => part.keys.includes(key))!.getOriginalLock(key);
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
    await Promise.all(this.parts.map((part) => part.renewAndWait()));
  }

  protected checkRemainingLeaseMs(): number {
    return Math.min(...this.parts.map((part) => part.checkOwnedMs()));
  }

  protected doRelease(): void {
    const wasHeld = this.checkRemainingMs() > 0;
    for (const removeListener of this.listenerRemovers) removeListener();
    if (this.finishNestedCall !== undefined) {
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
}
