import type { ProcessInfo } from '../../../core/api/process-info.js';
import {
  type HoldingCaller,
  type ProcessSnapshot,
  SILENT_AFTER_MS,
  type WaitingCaller,
} from '../reports/process-report.js';
import type { Snapshot } from './snapshot.interface.js';

/** A `waiting` list with fewer entries than this cannot have been truncated, because a report has room for more. */
const MIN_TRUNCATED_LIST_LENGTH = 10;

/**
 * Returns whether a process stores its locks in the same namespace as this process. Problems in other namespaces are
 * left to their own dashboards.
 */
export function isInSameNamespace({ namespace }: ProcessSnapshot): boolean {
  return namespace === undefined;
}

/** Returns whether a process was working, and has neither reported since nor said that it is idle or stops. */
export function isSilent({ ageMs, state }: ProcessSnapshot): boolean {
  return state === 'working' && ageMs >= SILENT_AFTER_MS;
}

/** Returns whether a process keeps reporting, so that its report describes the present. */
export function isLive({ ageMs, state }: ProcessSnapshot): boolean {
  return state === 'working' && ageMs < SILENT_AFTER_MS;
}

export function isLivePeer(report: ProcessSnapshot): boolean {
  return isInSameNamespace(report) && isLive(report);
}

/** Returns whether a process has reported a lock that it has lost, other than by a forced release. */
export function hasLostLocks({ operations }: ProcessSnapshot): boolean {
  return operations.some(({ failures }) =>
    failures.some(({ outcome, reason }) => outcome === 'lost' && reason !== 'forced'),
  );
}

export function isSameProcess(a: ProcessInfo, b: ProcessInfo | undefined): boolean {
  return a.host === b?.host && a.pid === b?.pid;
}

/** Returns the current reports of a process. It writes one for each of its lock services. */
export function findLiveReports(
  processInfo: ProcessInfo | undefined,
  processes: readonly ProcessSnapshot[],
): readonly ProcessSnapshot[] {
  return processes.filter((report) => isLivePeer(report) && isSameProcess(report.process, processInfo));
}

/** Returns the last reports of the silent processes. If the backend fails, no process can report, and none counts. */
export function findSilentReports({ backendError, probeError, processes }: Snapshot): readonly ProcessSnapshot[] {
  if (backendError !== undefined || probeError !== undefined) return [];
  return processes.filter((report) => isInSameNamespace(report) && isSilent(report));
}

/** Returns whether the reports of a process list all of its holds. */
export function hasReportedAllHolds(
  processInfo: ProcessInfo | undefined,
  processes: readonly ProcessSnapshot[],
): boolean {
  const reports = findLiveReports(processInfo, processes);
  return reports.length > 0 && reports.every(({ omitted }) => omitted.holding === 0);
}

/** A holder according to a report. `heldMs` assumes that the hold has lasted until now. */
export interface ReportedHolder extends HoldingCaller {
  /** For how long the caller had held the key when the report was written. */
  readonly heldMsAtReport: number;
}

/** Returns the caller that holds the key according to the report of that process, if there is one. */
export function findReportedHolder(
  key: string,
  processInfo: ProcessInfo | undefined,
  processes: readonly ProcessSnapshot[],
): ReportedHolder | undefined {
  const liveReports = findLiveReports(processInfo, processes);
  // A restarted container may have the host name and the process ID of its predecessor, whose report is still stored.
  for (const report of liveReports.length > 0 ? liveReports : processes) {
    if (!isInSameNamespace(report) || !isSameProcess(report.process, processInfo)) continue;
    const holder = report.holding.find((caller) => caller.key === key);
    if (holder !== undefined) return { ...holder, heldMs: holder.heldMs + report.ageMs, heldMsAtReport: holder.heldMs };
  }
  return undefined;
}

/**
 * Returns the caller that had waited longest for the key when its process last reported. Its wait is not extended by
 * the age of the report, because it may have given up since. A report from before the claim is about other callers.
 */
export function findReportedWaiter(
  key: string,
  processInfo: ProcessInfo | undefined,
  claimAgeMs: number | undefined,
  processes: readonly ProcessSnapshot[],
): WaitingCaller | undefined {
  return findLiveReports(processInfo, processes)
    .filter(({ ageMs }) => claimAgeMs === undefined || ageMs < claimAgeMs)
    .flatMap(({ waiting }) => waiting.filter((caller) => caller.key === key))
    .toSorted((a, b) => b.waitingMs - a.waitingMs)[0];
}

/** Returns whether all callers that wait for the key are leader candidates, for which a long wait is normal. */
export function hasOnlyLeaderCandidates(key: string, processes: readonly ProcessSnapshot[]): boolean {
  // Silent processes are included, because the claim of a dead candidate stays in the queue until its lease ends.
  const peers = processes.filter((report) => isInSameNamespace(report) && report.state === 'working');
  const callers = peers.flatMap(({ waiting }) => waiting).filter((caller) => caller.key === key);
  if (callers.length > 0) return callers.every(({ isLeaderCandidate }) => isLeaderCandidate);
  // No report lists a waiter for the key. Leader candidates come last in a `waiting` list. If a long list ends with a
  // candidate, the candidates for this key may have been cut off.
  return peers.some(({ waiting }) => waiting.length >= MIN_TRUNCATED_LIST_LENGTH && waiting.at(-1)?.isLeaderCandidate);
}

/**
 * Returns the number of callers that wait for a key. The process reports are needed for this, because the backend does
 * not know the callers that wait in the local queue of their process without a claim.
 */
export function countWaiters(key: string, { processes, queues }: Pick<Snapshot, 'processes' | 'queues'>): number {
  const reportedCount = processes
    .filter(isLivePeer)
    .reduce((sum, { waiting }) => sum + (waiting.find((caller) => caller.key === key)?.waiterCount ?? 0), 0);
  return Math.max(reportedCount, queues.find((queue) => queue.key === key)?.waiters ?? 0);
}
