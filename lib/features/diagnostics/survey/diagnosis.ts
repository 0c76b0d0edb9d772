import {
  detectDataLoss,
  detectFailedCalls,
  detectSlowBackend,
  detectUnavailableBackend,
} from './rules/backend.rules.js';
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
import { detectBlockedKeys } from './rules/key.rules.js';
import {
  detectFailedLeaders,
  detectLostLocks,
  detectNamespaceMismatch,
  detectPauses,
  detectSilentProcesses,
  detectVersionMismatch,
} from './rules/process.rules.js';
import type { Problem, Rule } from './rules/rule.interface.js';
import type { Snapshot } from './snapshot.interface.js';
import type { Finding, Severity } from './survey.interface.js';

/**
 * A warning needs a harm, such as calls that have failed, and a duration alone is a notice until it has lasted for
 * minutes. Within one severity, the findings are shown in this order, so a cause comes before its effects.
 */
const RULES: readonly Rule[] = [
  detectUnavailableBackend,
  detectDataLoss,
  detectDeadlocks,
  detectSilentProcesses,
  detectNamespaceMismatch,
  detectFailedCalls,
  detectLostLocks,
  detectRepeatedSkips,
  detectBlockedKeys,
  detectPauses,
  detectSlowBackend,
  detectFailedLeaders,
  detectFutureCursors,
  detectScheduleConflicts,
  detectLongRuns,
  detectUnsuccessfulRuns,
  detectSharedJobs,
  detectVersionMismatch,
  detectOverdueJobs,
];

/** An event, such as a lost lock or the last report of a silent process, is only a notice after this time. */
const EVENT_ALARM_MS = 240_000;

const SEVERITIES: readonly (Severity | undefined)[] = ['critical', 'warning', 'notice', undefined];

/** Sorts the most severe first, and whatever has no severity last. */
export function compareSeverity(
  a: { readonly severity?: Severity | undefined },
  b: { readonly severity?: Severity | undefined },
): number {
  return SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity);
}

/**
 * Returns the problems of a lock service, most urgent first. A finding about keys is omitted if earlier findings
 * already cover all of them, unless it is about a job.
 */
export function diagnose(current: Snapshot): readonly Finding[] {
  const coveredKeys = new Set<string>();
  return RULES.flatMap((rule) => rule(current))
    .map((problem) => createFinding(problem, current.now))
    .toSorted(compareSeverity)
    .filter(({ job, keys }) => {
      const isNew = job !== undefined || keys.length === 0 || keys.some((key) => !coveredKeys.has(key));
      for (const key of keys) coveredKeys.add(key);
      return isNew;
    });
}

function createFinding(problem: Problem, now: number): Finding {
  const { agoMs = 0, subject, since = now - agoMs, keys = [], isHanging = false, ...rest } = problem;
  const id = `${rest.kind}:${subject ?? rest.job ?? JSON.stringify(keys.toSorted())}`;
  const severity = agoMs < EVENT_ALARM_MS ? rest.severity : 'notice';
  return { id, ...rest, severity, since: Math.round(since), keys, isHanging };
}
