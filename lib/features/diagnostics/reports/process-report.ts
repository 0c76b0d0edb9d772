import type { ProcessInfo } from '../../../core/api/process-info.js';
import type { RecordStore, StoredRecord } from '../../../core/contract/record-store.interface.js';
import {
  HISTORY_WINDOW_MS,
  type KeyExample,
  mergeOperations,
  type OperationReport,
  OTHER_OPERATIONS,
} from './operation-report.js';

/** Each lock service stores its report in the record `report/<random ID>`. */
export const REPORT_PREFIX = 'report/';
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

/** The size limit of a report without its operations. It is small, because a report is written every three seconds. */
const MAX_REPORT_BYTES = 5_000;
/** The size limit of the operations. Both limits together are below the 16 KiB that every store accepts. */
const MAX_OPERATIONS_BYTES = 10_000;
/** Versions of the package can read each other's reports if they have the same format version. */
const FORMAT_VERSION = 2;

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
  /** The calls of the last five minutes, the worst operation first. */
  readonly operations: readonly OperationReport[];
  /** The time since the start of the newest bucket of the operations. */
  readonly bucketAgeMs: number;
  /** Some keys of the calls that have not run, the most important first. */
  readonly examples: readonly KeyExample[];
  /** How many entries are missing from each list because of a limit. Leader candidates are not counted. */
  readonly omitted: { readonly waiting: number; readonly holding: number };
  /** For how long the process had made calls without a break, up to its last one. */
  readonly activeMs: number;
  /**
   * The number of long pauses of the process in the last five minutes, and the duration of the longest. A pause counts
   * if it caused the loss of a lock, or lasted at least half of the default lease duration.
   */
  readonly pauses: { readonly count: number; readonly longestMs: number; readonly lastAgoMs?: number | undefined };
  /** For each key, the latest term of the last five minutes in which this process has failed as the leader. */
  readonly leaderFailures: readonly ReportedLeaderFailure[];
  /** The terms whose code keeps this process out of an election. A stored report omits the list if it is empty. */
  readonly overdueLeaders?: readonly OverdueLeader[] | undefined;
  /**
   * How long the backend took to store a report: the duration of the faster of the last two writes. It is undefined
   * until two writes in a row have succeeded.
   */
  readonly latencyMs?: number | undefined;
}

/** The `recordVersion` of a report that comes from its process directly, because the backend has refused it. */
export const UNSENT_VERSION = 'unsent';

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
  /** Is set if the caller has lost the lock, and has not released it. */
  readonly isLost?: true;
  /** Is set if the caller is a run of a job of `@OnOneInstance` or JobScheduler, or code that such a run has called. */
  readonly isInTick?: true;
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

/** A leader whose code has not returned, although its term ended `agoMs` before the report was written. */
export interface OverdueLeader {
  readonly key: string;
  readonly operation?: string | undefined;
  readonly agoMs: number;
}

const LIST_NAMES = ['waiting', 'holding', 'examples', 'leaderFailures', 'overdueLeaders'] as const;

/**
 * Serializes a report as JSON. Drops the list entries that do not fit into the size limit, and adds them to `omitted`.
 * Earlier entries have priority.
 */
export function serializeReport(report: ProcessReport): string {
  const lists: { [Name in (typeof LIST_NAMES)[number]]: NonNullable<ProcessReport[Name]>[number][] } = {
    waiting: [],
    holding: [],
    examples: [],
    leaderFailures: [],
    overdueLeaders: [],
  };
  const serialize = (operations: readonly OperationReport[]): string => {
    const omitted = {
      waiting: report.omitted.waiting + countOrdinaryWaiters(report.waiting) - countOrdinaryWaiters(lists.waiting),
      holding: report.omitted.holding + report.holding.length - lists.holding.length,
    };
    const overdueLeaders = report.overdueLeaders?.length ? lists.overdueLeaders : undefined;
    return JSON.stringify({ format: FORMAT_VERSION, ...report, ...lists, overdueLeaders, omitted, operations });
  };
  const maxLength = Math.max(...LIST_NAMES.map((name) => report[name]?.length ?? 0));
  let bytes = Buffer.byteLength(serialize([]));
  // Add entries from the lists in round-robin order, so that one long list cannot use up all of the space.
  for (let index = 0; index < maxLength; index += 1) {
    for (const name of LIST_NAMES) {
      const entry = report[name]?.[index];
      const entryBytes = entry === undefined ? 0 : countBytes(entry) + 1;
      if (entry === undefined || bytes + entryBytes > MAX_REPORT_BYTES) continue;
      bytes += entryBytes;
      (lists[name] as unknown[]).push(entry);
    }
  }
  return serialize(limitOperations(report.operations));
}

/** Keeps the first operations that fit into their size limit, and merges the others. */
function limitOperations(operations: readonly OperationReport[]): readonly OperationReport[] {
  if (countBytes(operations) <= MAX_OPERATIONS_BYTES) return operations;
  let bytes = countBytes([mergeOperations(operations)]);
  const kept = operations
    .filter(({ name }) => name !== OTHER_OPERATIONS)
    .filter((operation) => (bytes += countBytes(operation) + 1) <= MAX_OPERATIONS_BYTES);
  return [...kept, mergeOperations(operations.filter((operation) => !kept.includes(operation)))];
}

function countBytes(value: object): number {
  return Buffer.byteLength(JSON.stringify(value));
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
