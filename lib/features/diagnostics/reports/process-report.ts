import type { Loss } from '../../../core/api/lock-observer.interface.js';
import type { ProcessInfo } from '../../../core/api/process-info.js';
import type { RecordStore, StoredRecord } from '../../../core/contract/record-store.interface.js';

/** Each lock service stores its report in the record `report/<random ID>`. */
export const REPORT_PREFIX = 'report/';
/** A report includes the refusals, losses and pauses that happened at most this long ago. */
export const HISTORY_WINDOW_MS = 300_000;
/**
 * For how long after its last write a report counts, although its record may last longer. The report of a working
 * process lasts longest, because it is the only trace of that process if it goes silent.
 */
export const REPORT_LIFETIME_MS: Readonly<Record<ProcessState, number>> = {
  working: 600_000,
  idle: HISTORY_WINDOW_MS,
  stopped: HISTORY_WINDOW_MS,
};
/** A working process counts as silent if its report is this old. Two of its reports are missing by then. */
export const SILENT_AFTER_MS = 7_000;
/** The duration of one bucket of `ProcessReport.activity`. */
export const BUCKET_MS = 10_000;
/** The maximum number of buckets of each figure. */
export const BUCKET_COUNT = HISTORY_WINDOW_MS / BUCKET_MS;

/** The size limit of a report. It is small, because each process writes its report every three seconds. */
const MAX_REPORT_BYTES = 5_000;
/** Versions of the package can read each other's reports if they have the same format version. */
const FORMAT_VERSION = 1;

/**
 * A working process writes its next report within three seconds. The other states mark a last report, after which
 * silence is expected. A process that has nothing to tell deletes its report instead.
 */
export type ProcessState = 'working' | 'idle' | 'stopped';

/**
 * Diagnostic data about one process. It adds what the queues in the backend do not show. The process stores the report
 * in the backend for other processes to read. All times are in milliseconds, and points in time are relative to when
 * the report was written, so the readers do not need synchronized clocks.
 */
export interface ProcessReport {
  readonly version: string;
  /** The description of the process, which is also stored with its claims. */
  readonly process: ProcessInfo;
  readonly state: ProcessState;
  /** When the report was written, by the clock of its process. It is used only if the store cannot tell the age. */
  readonly writtenAt: number;
  /**
   * The callers that have waited for at least a second. Callers that hold other keys come first, and leader candidates
   * come last.
   */
  readonly waiting: readonly WaitingCaller[];
  /**
   * The callers that hold a key. Keys with waiters or refusals in this process come first, followed by the keys of
   * leaders, and by the keys that have been in use the longest.
   */
  readonly holding: readonly HoldingCaller[];
  /**
   * The latest streak of each key that was refused in the last five minutes. Streaks with a recent timeout come first,
   * and then the longest that have not ended. Otherwise, the order is by the last refusal, the latest first.
   */
  readonly refusals: readonly ReportedRefusal[];
  /** How many entries are missing from each list because of a limit. Leader candidates are not counted. */
  readonly omitted: { readonly waiting: number; readonly holding: number; readonly refusals: number };
  readonly activity: Activity;
  /** For how long the process had made calls without a break, up to its last one. */
  readonly activeMs: number;
  /** The locks that the process has lost in the last five minutes, the latest first. */
  readonly losses: readonly ReportedLoss[];
  /** How many locks were lost in the last five minutes, apart from forced releases. */
  readonly lossCount: number;
  /**
   * The number of long pauses of the process in the last five minutes, and the duration of the longest. A pause counts
   * if it caused the loss of a lock, or lasted at least half of the default lease duration.
   */
  readonly pauses: { readonly count: number; readonly longestMs: number; readonly lastAgoMs?: number | undefined };
  /** The latest call of the last five minutes that the backend or a fence has failed. `activity` counts those calls. */
  readonly lastFailure?: { readonly message: string; readonly agoMs: number } | undefined;
  /** For each key, the latest term of the last five minutes in which this process has failed as the leader. */
  readonly leaderFailures: readonly ReportedLeaderFailure[];
  /**
   * How long the backend took to store a report: the duration of the faster of the last two writes. It is undefined
   * until two writes in a row have succeeded.
   */
  readonly latencyMs?: number | undefined;
}

/** The latest report of one process. */
export interface ProcessSnapshot extends ProcessReport {
  /** The ID of the report, which stays the same while the process keeps reporting. */
  readonly id: string;
  /** The version of the report's record, which changes with each write. */
  readonly recordVersion: string;
  /**
   * The age of the report in milliseconds. The durations in the report are relative to the time when it was written.
   */
  readonly ageMs: number;
  /** Whether the report may be much older than `ageMs`, because the store cannot tell its age. */
  readonly isAgeUnknown: boolean;
  /** The namespace in which the reporting process stores its locks, or undefined if the reader uses the same one. */
  readonly namespace: string | undefined;
}

/** A caller that has been waiting for a key for `waitingMs` milliseconds. */
export interface WaitingCaller {
  readonly key: string;
  readonly operation?: string | undefined;
  readonly waitingMs: number;
  /** How many callers of the process wait for the key, including this caller. */
  readonly waiterCount: number;
  /** The other keys that the caller holds while it waits. */
  readonly heldKeys: readonly string[];
  /** Whether the caller is a leader candidate, which expects to wait for a long time. */
  readonly isLeaderCandidate: boolean;
}

/** A caller that has been holding a key for `heldMs` milliseconds. */
export interface HoldingCaller {
  readonly key: string;
  readonly operation?: string | undefined;
  readonly heldMs: number;
  /**
   * Whether the lock is released automatically when a method or callback ends. If false, the caller must call
   * `release`.
   */
  readonly hasBody: boolean;
  readonly isLeader: boolean;
}

/**
 * A streak of calls that did not get a key because it was taken, including calls that were aborted while they waited. A
 * minute without a refusal ends the streak. Skipped runs of jobs and refused calls of `reserve` are not counted.
 */
export interface ReportedRefusal {
  readonly key: string;
  /** The operation of a recently refused call. */
  readonly operation?: string | undefined;
  readonly count: number;
  readonly firstAgoMs: number;
  readonly lastAgoMs: number;
  /** The calls among them that were willing to wait, if there are any. */
  readonly timeouts?: { readonly count: number; readonly lastAgoMs: number };
}

/**
 * `held` and `waiting` are the last sample in a bucket. The others count the events in a bucket: calls that were
 * `refused` because the key was taken, calls that `failed` because of the backend or a fence, and `lost` locks.
 */
export type FigureName = 'held' | 'waiting' | 'refused' | 'failed' | 'lost';

/** The figures of a process in up to `BUCKET_COUNT` consecutive buckets, the oldest first. */
export interface Activity extends Readonly<Record<FigureName, readonly number[]>> {
  /** The time since the start of the last bucket. */
  readonly newestAgoMs: number;
}

/** A lock that was lost `agoMs` milliseconds before the report was written. */
export interface ReportedLoss extends Loss {
  readonly agoMs: number;
}

/** A term as the leader that has ended with an error after `ledMs`, `agoMs` before the report was written. */
export interface ReportedLeaderFailure {
  readonly key: string;
  readonly operation?: string | undefined;
  /** The result of `describeError`. */
  readonly error: string;
  readonly ledMs: number;
  readonly agoMs: number;
}

const LIST_NAMES = ['waiting', 'holding', 'refusals', 'losses', 'leaderFailures'] as const;
type Lists = Pick<ProcessReport, (typeof LIST_NAMES)[number]>;

/**
 * Serializes a report as JSON. Drops the list entries that do not fit into the size limit, and adds them to `omitted`.
 * Earlier entries have priority.
 */
export function serializeReport(report: ProcessReport): string {
  const lists: { [Name in keyof Lists]: Lists[Name][number][] } = {
    waiting: [],
    holding: [],
    refusals: [],
    losses: [],
    leaderFailures: [],
  };
  const serialize = (): string => {
    const omitted = {
      waiting: report.omitted.waiting + countOrdinaryWaiters(report.waiting) - countOrdinaryWaiters(lists.waiting),
      holding: report.omitted.holding + report.holding.length - lists.holding.length,
      refusals: report.omitted.refusals + report.refusals.length - lists.refusals.length,
    };
    return JSON.stringify({ format: FORMAT_VERSION, ...report, ...lists, omitted });
  };
  const maxLength = Math.max(...LIST_NAMES.map((name) => report[name].length));
  let bytes = Buffer.byteLength(serialize());
  // Add entries from the lists in round-robin order, so that one long list cannot use up all of the space.
  for (let index = 0; index < maxLength; index += 1) {
    for (const name of LIST_NAMES) {
      const entry = report[name][index];
      const entryBytes = entry === undefined ? 0 : Buffer.byteLength(JSON.stringify(entry)) + 1;
      if (entry === undefined || bytes + entryBytes > MAX_REPORT_BYTES) continue;
      bytes += entryBytes;
      (lists[name] as unknown[]).push(entry);
    }
  }
  return serialize();
}

/** Counts the entries that are not leader candidates. */
export function countOrdinaryWaiters(waiting: readonly WaitingCaller[]): number {
  return waiting.filter(({ isLeaderCandidate }) => !isLeaderCandidate).length;
}

interface ReadOptions {
  readonly includeOtherNamespaces?: boolean;
  /** Called for each record, because a listing may take several requests. */
  readonly onProgress?: () => void;
  /** Called for each current report that has an unknown format. */
  readonly onUnreadable?: () => void;
}

/** Reads the current reports of all processes, in any order. Leaves out the reports that have an unknown format. */
export async function readReports(
  records: RecordStore,
  { onProgress, onUnreadable, ...options }: ReadOptions = {},
): Promise<ProcessSnapshot[]> {
  const reports: ProcessSnapshot[] = [];
  for await (const record of records.list(REPORT_PREFIX, options)) {
    onProgress?.();
    const { name, namespace, version: recordVersion, isAgeUnknown = false } = record;
    const report = parseReport(record.value);
    if (report === undefined) {
      onUnreadable?.();
      continue;
    }
    const ageMs = estimateAgeMs(record, report);
    if (ageMs >= REPORT_LIFETIME_MS[report.state]) continue;
    reports.push({ ...report, id: name.slice(REPORT_PREFIX.length), recordVersion, ageMs, isAgeUnknown, namespace });
  }
  return reports;
}

/**
 * If the store cannot tell the age, the clocks say for how long a process has not written. They never decide whether
 * it is silent, because they may differ.
 */
function estimateAgeMs({ ageMs, isAgeUnknown }: StoredRecord, { state, writtenAt }: ProcessReport): number {
  const hasStoppedWriting = state !== 'working' || ageMs >= SILENT_AFTER_MS;
  return isAgeUnknown && hasStoppedWriting ? Math.max(ageMs, Date.now() - writtenAt) : ageMs;
}

/**
 * Parses a stored report. Returns undefined if it is not valid JSON or its format version differs from
 * `FORMAT_VERSION`.
 */
export function parseReport(text: string): ProcessReport | undefined {
  try {
    const report = JSON.parse(text) as ProcessReport & { readonly format: unknown };
    return report.format === FORMAT_VERSION ? report : undefined;
  } catch {
    return undefined;
  }
}
