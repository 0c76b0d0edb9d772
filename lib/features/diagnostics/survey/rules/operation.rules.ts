import { formatDuration } from '../../../../errors/messages.js';
import {
  BUCKET_MS,
  FAILURE_OUTCOMES,
  type FailureOutcome,
  OTHER_OPERATIONS,
  sum,
  UNNAMED_OPERATION,
} from '../../reports/operation-report.js';
import { formatAsCode, formatCount, formatProcessName, formatReason } from '../format.js';
import { FAILED_CALLS_WARNING_MS } from '../report-queries.js';
import type { OperationSummary, Snapshot } from '../snapshot.interface.js';
import { EVENT_ALARM_MS } from '../survey.constants.js';
import type { Severity } from '../survey.interface.js';
import { PAUSE_REMEDY } from './process.rules.js';
import type { Problem } from './rule.interface.js';

const MAX_EXAMPLE_KEYS = 3;
const KINDS = { lost: 'lost-locks', failed: 'failed-calls', timedOut: 'timeouts' } as const;
const VERBS = { lost: 'lost the lock', failed: 'failed', timedOut: 'timed out' } as const;
const GROUP_NAMES = new Map([
  [UNNAMED_OPERATION, 'without a name'],
  [OTHER_OPERATIONS, 'of other operations'],
]);

type Failure = OperationSummary['failures'][number];

/** Finds one problem for each operation whose calls have timed out, have failed or have lost their locks. */
export function detectFailingOperations(snapshot: Snapshot): readonly Problem[] {
  return snapshot.operations.flatMap((operation) => {
    const failure = findWorstFailure(operation);
    if (failure === undefined) return [];
    const { agoMs, outcome } = failure;
    const examples = operation.examples.filter((each) => each.outcome === outcome && each.reason === failure.reason);
    const recentExamples = examples.filter(({ lastAgoMs }) => lastAgoMs < agoMs + FAILED_CALLS_WARNING_MS);
    const keys = [...new Set(recentExamples.map(({ key }) => key))].slice(0, MAX_EXAMPLE_KEYS);
    const firstAgoMs = Math.max(agoMs, (operation.counts[outcome].length - 1) * BUCKET_MS);
    return {
      kind: KINDS[outcome],
      severity: getSeverity(failure),
      operation: operation.name,
      since: snapshot.now - firstAgoMs,
      sentence: `${describeShare(operation)} ${describeLatest(snapshot, failure, keys)}`,
      remedy: getRemedy(snapshot, failure, keys),
      keys,
      // A holder that hangs is the cause of the timeouts on its key.
      isExplainedByKeys: outcome === 'timedOut',
    };
  });
}

/** Returns the severity of the failures of an operation, or undefined if it has none. */
export function getOperationSeverity(operation: OperationSummary): Severity | undefined {
  const failure = findWorstFailure(operation);
  return failure && getSeverity(failure);
}

/** A forced release is no failure. A loss at the close is always the latest, and must not hide an earlier one. */
function findWorstFailure({ failures }: OperationSummary): Failure | undefined {
  const rank = (failure: Failure): number =>
    (getSeverity(failure) === 'notice' ? 10 : 0) +
    2 * FAILURE_OUTCOMES.indexOf(failure.outcome) +
    Number(failure.reason === 'closed');
  return failures.filter(({ reason }) => reason !== 'forced').toSorted((a, b) => rank(a) - rank(b))[0];
}

/** A lost lock is a warning for longer, because somebody has to check what its call has written. */
function getSeverity({ agoMs, outcome }: Failure): Severity {
  return agoMs < (outcome === 'lost' ? EVENT_ALARM_MS : FAILED_CALLS_WARNING_MS) ? 'warning' : 'notice';
}

function describeShare({ name, totals }: OperationSummary): string {
  const callCount = sum(Object.values(totals));
  const outcomes = FAILURE_OUTCOMES.filter((outcome) => totals[outcome] > 0);
  const failureCount = sum(outcomes.map((outcome) => totals[outcome]));
  const calls = `${formatCount(callCount, 'call')} ${GROUP_NAMES.get(name) ?? `of ${formatAsCode(name)}`}`;
  const share = `${failureCount.toLocaleString('en')} of ${calls} (${formatShare(failureCount / callCount)})`;
  const [only] = outcomes.length === 1 ? outcomes : [];
  if (only !== undefined) return `${share} ${VERBS[only]} within five minutes.`;
  const describe = (outcome: FailureOutcome): string => `${totals[outcome].toLocaleString('en')} ${VERBS[outcome]}`;
  return `${share} did not succeed within five minutes: ${outcomes.map(describe).join(', ')}.`;
}

function formatShare(share: number): string {
  return share < 0.01 ? 'less than 1 %' : `${Math.floor(100 * share + 1e-9)} %`;
}

function describeLatest({ processes }: Snapshot, failure: Failure, keys: readonly string[]): string {
  const { agoMs, message, outcome, report } = failure;
  const processName = formatProcessName(report.process, processes);
  const keysText = keys.length === 0 ? '' : `, for keys such as ${keys.map(formatAsCode).join(', ')}`;
  const reasonText = message === undefined ? '' : `: ${formatReason(message)}`;
  return `The last ${VERBS[outcome]} ${formatDuration(agoMs)} ago on ${processName}${keysText}${reasonText}.`;
}

/** No remedy lets more callers in than the application has chosen. */
function getRemedy(
  { backend, queues }: Snapshot,
  { outcome, reason, report }: Failure,
  keys: readonly string[],
): string {
  if (outcome === 'failed')
    return `Follow the message. If it is about a request, check ${backend} or the database, and the connection to it.`;
  if (outcome === 'timedOut') {
    const isReserved = (key: string): boolean => queues.some((queue) => queue.key === key && queue.isReserved);
    return keys.length > 0 && keys.every(isReserved)
      ? 'The key is reserved, so no caller gets it before the reservation is released or has expired.'
      : 'Their locked code did not run. Look for what the holders of these keys wait for, such as a slow service or ' +
          'query. If they need that time, increase `waitMs`, or let the callers retry.';
  }
  if (reason === 'closed') {
    return (
      'The process shut down before the release, so check whether the work has stopped halfway. Increase `drainMs`, ' +
      'and release locks from `acquire()` in a shutdown hook.'
    );
  }
  const cause =
    reason === 'max-hold'
      ? 'The work has outlasted `maxHoldMs`, so look for what it waits for.'
      : reason === 'forgotten'
        ? `The locks were no longer stored in ${backend}.`
        : report.pauses.count > 0
          ? `The process did not run for ${formatDuration(report.pauses.longestMs)}. ${PAUSE_REMEDY}`
          : `The leases were not renewed in time, so check the connection of that process to ${backend}.`;
  return `${cause} Two callers may have worked at the same time, so check what they wrote.`;
}
