/* The part of a process report that counts calls. Times are milliseconds before the report was written. */
import type { LossReason } from '../../../errors/lock-lost.error.js';

/** A report tells of the calls and pauses that happened at most this long ago. */
export const HISTORY_WINDOW_MS = 300_000;
/** Calls are counted in buckets of this duration. */
export const BUCKET_MS = 10_000;
export const BUCKET_COUNT = HISTORY_WINDOW_MS / BUCKET_MS;
/** Failed calls are a warning until none has failed for this long. */
export const FAILED_CALLS_WARNING_MS = 60_000;

/** The operation of all calls that have none. */
export const UNNAMED_OPERATION = '(unnamed)';
/** The operation of the calls whose own operations have no room in a list. */
export const OTHER_OPERATIONS = '(others)';
/** Follows the operation of a job in the name for the locks of its ticks. */
export const TICK_SUFFIX = ' (tick)';

/**
 * Each call has one outcome.
 *
 * | Outcome    | The call                                                                                  |
 * | ---------- | ----------------------------------------------------------------------------------------- |
 * | `ran`      | has held its lock to its end, even if the application has thrown an error of its own      |
 * | `busy`     | was refused or skipped as it had asked, or was canceled after a short wait                |
 * | `timedOut` | was willing to wait, and has given up                                                     |
 * | `lost`     | has lost its lock, or was removed from the queue by force                                 |
 * | `failed`   | has failed with another error of this package                                             |
 */
export const OUTCOMES = ['ran', 'busy', 'timedOut', 'lost', 'failed'] as const;
export type Outcome = (typeof OUTCOMES)[number];

/** The outcomes that no caller asks for, the worst first. */
export const FAILURE_OUTCOMES = ['lost', 'failed', 'timedOut'] as const;
export type FailureOutcome = (typeof FAILURE_OUTCOMES)[number];

/** Why a call has one of the `FAILURE_OUTCOMES`. */
export interface Failure {
  readonly outcome: FailureOutcome;
  /** Only for `lost`. It is `'forgotten'` if the backend no longer had a claim that was being renewed on time. */
  readonly reason?: LossReason | 'forgotten' | undefined;
  /** Only for `failed`. */
  readonly message?: string | undefined;
}

export interface ReportedFailure extends Failure {
  readonly agoMs: number;
}

/** The calls of one operation in one process. */
export interface OperationReport {
  readonly name: string;
  /** The number of calls in each bucket, the newest first. Zeros at the end and empty lists are left out. */
  readonly counts: Readonly<Partial<Record<Outcome, readonly number[]>>>;
  /** The latest failure of each outcome and reason. */
  readonly failures: readonly ReportedFailure[];
}

/** A streak of calls of one operation that had the same key and outcome. A minute without such a call ends it. */
export interface KeyExample {
  readonly operation: string;
  readonly outcome: Exclude<Outcome, 'ran'>;
  readonly reason?: Failure['reason'];
  readonly key: string;
  /** Is set if the calls are ticks that a job has skipped. They do not count as refusals. */
  readonly isSkip?: true;
  readonly count: number;
  readonly firstAgoMs: number;
  readonly lastAgoMs: number;
}

/** Returns an object with one value for each outcome. */
export function mapOutcomes<T>(getValue: (outcome: Outcome) => T): Record<Outcome, T> {
  const [ran, busy, timedOut] = [getValue('ran'), getValue('busy'), getValue('timedOut')];
  return { ran, busy, timedOut, lost: getValue('lost'), failed: getValue('failed') };
}

export function sum(numbers: readonly number[] = []): number {
  return numbers.reduce((total, number) => total + number, 0);
}

/** Adds up lists of buckets. The result is as long as the longest list. */
export function addBuckets(lists: readonly (readonly number[])[]): number[] {
  const length = Math.max(0, ...lists.map((list) => list.length));
  return Array.from({ length }, (_, index) => sum(lists.map((list) => list[index] ?? 0)));
}

/** Returns the buckets after `count` new ones have begun. */
export function shiftBuckets(buckets: readonly number[], count: number): number[] {
  const added = Array.from({ length: Math.min(count, BUCKET_COUNT) }, () => 0);
  const shifted = [...added, ...buckets].slice(0, BUCKET_COUNT);
  return shifted.slice(0, shifted.findLastIndex((calls) => calls > 0) + 1);
}

/** Returns the latest failure of each outcome and reason, the latest first. */
export function keepLatestFailures<T extends ReportedFailure>(failures: readonly T[]): T[] {
  const latest = new Map(
    failures.toSorted((a, b) => b.agoMs - a.agoMs).map((failure) => [`${failure.outcome} ${failure.reason}`, failure]),
  );
  return [...latest.values()].toSorted((a, b) => a.agoMs - b.agoMs);
}

/** Combines operations into one, so that their calls still count. */
export function mergeOperations(operations: readonly OperationReport[]): OperationReport {
  return {
    name: OTHER_OPERATIONS,
    counts: mapOutcomes((outcome) => addBuckets(operations.map(({ counts }) => counts[outcome] ?? []))),
    failures: keepLatestFailures(operations.flatMap(({ failures }) => failures)),
  };
}

/** Sorts the operations with the most failures first, and then those with the most calls. */
export function compareOperations(a: Pick<OperationReport, 'counts' | 'name'>, b: typeof a): number {
  const count = ({ counts }: typeof a, outcomes: readonly Outcome[]): number =>
    sum(outcomes.map((outcome) => sum(counts[outcome])));
  const compareBy = (outcomes: readonly Outcome[]): number => count(b, outcomes) - count(a, outcomes);
  return compareBy(FAILURE_OUTCOMES) || compareBy(OUTCOMES) || (a.name < b.name ? -1 : 1);
}
