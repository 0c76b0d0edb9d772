import type { ProcessSnapshot } from '../reports/process-report.js';
import type { CachedQueue } from './cached-queue.js';
import { escapeText, formatAsCode, formatCount, formatProcessName, formatReason } from './format.js';
import type { LockProbe } from './lock-probe.js';
import { isInSameNamespace, isLive, isLivePeer, isSameProcess } from './report-queries.js';
import type { Snapshot } from './snapshot.interface.js';
import type { Finding, Gap } from './survey.interface.js';

/** A process that has held a key for this long has had the time to write several reports. */
const UNREPORTED_AFTER_MS = 10_000;

interface ReadStatus {
  readonly isCurrent: boolean;
  readonly error: string | undefined;
}

/** How much a scanner has read. */
export interface Coverage {
  readonly listing: ReadStatus;
  readonly jobListing: ReadStatus;
  readonly keyCount: number;
  /** Undefined if nobody waits for a verdict. */
  readonly probe: Pick<LockProbe, 'failure' | 'hasEvidence'> | undefined;
  /** The result of `findUnconfirmedProcesses`. */
  readonly unconfirmedProcesses: readonly ProcessSnapshot[];
  /** The number of keys that may be in trouble, and whose queue has not been read recently. */
  readonly unreadKeyCount: number;
  readonly unreadableReportCount: number;
  /** The result of `findUnreportedHolds`. */
  readonly unreportedKeys: readonly string[];
  /** Whether the reader lacks the settings of the application, so that it may use a wrong namespace. */
  readonly isOutsideOfApplication: boolean;
}

/** Returns the keys that have been held for a long time by a process that does not report. */
export function findUnreportedHolds(queues: Iterable<CachedQueue>, processes: readonly ProcessSnapshot[]): string[] {
  const peers = processes.filter(isLivePeer);
  const keys: string[] = [];
  for (const { heldSince, holders, key, readAt } of queues) {
    const [holder] = holders;
    if (holder === undefined || holder.reservation !== undefined || readAt - heldSince < UNREPORTED_AFTER_MS) continue;
    if (!peers.some((peer) => isSameProcess(peer.process, holder.process))) keys.push(key);
  }
  return keys;
}

/** Returns the processes that only seem to be live, because their reports have an unknown age and have not changed. */
export function findUnconfirmedProcesses(current: Snapshot, history: readonly Snapshot[]): readonly ProcessSnapshot[] {
  const isUnchanged = ({ id, recordVersion }: ProcessSnapshot): boolean =>
    history.every(({ processes }) =>
      processes.some((other) => other.id === id && other.recordVersion === recordVersion),
    );
  return current.processes.filter((report) => report.isAgeUnknown && isLivePeer(report) && isUnchanged(report));
}

/** Returns what the diagnosis could not take into account. */
export function findGaps(snapshot: Snapshot, findings: readonly Finding[], coverage: Coverage): readonly Gap[] {
  const keysInTrouble = new Set(findings.flatMap(({ keys }) => keys));
  return [
    ...findMissingEvidence(snapshot, coverage),
    ...findUnreadData(snapshot, coverage),
    ...findMissingReports(coverage.unreportedKeys, keysInTrouble),
    ...findOmissions(snapshot),
    ...findOtherNamespaces(snapshot, coverage),
  ];
}

function* findMissingEvidence(snapshot: Snapshot, { probe, unconfirmedProcesses }: Coverage): Generator<Gap> {
  const { backendError, probeError, processes } = snapshot;
  if (backendError !== undefined) return;
  if (probe?.hasEvidence === false && probeError === undefined) {
    const reason =
      probe.failure === undefined
        ? 'the test lock has not been granted and released yet.'
        : `the test lock was refused: ${formatReason(probe.failure.message)}`;
    yield { kind: 'unprobed', sentence: `It is not known whether locks work, because ${reason}` };
  }
  const [report] = unconfirmedProcesses;
  if (report !== undefined) {
    const sentence = `It is not known yet whether ${formatProcessName(report.process, processes)} still reports.`;
    yield { kind: 'unwatched', sentence };
  }
}

function* findUnreadData({ unreadableJobCount }: Snapshot, coverage: Coverage): Generator<Gap> {
  const { jobListing, listing, unreadableReportCount, unreadKeyCount } = coverage;
  if (!listing.isCurrent) yield { kind: 'unread-keys', sentence: describeMissingList('keys', listing) };
  if (unreadKeyCount > 0) {
    const verb = unreadKeyCount === 1 ? 'has' : 'have';
    yield { kind: 'unread-keys', sentence: `${formatCount(unreadKeyCount, 'key')} ${verb} not been checked yet.` };
  }
  if (!jobListing.isCurrent) yield { kind: 'unread-jobs', sentence: describeMissingList('jobs', jobListing) };
  const unreadableCount = unreadableJobCount + unreadableReportCount;
  if (unreadableCount > 0) {
    const sentence =
      `${formatCount(unreadableCount, 'record')} of jobs or processes could not be read. ` +
      'Check whether another version of nestjs-locked is running.';
    yield { kind: 'unreadable', sentence };
  }
}

function describeMissingList(noun: string, { error }: ReadStatus): string {
  if (error === undefined) return `The ${noun} have not been listed yet.`;
  return `The ${noun} could not be listed: ${formatReason(error)}`;
}

function* findMissingReports(unreportedKeys: readonly string[], keysInTrouble: ReadonlySet<string>): Generator<Gap> {
  const key = unreportedKeys.find((candidate) => !keysInTrouble.has(candidate));
  if (key !== undefined) {
    const sentence =
      `The process that holds ${formatAsCode(key)} does not report, ` +
      'so its calls and pauses are not known. ' +
      'It may use `diagnostics: false`, or a `LockManager` without Nest.';
    yield { kind: 'unreported', sentence };
  }
}

function* findOmissions({ processes }: Snapshot): Generator<Gap> {
  const crowded = processes.filter(isLivePeer).find(({ omitted }) => omitted.waiting > 0);
  if (crowded !== undefined) {
    const name = formatProcessName(crowded.process, processes);
    const sentence = `${name} has more waiting callers than fit into its report, so a deadlock may go unnoticed.`;
    yield { kind: 'omitted', sentence };
  }
}

/** Returns whether the namespace has no key, job or report, and the reader cannot be sure that it is the right one. */
export function isNamespaceInDoubt(
  { jobs, processes }: Snapshot,
  { isOutsideOfApplication, keyCount }: Coverage,
): boolean {
  return isOutsideOfApplication && keyCount === 0 && jobs.length === 0 && !processes.some(isInSameNamespace);
}

function* findOtherNamespaces(snapshot: Snapshot, coverage: Coverage): Generator<Gap> {
  if (!isNamespaceInDoubt(snapshot, coverage)) return;
  const { processes } = snapshot;
  const namespaces = new Set(processes.flatMap((report) => (isLive(report) ? (report.namespace ?? []) : [])));
  if (namespaces.size === 0) return;
  const names = escapeText([...namespaces].toSorted().join(', '));
  yield { kind: 'other-namespace', sentence: `Nothing is stored here, but processes report elsewhere (${names}).` };
}
