import {
  addBuckets,
  BUCKET_MS,
  compareOperations,
  HISTORY_WINDOW_MS,
  keepLatestFailures,
  mapOutcomes,
  OTHER_OPERATIONS,
  OUTCOMES,
  shiftBuckets,
  sum,
} from '../reports/operation-report.js';
import type { ProcessSnapshot } from '../reports/process-report.js';
import { isInSameNamespace } from './report-queries.js';
import type { OperationSummary } from './snapshot.interface.js';

/** The calls of further operations are summed up together. */
const MAX_OPERATIONS = 50;

/**
 * Sums up the calls that the processes of this namespace have reported, the worst operation first. The table, the tiles
 * and the findings all come from this result.
 */
export function sumOperations(processes: readonly ProcessSnapshot[]): readonly OperationSummary[] {
  const summaries = mergeByName(processes.filter(isInSameNamespace).flatMap(summarizeReport));
  if (summaries.length <= MAX_OPERATIONS) return summaries;
  const others = summaries.slice(MAX_OPERATIONS - 1).map((summary) => ({ ...summary, name: OTHER_OPERATIONS }));
  return mergeByName([...summaries.slice(0, MAX_OPERATIONS - 1), ...others]);
}

/** The calls that were refused one key, in all operations. The times are relative to now. */
export interface Refusals {
  readonly count: number;
  readonly firstAgoMs: number;
  readonly lastAgoMs: number;
  /** How many of the calls were willing to wait. */
  readonly timeoutCount: number;
  /** Infinity if there was no timeout. */
  readonly lastTimeoutAgoMs: number;
}

/** Returns the refusals of the keys that the operations have as examples. */
export function sumRefusals(operations: readonly OperationSummary[]): ReadonlyMap<string, Refusals> {
  const refusals = new Map<string, Refusals>();
  for (const { count, firstAgoMs, isSkip, key, lastAgoMs, outcome } of operations.flatMap(({ examples }) => examples)) {
    if (isSkip || (outcome !== 'busy' && outcome !== 'timedOut')) continue;
    const other = refusals.get(key);
    const isTimeout = outcome === 'timedOut';
    refusals.set(key, {
      count: (other?.count ?? 0) + count,
      firstAgoMs: Math.max(other?.firstAgoMs ?? 0, firstAgoMs),
      lastAgoMs: Math.min(other?.lastAgoMs ?? Infinity, lastAgoMs),
      timeoutCount: (other?.timeoutCount ?? 0) + (isTimeout ? count : 0),
      lastTimeoutAgoMs: Math.min(other?.lastTimeoutAgoMs ?? Infinity, isTimeout ? lastAgoMs : Infinity),
    });
  }
  return refusals;
}

/** Returns the operations of one report, without the calls that have become too old since it was written. */
function summarizeReport(report: ProcessSnapshot): OperationSummary[] {
  const { ageMs, bucketAgeMs, operations } = report;
  const newBucketCount = Math.floor((ageMs + bucketAgeMs) / BUCKET_MS);
  const names = new Set(operations.map(({ name }) => name));
  return operations.flatMap(({ name, ...reported }) => {
    const counts = mapOutcomes((outcome) => shiftBuckets(reported.counts[outcome] ?? [], newBucketCount));
    const totals = mapOutcomes((outcome) => sum(counts[outcome]));
    if (OUTCOMES.every((outcome) => totals[outcome] === 0)) return [];
    const failures = reported.failures
      .map((failure) => ({ ...failure, agoMs: failure.agoMs + ageMs, report }))
      .filter(({ agoMs, outcome }) => agoMs < HISTORY_WINDOW_MS && totals[outcome] > 0);
    const examples = report.examples
      .filter(({ operation }) => name === (names.has(operation) ? operation : OTHER_OPERATIONS))
      .map((example) => ({
        ...example,
        // A streak may have begun before the five minutes, and must not show more calls than its operation.
        count: Math.min(example.count, totals[example.outcome]),
        firstAgoMs: example.firstAgoMs + ageMs,
        lastAgoMs: example.lastAgoMs + ageMs,
      }))
      .filter(({ count, lastAgoMs }) => count > 0 && lastAgoMs < HISTORY_WINDOW_MS);
    return { name, counts, totals, failures, examples };
  });
}

function mergeByName(summaries: readonly OperationSummary[]): OperationSummary[] {
  const groups = new Map<string, OperationSummary[]>();
  for (const summary of summaries) groups.set(summary.name, [...(groups.get(summary.name) ?? []), summary]);
  const merged = [...groups].map(([name, group]) => ({
    name,
    counts: mapOutcomes((outcome) => addBuckets(group.map(({ counts }) => counts[outcome]))),
    totals: mapOutcomes((outcome) => sum(group.map(({ totals }) => totals[outcome]))),
    failures: keepLatestFailures(group.flatMap(({ failures }) => failures)),
    examples: group.flatMap(({ examples }) => examples).toSorted((a, b) => a.lastAgoMs - b.lastAgoMs),
  }));
  return merged.toSorted(compareOperations);
}
