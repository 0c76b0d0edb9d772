import type { RunOptions } from '../core/api/lock-options.interface.js';
import type { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';

/**
 * Aborts the wait for a lock. The value is one AbortSignal for all calls, or a function that returns a signal per call.
 */
export type LockSignal<Args extends readonly unknown[] = never[]> =
  AbortSignal | ((this: never, ...args: Args) => AbortSignal | undefined);

/** Options of `@Locked` and `LockInterceptor`. All durations are in milliseconds. */
export interface LockedOptions<OnBusyOption extends OnBusy = OnBusy, Signal = AbortSignal> extends Omit<
  RunOptions,
  'signal'
> {
  /**
   * What happens if the lock is still taken after `waitMs`. Whichever value you choose, the method does not run.
   * Default: `'throw'`.
   * - `'throw'`: the call fails with LockNotAcquiredError.
   * - `'skip'`: the call returns undefined.
   * - a function: the call returns the result of the function.
   *
   * With `'skip'` or a function, `waitMs` defaults to 0, so the call does not wait. If the method returns an
   * Observable, the Observable emits the result of `onBusy`. An async generator yields that result, or ends without an
   * item for `'skip'`.
   */
  readonly onBusy?: OnBusyOption | undefined;
  /**
   * Aborts the wait for the lock, so that the call fails with the signal's reason. It has no effect after the lock is
   * acquired. To use a different signal for each call, pass a function. The function receives the arguments of the
   * method, or the ExecutionContext in the case of `LockInterceptor`. Default: none.
   */
  readonly signal?: Signal | undefined;
  /** The name of the LockModule whose locks are used, if the application has several. Default: `'default'`. */
  readonly service?: string | undefined;
}

/** The argument of an `onBusy` function. It describes the call that did not acquire its lock. */
export interface LockBusyContext {
  /** The key of the lock. Several keys are joined with ` + `, for use in log and error messages. */
  readonly key: string;
  /** The keys of the lock, sorted. */
  readonly keys: readonly string[];
  /** The error that the call would throw without `onBusy`. Its `waitedMs` is the time that the call waited. */
  readonly error: LockNotAcquiredError;
}

/** What a call does if other callers hold the lock. See `LockedOptions.onBusy`. */
export type OnBusy<Result = unknown> = 'throw' | 'skip' | ((busy: LockBusyContext) => Result);
