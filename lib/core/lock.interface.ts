import type { INTERNALS, LockInternals } from './internals.js';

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
  /** @internal */
  readonly [INTERNALS]: LockInternals;
}
