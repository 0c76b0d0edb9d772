import type { ProcessInfo } from '../../../core/api/process-info.js';
import type { KeyExample, Outcome, ReportedFailure } from '../reports/operation-report.js';
import type { ProcessSnapshot } from '../reports/process-report.js';
import type { JobsSnapshot } from './job-runs.js';
import type { HolderCount } from './survey.interface.js';

/** The queue of a key that has waiting claims, or that may be in trouble for another reason. */
export interface QueueSnapshot extends HolderCount {
  readonly key: string;
  /** The name of the first claim that holds the key. */
  readonly claim: string | undefined;
  /** The processes of the claims that hold the key, in their order. A process that is not known is undefined. */
  readonly holderProcesses: readonly (ProcessInfo | undefined)[];
  /** Whether a reservation holds the key, with no run in progress. No code runs under it, so it cannot hang. */
  readonly isReserved: boolean;
  /** For how long the first claim has held the key, as far as its queue shows. */
  readonly heldMs: number;
  /** For how long the scanner has observed the same claim as the holder. */
  readonly observedMs: number;
  /** The number of waiting claims. */
  readonly waiters: number;
  /** How long the first waiting claim has waited, possibly for several callers in turn. */
  readonly waitingMs: number;
}

/** The calls of one operation in the last five minutes, in several processes. The times are relative to now. */
export interface OperationSummary {
  readonly name: string;
  /** The number of calls in each bucket, the newest first. */
  readonly counts: Readonly<Record<Outcome, readonly number[]>>;
  readonly totals: Readonly<Record<Outcome, number>>;
  /** The latest failure of each outcome and reason, the latest first. */
  readonly failures: readonly (ReportedFailure & { readonly report: ProcessSnapshot })[];
  /** The latest first. */
  readonly examples: readonly KeyExample[];
}

/** The known state of one lock service at one point in time. */
export interface Snapshot extends JobsSnapshot {
  /** When the snapshot was taken, by the monotonic clock. Only the difference between two snapshots is meaningful. */
  readonly at: number;
  /** When the snapshot was taken, in milliseconds since 1970. */
  readonly now: number;
  readonly backend: string;
  /** The reason why the backend could not be read, or undefined if it was read successfully. */
  readonly backendError: string | undefined;
  /** For how long the reports could not be read again because of `backendError`, or 0. */
  readonly unreadMs: number;
  /** The reason why the backend has not granted and released the last test lock, if it has not. */
  readonly probeError: string | undefined;
  /** The process that took the snapshot, if it belongs to the application. It has no report while it is idle. */
  readonly self: ProcessInfo | undefined;
  /** Their ages include `unreadMs`. */
  readonly processes: readonly ProcessSnapshot[];
  /** The result of `sumOperations` for the processes. */
  readonly operations: readonly OperationSummary[];
  readonly queues: readonly QueueSnapshot[];
}
