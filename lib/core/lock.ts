import type { Claim } from './claim.js';
import type { Timer } from './clock.js';
import {
  LockBackendError,
  LockConfigError,
  type LockError,
  LockLostError,
  LockUnavailableError,
  LOSSES,
  type LossReason,
} from './errors.js';
import { allowManyListeners, type Runtime, Turns } from './runtime.js';

/**
 * A lock that your code holds, or held. With `await using` it is released at the end of the block.
 *
 * No lock that expires can promise more than this: no other caller gets the key until the lease ends, by clocks that
 * drift apart by at most 1 %. The operating system may stop a process between any two statements for longer than that.
 * So check `held` before a step that must not happen twice, pass `signal` to requests that can be cancelled, and let
 * the resource refuse a `fencingToken` that is smaller than the largest it has seen.
 */
export interface Lock extends AsyncDisposable {
  /** The key. A lock of several keys shows all of them. */
  readonly key: string;
  /** The keys, sorted. */
  readonly keys: readonly string[];
  /**
   * A number that rises from one holder of the key to the next. Shared callers of one process can have the same number.
   * It fits a signed 64-bit column. A lock of several keys has one for each key, so this property throws
   * LockConfigError. Use `fencingTokens` there.
   */
  readonly fencingToken: bigint;
  /** The fencing token of each key. */
  readonly fencingTokens: ReadonlyMap<string, bigint>;
  /** Aborts when the lock is lost, with a LockLostError as its reason. A release does not abort it. */
  readonly signal: AbortSignal;
  /** Whether the lock is held now. Compares clocks when it is read, so it is right even after a blocked event loop. */
  readonly held: boolean;
  /** Does nothing while the lock is held. @throws LockLostError if it is not. */
  assertHeld(): void;
  /**
   * How much of the lease is left if no renewal succeeds, in milliseconds. 0 if the lock is not held, Infinity in
   * memory.
   */
  readonly remainingMs: number;
  /** How long the caller waited for the lock, in milliseconds. */
  readonly waitedMs: number;
  /**
   * Releases the lock. Later calls return the same result. true: it was held until now. false: it had been lost before,
   * or that is not known. Never rejects: a release that fails is reported as an event, and retried until the lease
   * ends.
   */
  release(): Promise<boolean>;
}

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
    throw this.loss ?? new LockLostError(this.key, this.isReleased ? 'released' : 'clock-suspect');
  }

  /** Returns the error for a caller whose lock is not held for certain before its body begins, so that it can retry. */
  errorBeforeUse(): LockError {
    const { loss = new LockLostError(this.key, 'clock-suspect'), waitedMs } = this;
    const { key = this.key, reason } = loss;
    // The outer code has begun, so a retry of the nested call alone would not help.
    if (this.isReentered) return loss;
    if (reason === 'forced') return new LockUnavailableError(key, { waitedMs, ahead: 0, reason });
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

/** How often a claim can be handed over within its process. */
export const MAX_HAND_OFFS = 2 ** 10 - 1;

/**
 * Returns the fencing token of the caller that holds a claim after `offset` hand-offs. It is a 64-bit number: the
 * sequence of the claim in the upper 54 bits, and below it 10 bits. They count the hand-offs of an exclusive claim within
 * its process, and tell claims apart that joined in one write.
 *
 * Tokens rise from one exclusive holder of a key to the next, because
 * - a backend gives rising sequences, below 2^53, over empty queues, restarts and failovers;
 * - a claim is handed over at most 1023 times, and each time to a caller that acquires after the one before.
 *
 * So a resource that remembers the largest token can refuse a write of an earlier holder. A token fits a signed 64-bit
 * column.
 */
export function fencingTokenOf(sequence: bigint, offset: number): bigint {
  return (sequence << 10n) | BigInt(offset);
}

interface Request {
  readonly maxHolders: number;
  readonly waitMs: number;
  readonly site: string | undefined;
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
