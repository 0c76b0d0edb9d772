import { LockBackendError } from '../errors/lock-backend.error.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { LockLostError, LOSSES, type LossReason } from '../errors/lock-lost.error.js';
import { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import type { LockError } from '../errors/lock.error.js';
import type { Lock } from './lock.interface.js';
import type { Runtime } from './runtime.js';
import { allowManyListeners } from './utils/abort.js';
import { Turns } from './utils/semaphore.js';
import type { Timer } from './utils/timer-heap.js';

/**
 * What all locks have in common: each is held until it is lost or released, and then tells its listeners once. The core
 * knows more of a lock than its caller.
 */
export abstract class OwnedLock implements Lock {
  abstract readonly keys: readonly string[];
  abstract readonly fencingTokens: ReadonlyMap<string, bigint>;
  abstract readonly waitedMs: number;
  /** Whether its caller held it already, and entered it again. */
  readonly isReentered: boolean = false;
  loss: LockLostError | undefined = undefined;
  /** Whether its caller has released it, lost before or not. */
  isReleased = false;

  private releasing: Promise<boolean> | undefined = undefined;
  /** Tells the caller whether the lock was held until its release. */
  givenBack: (wasHeld: boolean) => void = () => undefined;
  /** Calls that keep the key locked after the release. */
  private extensions = 0;
  /** Nested calls for one key take turns. Two of them would otherwise run in parallel under one lock. */
  private turns: Map<string, Turns> | undefined = undefined;
  private abort: AbortController | undefined = undefined;
  private endListeners: Set<(loss: LockLostError | undefined) => void> | undefined = undefined;
  private maxHoldEnd: Timer | undefined = undefined;

  constructor(protected readonly runtime: Runtime) {}

  /** Returns how many holders may share the key with this one, itself included. */
  abstract maxHoldersOf(key: string): number;
  /** Takes the lock from its caller, as a loss. If it was lost before, its body no longer delays other callers. */
  abstract take(reason: LossReason): void;
  /** Keeps the key locked for `minHoldMs` from now on, even if it is released sooner. */
  abstract keep(minHoldMs: number): void;
  /** Whether it is held for certain: its lease runs, and no renewal is under way or has failed. */
  abstract get isCertain(): boolean;
  /** Resolves when the backend has answered, if the clocks leave it in doubt whether the lock is held. */
  abstract confirmed(): Promise<void>;
  /** Returns how much of the lease is left, in milliseconds. 0 in doubt. */
  protected abstract leaseLeftMs(): number;
  /** Gives the lock back, after a loss, too, and calls `givenBack`. */
  protected abstract giveBack(): void;

  get key(): string {
    return this.keys.length === 1 ? this.keys[0]! : this.keys.join(' + ');
  }

  get fencingToken(): bigint {
    if (this.keys.length > 1) {
      throw new LockConfigError(
        'a lock of several keys has a fencing token for each. Use fencingTokens.get(key).',
        this.key,
      );
    }
    return this.fencingTokens.get(this.keys[0]!)!;
  }

  get held(): boolean {
    return this.remainingMs > 0;
  }

  get remainingMs(): number {
    return this.isReleased ? 0 : this.leftMs;
  }

  /** Like `remainingMs`, released or not. */
  get leftMs(): number {
    // After a pause, `maxHoldMs` may be over before its timer could tell.
    if (this.maxHoldEnd !== undefined) this.runtime.timers.catchUp();
    return this.loss === undefined ? this.leaseLeftMs() : 0;
  }

  get signal(): AbortSignal {
    // A pause may have ended the lock before a timer could tell.
    this.runtime.timers.catchUp();
    const { loss } = this;
    if (loss !== undefined && this.abort?.signal.aborted !== true) return AbortSignal.abort(loss);
    if (this.abort === undefined) {
      this.abort = new AbortController();
      allowManyListeners(this.abort.signal);
    }
    return this.abort.signal;
  }

  /** Whether the lock is lost, or released and no longer extended. */
  get isOver(): boolean {
    return this.loss !== undefined || (this.isReleased && this.extensions === 0);
  }

  assertHeld(): void {
    if (this.held) return;
    throw this.loss ?? new LockLostError(this.key, this.isReleased ? 'released' : 'clock-jump');
  }

  /** Returns the error for a caller whose lock is not held for certain before its body begins, so that it can retry. */
  errorBeforeUse(): LockError {
    const { loss = new LockLostError(this.key, 'clock-jump'), waitedMs } = this;
    const { key = this.key, reason } = loss;
    // The outer code has begun, so a retry of the nested call alone would not help.
    if (this.isReentered) return loss;
    if (reason === 'forced') return new LockNotAcquiredError(key, { waitedMs, ahead: 0, reason });
    return new LockBackendError(key, `it was lost before your code began, because ${LOSSES[reason]}`, loss);
  }

  limit(maxHoldMs: number): void {
    const { clock, timers } = this.runtime;
    this.maxHoldEnd = timers.set(clock.now() + maxHoldMs, false, () => this.take('max-hold'));
  }

  /**
   * Calls `listener` once when the lock is lost, with the loss, or released. At once if that has happened. Returns how
   * to stop it.
   */
  onEnd(listener: (loss: LockLostError | undefined) => void): () => void {
    if (this.isOver) {
      listener(this.loss);
      return () => undefined;
    }
    this.endListeners ??= new Set();
    this.endListeners.add(listener);
    return () => this.endListeners?.delete(listener);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release();
  }

  /**
   * Records the loss. Also called after a release that found the claim gone: then the lock was lost while it was held.
   * The signal aborts after the present step, because its listeners may acquire and release other locks.
   */
  lose(loss: LockLostError): void {
    if (this.loss !== undefined) return;
    this.loss = loss;
    const { abort } = this;
    if (abort !== undefined) queueMicrotask(() => abort.abort(loss));
    this.tellEnd();
  }

  turnsOf(key: string): Turns {
    this.turns ??= new Map();
    let turns = this.turns.get(key);
    if (turns === undefined) this.turns.set(key, (turns = new Turns(1)));
    return turns;
  }

  /** Keeps the key locked after the release, until the returned function is called, once. */
  extend(): () => void {
    this.extensions += 1;
    return () => {
      this.extensions -= 1;
      if (this.extensions === 0 && this.isReleased) this.end();
    };
  }

  release(): Promise<boolean> {
    if (this.releasing === undefined) {
      this.releasing = new Promise((resolve) => (this.givenBack = resolve));
      this.runtime.timers.catchUp();
      this.isReleased = true;
      if (this.extensions === 0) this.end();
      else this.givenBack(this.leftMs > 0);
    }
    return this.releasing;
  }

  private end(): void {
    if (this.endListeners !== undefined) this.tellEnd();
    if (this.maxHoldEnd !== undefined) this.runtime.timers.cancel(this.maxHoldEnd);
    this.giveBack();
  }

  private tellEnd(): void {
    const { endListeners } = this;
    this.endListeners = undefined;
    endListeners?.forEach((listener) => listener(this.loss));
  }
}
