import { detectDataLoss, detectSlowBackend, detectUnavailableBackend } from './rules/backend.rules.js';
import { detectDeadlocks } from './rules/deadlock.rules.js';
import {
  detectFutureCursors,
  detectLongRuns,
  detectOverdueJobs,
  detectRepeatedSkips,
  detectScheduleConflicts,
  detectSharedJobs,
  detectUnsuccessfulRuns,
} from './rules/job.rules.js';
import { detectLongHolds } from './rules/key.rules.js';
import { detectFailingOperations } from './rules/operation.rules.js';
import {
  detectFailedLeaders,
  detectNamespaceMismatch,
  detectOverdueLeaders,
  detectPauses,
  detectSilentProcesses,
  detectVersionMismatch,
} from './rules/process.rules.js';
import type { Problem, Rule } from './rules/rule.interface.js';
import type { Snapshot } from './snapshot.interface.js';
import { EVENT_ALARM_MS } from './survey.constants.js';
import type { Finding, Severity } from './survey.interface.js';

/**
 * A warning needs a harm, such as calls that have failed, and a duration alone is a notice until it has lasted for
 * minutes. Within one severity, the findings are shown in this order, so a cause comes before its effects.
 * `compareFindings` has the exception.
 */
const RULES: readonly Rule[] = [
  detectUnavailableBackend,
  detectDataLoss,
  detectDeadlocks,
  detectSilentProcesses,
  detectNamespaceMismatch,
  detectRepeatedSkips,
  detectLongHolds,
  detectFailingOperations,
  detectPauses,
  detectSlowBackend,
  detectOverdueLeaders,
  detectFailedLeaders,
  detectFutureCursors,
  detectScheduleConflicts,
  detectLongRuns,
  detectUnsuccessfulRuns,
  detectSharedJobs,
  detectVersionMismatch,
  detectOverdueJobs,
];

const SEVERITIES: readonly (Severity | undefined)[] = ['critical', 'warning', 'notice', undefined];

/** Sorts the most severe first, and whatever has no severity last. */
export function compareSeverity(
  a: { readonly severity?: Severity | undefined },
  b: { readonly severity?: Severity | undefined },
): number {
  return SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity);
}

/** Within one severity, what a crash has left behind comes last, because no call is known to fail for it now. */
export function compareFindings(a: Finding, b: Finding): number {
  const isAftermath = ({ keys, kind }: Finding): boolean =>
    kind === 'crashed-run' || (kind === 'silent-process' && keys.length === 0);
  return compareSeverity(a, b) || Number(isAftermath(a)) - Number(isAftermath(b));
}

/**
 * Returns the problems of a lock service, most urgent first. A finding is omitted if earlier findings about keys
 * already cover all of its keys, unless it is about a job.
 */
export function diagnose(snapshot: Snapshot): readonly Finding[] {
  // Queues and jobs that could not be read again say nothing about the present.
  const current = snapshot.backendError === undefined ? snapshot : { ...snapshot, queues: [], jobs: [], skips: [] };
  const coveredKeys = new Set<string>();
  return RULES.flatMap((rule) => rule(current))
    .map(({ isExplainedByKeys = true, ...problem }) => ({
      isExplainedByKeys,
      finding: createFinding(problem, current.now),
    }))
    .toSorted((a, b) => compareFindings(a.finding, b.finding))
    .flatMap(({ finding, isExplainedByKeys }) => {
      const { job, keys, operation } = finding;
      const isCovered = job === undefined && keys.length > 0 && keys.every((key) => coveredKeys.has(key));
      // The keys of an operation are only examples.
      if (operation === undefined) for (const key of keys) coveredKeys.add(key);
      return isCovered && isExplainedByKeys ? [] : finding;
    });
}

function createFinding(problem: Problem, now: number): Finding {
  const { agoMs = 0, subject, since = now - agoMs, keys = [], isHanging = false, ...rest } = problem;
  // The kind of an operation's finding changes with its most frequent failure.
  const id =
    rest.operation === undefined
      ? `${rest.kind}:${subject ?? rest.job ?? JSON.stringify(keys.toSorted())}`
      : `operation:${rest.operation}`;
  const severity = agoMs < EVENT_ALARM_MS ? rest.severity : 'notice';
  return { id, ...rest, severity, since: Math.round(since), keys, isHanging };
}
