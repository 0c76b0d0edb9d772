import type { LeaderFailure, LockObserver, Loss, Refusal } from '../../../core/api/lock-observer.interface.js';
import { isFencedError } from '../../../errors/lock-lost.error.js';
import type { Clock } from '../../../utils/clock.js';
import { MIN_ABORTED_WAIT_MS, RefusalCounter } from './refusal-counter.js';

const MAX_LOSSES = 1_000;
/** The number of keys whose last failed leader is kept. */
const MAX_LEADER_FAILURES = 10;

/** A loss with the monotonic time at which the process noticed it. */
export type RecordedLoss = Loss & { readonly at: number };
type RecordedLeaderFailure = LeaderFailure & { readonly at: number };

/**
 * The calls that have failed because of the backend or of the fence of their transaction, and the error and the
 * monotonic time of the latest.
 */
export interface FailedCalls {
  readonly count: number;
  readonly lastError: unknown;
  readonly lastAt: number;
}

/** The errors of fences that a call has reported. Of nested calls, only the innermost one counts. */
const seenFenceErrors = new WeakSet<object>();

/** Keeps the recent refusals, failures and losses of a lock manager. */
export class CallHistory implements LockObserver {
  readonly refusals = new RefusalCounter();
  private readonly recentLosses: RecordedLoss[] = [];
  private failures: FailedCalls | undefined = undefined;
  private recentLeaderFailures: readonly RecordedLeaderFailure[] = [];

  constructor(private readonly clock: Clock) {}

  /** The most recent losses, the oldest first. */
  get losses(): readonly RecordedLoss[] {
    return this.recentLosses;
  }

  /** Undefined if no call has failed so far. */
  get failedCalls(): FailedCalls | undefined {
    return this.failures;
  }

  /** The last failure of each key, the latest first. */
  get leaderFailures(): readonly RecordedLeaderFailure[] {
    return this.recentLeaderFailures;
  }

  onRefused({ abort, key, request, waitedMs }: Refusal): void {
    const isTimeout = abort ? isTimeoutError(abort.reason) || waitedMs >= MIN_ABORTED_WAIT_MS : request.waitMs > 0;
    this.refusals.record(key, request.operation, this.clock.now(), isTimeout);
  }

  onFailed(error: unknown): void {
    if (isFencedError(error)) seenFenceErrors.add(error);
    this.failures = { count: (this.failures?.count ?? 0) + 1, lastError: error, lastAt: this.clock.now() };
  }

  /** The errors of the application do not count, and a lost lock counts as a loss instead. */
  onRunRejected(error: unknown, wasLockLost: boolean): void {
    if (!isFencedError(error) || seenFenceErrors.has(error)) return;
    seenFenceErrors.add(error);
    if (!wasLockLost) this.onFailed(error);
  }

  onLost(loss: Loss): void {
    this.recentLosses.push({ ...loss, at: this.clock.now() });
    if (this.recentLosses.length > MAX_LOSSES) this.recentLosses.shift();
  }

  onLeaderFailed(failure: LeaderFailure): void {
    const others = this.recentLeaderFailures.filter(({ key }) => key !== failure.key);
    this.recentLeaderFailures = [{ ...failure, at: this.clock.now() }, ...others].slice(0, MAX_LEADER_FAILURES);
  }
}

/** Returns whether the reason of an abort is that of `AbortSignal.timeout()`. */
function isTimeoutError(reason: unknown): boolean {
  return reason instanceof DOMException && reason.name === 'TimeoutError';
}
