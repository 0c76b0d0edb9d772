import { formatDuration } from '../../../../errors/messages.js';
import {
  BUCKET_MS,
  FAILED_CALLS_WARNING_MS,
  FAILURE_OUTCOMES,
  type FailureOutcome,
  OTHER_OPERATIONS,
  sum,
  TICK_SUFFIX,
  UNNAMED_OPERATION,
} from '../../reports/operation-report.js';
import { formatAsCode, formatCount, formatProcessName, formatReason } from '../format.js';
import { isSameProcess } from '../report-queries.js';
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
  const isBackendDown = (snapshot.backendError ?? snapshot.probeError) !== undefined;
  // A backend that is down or has lost its data affects all operations, and has one finding of its own.
  const isOwnProblem = ({ outcome, reason }: Failure): boolean =>
    reason !== 'forgotten' && !(isBackendDown && outcome === 'failed');
  return snapshot.operations.flatMap((operation) => {
    const failures = rankFailures(operation).filter(
      (each) => isOwnProblem(each) && !repeatsInterruptedJob(snapshot, operation.name, each),
    );
    const [failure] = failures;
    if (failure === undefined) return [];
    const { agoMs, outcome } = failure;
    const severity = getSeverity(failure);
    const examples = operation.examples.filter((each) => each.outcome === outcome && each.reason === failure.reason);
    const recentExamples = examples.filter(({ lastAgoMs }) => lastAgoMs < agoMs + FAILED_CALLS_WARNING_MS);
    const keys = [...new Set(recentExamples.map(({ key }) => key))].slice(0, MAX_EXAMPLE_KEYS);
    const current = failures.filter((each) => getSeverity(each) === severity);
    const remedies = FAILURE_OUTCOMES.flatMap((each) => current.find((other) => other.outcome === each) ?? []).map(
      (each) => getRemedy(snapshot, each, keys),
    );
    // The oldest bucket has ended at least this long ago.
    const bucketAgoMs = (operation.counts[outcome].length - 2) * BUCKET_MS;
    return {
      kind: KINDS[outcome],
      severity,
      operation: operation.name,
      since: snapshot.now - Math.max(agoMs, bucketAgoMs, ...examples.map(({ firstAgoMs }) => firstAgoMs)),
      title: `${describeCalls(operation, operation.totals[outcome])} ${VERBS[outcome]}`,
      sentence: `${describeShare(operation)}${describeKeys(keys)} ${describeLatest(snapshot, failure)}`,
      remedy: remedies.join(' '),
      keys,
      // A holder that hangs is the cause of the timeouts on its key.
      isExplainedByKeys: current.every((each) => each.outcome === 'timedOut'),
    };
  });
}

/**
 * Returns whether a failure is that of a job that a shutdown has interrupted, and that another finding reports. Such a
 * job loses the lock of its tick and that of its method, and its run counts as crashed half a minute later.
 */
function repeatsInterruptedJob({ jobs }: Snapshot, name: string, { reason, report }: Failure): boolean {
  const wasInterrupted = (operation: string): boolean =>
    report.operations.some(
      (each) => each.name === operation && each.failures.some((failure) => failure.reason === 'closed'),
    );
  const method = name.endsWith(TICK_SUFFIX) ? name.slice(0, -TICK_SUFFIX.length) : name;
  if (reason !== 'closed' || !wasInterrupted(method + TICK_SUFFIX)) return false;
  if (name !== method && wasInterrupted(method)) return true;
  // A report does not name the key of a job, so the run is recognized by its process.
  return jobs.some(({ runs }) =>
    runs.some((run) => run.outcome === 'crashed' && isSameProcess(report.process, run.process)),
  );
}

/** Returns the severity of the failures of an operation, or undefined if it has none. */
export function getOperationSeverity(operation: OperationSummary): Severity | undefined {
  const [failure] = rankFailures(operation);
  return failure && getSeverity(failure);
}

/**
 * Sorts the warnings first, and then the frequent outcomes. A loss at the close is always the latest, and must not hide
 * an earlier one. A forced release is no failure.
 */
function rankFailures({ failures, totals }: OperationSummary): Failure[] {
  const isNotice = (failure: Failure): number => Number(getSeverity(failure) === 'notice');
  const isAtClose = ({ reason }: Failure): number => Number(reason === 'closed');
  return failures
    .filter(({ reason }) => reason !== 'forced')
    .toSorted(
      (a, b) => isNotice(a) - isNotice(b) || totals[b.outcome] - totals[a.outcome] || isAtClose(a) - isAtClose(b),
    );
}

/** A lost lock is a warning for longer, because somebody has to check what its call has written. */
function getSeverity({ agoMs, outcome }: Failure): Severity {
  return agoMs < (outcome === 'lost' ? EVENT_ALARM_MS : FAILED_CALLS_WARNING_MS) ? 'warning' : 'notice';
}

/** Returns a text such as "3 of 80 calls of `Orders.pay`". */
function describeCalls({ name, totals }: OperationSummary, count: number): string {
  const calls = formatCount(sum(Object.values(totals)), 'call');
  return `${count.toLocaleString('en')} of ${calls} ${GROUP_NAMES.get(name) ?? `of ${formatAsCode(name)}`}`;
}

function describeShare(operation: OperationSummary): string {
  const { totals } = operation;
  const callCount = sum(Object.values(totals));
  const outcomes = FAILURE_OUTCOMES.filter((outcome) => totals[outcome] > 0);
  const failureCount = sum(outcomes.map((outcome) => totals[outcome]));
  const share = `${describeCalls(operation, failureCount)} (${formatShare(failureCount / callCount)})`;
  const [only] = outcomes.length === 1 ? outcomes : [];
  if (only !== undefined) return `${share} ${VERBS[only]} in the last five minutes.`;
  const describe = (outcome: FailureOutcome): string => `${totals[outcome].toLocaleString('en')} ${VERBS[outcome]}`;
  return `${share} did not succeed in the last five minutes: ${outcomes.map(describe).join(', ')}.`;
}

function formatShare(share: number): string {
  return share < 0.01 ? 'less than 1 %' : `${Math.min(Math.round(100 * share), share < 1 ? 99 : 100)} %`;
}

function describeKeys(keys: readonly string[]): string {
  return keys.length === 0 ? '' : ` Example key${keys.length === 1 ? '' : 's'}: ${keys.map(formatAsCode).join(', ')}.`;
}

function describeLatest({ processes }: Snapshot, { agoMs, message, outcome, report }: Failure): string {
  const processName = formatProcessName(report.process, processes);
  const reasonText = message === undefined ? '.' : `: ${formatReason(message)}`;
  return `The last one ${VERBS[outcome]} ${formatDuration(agoMs)} ago on ${processName}${reasonText}`;
}

/** No remedy lets more callers in than the application has chosen. */
function getRemedy(
  { backend, queues }: Snapshot,
  { outcome, reason, report }: Failure,
  keys: readonly string[],
): string {
  if (outcome === 'failed')
    return 'The message names the cause. If a server has failed a request, check that server and the connection to it.';
  if (outcome === 'timedOut') {
    const isReserved = (key: string): boolean => queues.some((queue) => queue.key === key && queue.isReserved);
    return keys.length > 0 && keys.every(isReserved)
      ? 'The key is reserved, so no caller gets it before the reservation is released or has expired.'
      : 'Their locked code did not run. Look for what the holders of these keys wait for, such as a slow service or ' +
          'query. If they need that time, increase `waitMs`. If nobody holds the keys, check the backend.';
  }
  if (reason === 'closed') {
    return (
      'The process shut down before the release, so check whether the work has stopped halfway. For a method, ' +
      'increase `drainMs`. A leader must stop when `lock.signal` aborts. For a lock from `acquire()` or ' +
      '`tryAcquire()`, use `run()` instead, or release it in a shutdown hook.'
    );
  }
  const cause =
    reason === 'max-hold'
      ? 'The work has outlasted `maxHoldMs`, so look for what it waits for.'
      : report.pauses.count > 0
        ? `The process did not run for ${formatDuration(report.pauses.longestMs)}. ${PAUSE_REMEDY}`
        : `The leases were not renewed in time, so check the connection of that process to ${backend}.`;
  return `${cause} Two callers may have worked at the same time, so check what they wrote.`;
}
