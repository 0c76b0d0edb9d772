import type { LossReason } from '../errors/lock-lost.error.js';
import type { LockError } from '../errors/lock.error.js';
import { OwnedLock } from './lock-handle.js';
import type { Runtime } from './runtime.js';

/**
 * A lock that is held as long as its parts are: several keys that were acquired together, or a lock that a nested call has
 * entered again.
 */
export class JoinedLock extends OwnedLock {
  override readonly isReentered: boolean;
  private readonly stops: readonly (() => void)[];

  /**
   * `keys`: those of the parts that this lock is for. `endTurn`: ends the turn of a nested call. Without it, the parts are
   * released.
   */
  constructor(
    runtime: Runtime,
    private readonly parts: readonly OwnedLock[],
    readonly keys: readonly string[],
    readonly waitedMs: number,
    private readonly endTurn?: () => void,
  ) {
    super(runtime);
    this.isReentered = endTurn !== undefined || parts.every(({ isReentered }) => isReentered);
    this.stops = parts.map((part) => part.onEnd((loss) => loss && this.lose(loss)));
  }

  get fencingTokens(): ReadonlyMap<string, bigint> {
    const all = this.parts.flatMap(({ fencingTokens }) => [...fencingTokens]);
    return new Map(all.filter(([key]) => this.keys.includes(key)));
  }

  maxHoldersOf(key: string): number {
    return this.parts.find((part) => part.keys.includes(key))!.maxHoldersOf(key);
  }

  override errorBeforeUse(): LockError {
    const outer = this.parts.find(({ isReentered, loss }) => isReentered && loss !== undefined);
    return outer?.loss ?? super.errorBeforeUse();
  }

  /** Its caller keeps the keys that it held before. */
  take(reason: LossReason): void {
    for (const part of this.parts) if (!part.isReentered) part.take(reason);
  }

  keep(minHoldMs: number): void {
    for (const part of this.parts) if (!part.isReentered) part.keep(minHoldMs);
  }

  get isCertain(): boolean {
    return this.parts.every(({ isCertain }) => isCertain);
  }

  async confirmed(): Promise<void> {
    await Promise.all(this.parts.map((part) => part.confirmed()));
  }

  protected leaseLeftMs(): number {
    return Math.min(...this.parts.map(({ leftMs }) => leftMs));
  }

  protected giveBack(): void {
    const wasHeld = this.leftMs > 0;
    for (const stop of this.stops) stop();
    if (this.endTurn !== undefined) {
      this.endTurn();
      this.givenBack(wasHeld);
      return;
    }
    void Promise.all(this.parts.map((part) => part.release())).then((held) => {
      // The release may have found that the backend no longer had a claim.
      for (const { loss } of this.parts) if (loss !== undefined) this.lose(loss);
      this.givenBack(!held.includes(false));
    });
  }
}
