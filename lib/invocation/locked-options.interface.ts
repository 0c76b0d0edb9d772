import type { RunOptions } from '../core/lock-options.interface.js';
import type { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';

/** Ends the waiting for a lock: one AbortSignal for all calls, or a function that returns the signal of each call. */
export type LockSignal<Args extends readonly unknown[] = never[]> =
  AbortSignal | ((this: never, ...args: Args) => AbortSignal | undefined);

/** Options of `@Locked` and `LockInterceptor`. All durations are in milliseconds. */
export interface LockedOptions<Chosen extends OnBusy = OnBusy, Signal = AbortSignal> extends Omit<
  RunOptions,
  'signal'
> {
  /**
   * Reaction if other callers hold the lock for `waitMs`. In any case the method does not run. Default: `'throw'`.
   * - `'throw'`: the call fails with LockNotAcquiredError.
   * - `'skip'`: the call returns undefined.
   * - a function: the call returns the result of the function.
   *
   * With `'skip'` or a function, `waitMs` is 0 unless you set it, so the call does not wait. An Observable emits the
   * result. An async generator yields it, and with `'skip'` ends without an item.
   */
  readonly onBusy?: Chosen | undefined;
  /**
   * Ends the waiting for the lock: the call fails with the signal's reason. Has no effect after the lock is acquired. A
   * function returns the signal of each call. It gets the arguments of the method, and for `LockInterceptor` the
   * ExecutionContext. Default: none.
   */
  readonly signal?: Signal | undefined;
  /** Name of the LockModule whose locks are used, if there are several. Default: `'default'`. */
  readonly service?: string | undefined;
}

/** Describes a call that did not get its lock. The function in the option `onBusy` gets it. */
export interface LockBusyContext {
  /** The key of the lock. Several keys are joined with ` + `, for messages. */
  readonly key: string;
  /** The keys of the lock, sorted. */
  readonly keys: readonly string[];
  /** The error that the call would throw without `onBusy`. It has the time that the call waited, in `waitedMs`. */
  readonly error: LockNotAcquiredError;
}

/** The reaction of a call if other callers hold the lock. See `LockedOptions.onBusy`. */
export type OnBusy<Result = unknown> = 'throw' | 'skip' | ((busy: LockBusyContext) => Result);
