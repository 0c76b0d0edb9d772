/*
 * The results of a survey, which the dashboard and the command line print. Everything here can be serialized as JSON.
 * Points in time are milliseconds since 1970, and durations are milliseconds.
 */
import type { TickOutcome } from '../../../core/api/lock-event.interface.js';
import type { Outcome } from '../reports/operation-report.js';
import type { ProcessReport, ProcessState } from '../reports/process-report.js';

/** How urgent a finding is. A notice is about a problem that is over, or that needs no action now. */
export type Severity = 'critical' | 'warning' | 'notice';

/** A problem that is shown to an operator. */
export interface Finding {
  /** The kind and the subject of the problem. It stays the same for as long as the problem lasts. */
  readonly id: string;
  /** The type of the problem, such as `'deadlock'` or `'long-hold'`. */
  readonly kind: string;
  readonly severity: Severity;
  /** When the problem began, or else when it was first seen. */
  readonly since: number;
  /** The problem in a few words, which the page shows in one line. Backticks are used as in `sentence`. */
  readonly title: string;
  /** The description of the problem. Keys, methods and jobs are in backticks, and no other backticks occur. */
  readonly sentence: string;
  /** What the operator can do about the problem. Backticks are used as in `sentence`. */
  readonly remedy: string;
  /** The affected keys, or a few examples of them. Empty if the problem is not about specific keys. */
  readonly keys: readonly string[];
  /** Whether a holder of the keys appears to hang, so that force-releasing one of the keys may help. */
  readonly isHanging: boolean;
  /**
   * The affected job. A finding about a job is not logged, because a replica that runs the job has already logged the
   * problem.
   */
  readonly job?: string;
  /** The operation whose calls fail, such as `'Orders.pay'`. */
  readonly operation?: string;
}

/** Something that the survey could not look at, so that a problem may have gone unnoticed. */
export interface Gap {
  readonly kind:
    | 'unread-keys'
    | 'too-many-keys'
    | 'unprobed'
    | 'unread-jobs'
    | 'unreadable'
    | 'unreported'
    | 'unwatched'
    | 'omitted'
    | 'other-namespace';
  /** Backticks are used as in a finding. */
  readonly sentence: string;
}

/**
 * The overall result. The state is `'ok'` only if a test lock was just taken and released, there is no gap, and no
 * finding other than notices.
 */
export interface Verdict {
  readonly state: 'critical' | 'warning' | 'incomplete' | 'ok';
  readonly headline: string;
  /** The most urgent first. */
  readonly findings: readonly (Finding & { readonly service: string })[];
  readonly gaps: readonly Gap[];
}

/** Data that may be outdated. */
export interface Perishable {
  /** Is set if the data could not be read again. It is then the age of the data, and nothing can be released. */
  readonly staleMs?: number | undefined;
}

/** The calls of one operation in the last five minutes, in all processes of the namespace. */
export interface OperationRow extends Perishable {
  readonly service: string;
  readonly operation: string;
  /** Explains an operation that is no method of the application. */
  readonly description?: string | undefined;
  readonly severity?: Severity | undefined;
  readonly totals: Readonly<Record<Outcome, number>>;
}

/** A claim on a key, and the caller behind it. */
export interface CallerView {
  readonly claim: string;
  readonly process?: string | undefined;
  readonly operation?: string | undefined;
  /** For how long the caller has held the key, or had waited for it at its last report. Undefined if not known. */
  readonly durationMs?: number | undefined;
  readonly isHolder: boolean;
  readonly isLeader: boolean;
  /** Whether the claim has held the key for long or appears to hang, and is neither a leader nor a reservation. */
  readonly canRelease: boolean;
  /** Null if the claim has no lease that runs out. */
  readonly leaseLeftMs: number | null;
  readonly token?: string | undefined;
  readonly reservation?: { readonly owner: string; readonly expiresAt: number } | undefined;
}

/** How many callers hold a key. */
export interface HolderCount {
  /** The number of claims that hold the key. A reservation and the run under it count as one. */
  readonly holderCount: number;
  /** Whether readers hold the key. Those of one process can share a claim, so `holderCount` is then a minimum. */
  readonly isShared: boolean;
}

/** A locked key. It comes with the name of its lock service, because two services may use the same key. */
export interface KeyRow extends Perishable, HolderCount {
  readonly service: string;
  readonly key: string;
  /** The severity of the most urgent finding about the key. */
  readonly severity?: Severity | undefined;
  readonly isHanging: boolean;
  readonly waiters: number;
  /** The number of calls that were refused in the current series of refusals. */
  readonly refused: number;
  /** How many of them have timed out. The others count as busy. */
  readonly timedOut: number;
  /** The first holder. Undefined if the key has not been read yet, or is free. */
  readonly holder?: CallerView | undefined;
}

/** A key with its first claims, the holders first. */
export interface QueueView extends KeyRow {
  /** Says how many callers hold the key and wait for it, and why there may be fewer claims. */
  readonly summary: string;
  readonly claims: readonly CallerView[];
}

/** One run of a job, or `count` consecutive ticks that did not run. Of an old run, only the outcome is known. */
export interface RunView {
  readonly outcome: TickOutcome | 'running';
  readonly tick?: number | undefined;
  readonly count?: number | undefined;
  readonly ranMs?: number | undefined;
  readonly process?: string | undefined;
}

/** A job with its last runs. */
export interface JobRow extends Perishable {
  readonly service: string;
  readonly job: string;
  readonly severity?: Severity | undefined;
  /** Null if the job was removed. */
  readonly schedule: string | null;
  readonly nextRunAt?: number | undefined;
  readonly isOverdue: boolean;
  /** At most 20, the oldest first. */
  readonly runs: readonly RunView[];
  /** The error of the latest failed run. */
  readonly error?: { readonly text: string; readonly tick: number } | undefined;
  /** The key that a run holds while it makes the job skip its ticks. */
  readonly blockedKey?: string | undefined;
}

/** A process that has written a report. */
export interface ProcessRow extends Perishable, Pick<ProcessReport, 'version' | 'latencyMs' | 'pauses'> {
  /** The ID of the report. A restarted process may have the name of its predecessor. */
  readonly id: string;
  readonly service: string;
  readonly name: string;
  readonly application: string | undefined;
  /** Undefined if the process uses the namespace of the reader. */
  readonly namespace: string | undefined;
  /** The age of the report. */
  readonly ageMs: number;
  /** A process is `'silent'` if it was working, and has not reported since. */
  readonly state: ProcessState | 'silent';
}

/** The calls of all operations that had one outcome. */
export interface Figure extends Perishable {
  /** The number of calls in the last five minutes. */
  readonly value: number;
  /** One number for each 10 seconds of the last five minutes, the oldest first. */
  readonly points: readonly number[];
}

/** The data that the page of the dashboard renders. */
export interface ViewModel extends Verdict {
  readonly now: number;
  readonly services: readonly string[];
  /** The name of the backend of each service. */
  readonly backends: readonly string[];
  readonly figures: Readonly<Record<Outcome, Figure>>;
  /** The worst first. */
  readonly operations: readonly OperationRow[];
  readonly keys: {
    /** The number of keys with the prefix. */
    readonly matching: number;
    readonly isTruncated: boolean;
    readonly rows: readonly KeyRow[];
  };
  /** `total` is the number of jobs with the prefix. */
  readonly jobs: { readonly total: number; readonly rows: readonly JobRow[] };
  readonly processes: readonly ProcessRow[];
  readonly queue?: QueueView | undefined;
}
