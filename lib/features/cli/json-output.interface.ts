/*
 * The documents that the commands print with `--json`. Scripts rely on them, so only a major version may rename or
 * remove a field. Build them field by field, so that a change of the dashboard's views cannot reach them.
 *
 * A time is an ISO 8601 string in UTC, and the name of a duration ends with `Ms`. A field without a value is null.
 */
import type { TickOutcome } from '../../core/api/lock-event.interface.js';
import type { Severity } from '../diagnostics/survey/survey.interface.js';

/** The output of `status`. */
export interface StatusOutput {
  readonly state: 'critical' | 'warning' | 'incomplete' | 'ok';
  readonly headline: string;
  /** The most urgent first. */
  readonly findings: readonly FindingOutput[];
  /** The worst first. */
  readonly operations: readonly OperationOutput[];
  readonly gaps: readonly GapOutput[];
  /** Present only if the backend did not respond, as in the output of any command that fails. */
  readonly error?: { readonly code: string; readonly message: string } | undefined;
}

/** The output of `list`. */
export interface ListOutput {
  readonly locks: readonly LockOutput[];
  /** The number of locked keys before `--limit` applies. */
  readonly lockCount: number;
  readonly gaps: readonly GapOutput[];
}

/** The output of `inspect`. See `LockInfo`. */
export interface InspectOutput {
  readonly key: string;
  readonly holders: readonly ClaimOutput[];
  readonly waiters: readonly ClaimOutput[];
  /** The number of waiting callers, as in `list`. Callers of one process can share an entry of `waiters`. */
  readonly waiterCount: number;
}

/** The output of `release`. */
export interface ReleaseOutput {
  readonly released: boolean;
  /** The holder that the command has shown, or null if it found none. */
  readonly holder: ClaimOutput | null;
}

/** The output of `jobs`. */
export interface JobsOutput {
  readonly jobs: readonly JobOutput[];
  readonly gaps: readonly GapOutput[];
}

/** The output of `remove-job`. */
export interface RemoveJobOutput {
  readonly removed: boolean;
}

/** The output of `check`. */
export interface CheckOutput {
  readonly checks: readonly {
    readonly name: string;
    readonly result: 'passed' | 'note' | 'warning' | 'failed';
    /** Null if the check has passed. */
    readonly message: string | null;
  }[];
}

/** A problem. See `Finding`. */
export interface FindingOutput {
  readonly id: string;
  readonly kind: string;
  readonly severity: Severity;
  readonly since: string;
  readonly sentence: string;
  readonly remedy: string;
  /** The keys of the affected locks, or a few examples of them. */
  readonly keys: readonly string[];
  /** The key of the affected job. */
  readonly job: string | null;
  /** The operation whose calls fail. */
  readonly operation: string | null;
}

/** The number of calls of one operation in the last five minutes, by outcome. See `Outcome`. */
export interface OperationOutput {
  readonly operation: string;
  readonly severity: Severity | null;
  readonly ran: number;
  readonly busy: number;
  readonly timedOut: number;
  readonly lost: number;
  readonly failed: number;
}

/** Something that the command could not examine. See `Gap`. */
export interface GapOutput {
  readonly kind: string;
  readonly sentence: string;
}

/** A locked key. */
export interface LockOutput {
  readonly key: string;
  /** The first holder, or null if the key is free by now or has not been read. */
  readonly holder: ClaimOutput | null;
  /** For how long that holder is known to have held the key. */
  readonly heldMs: number | null;
  /** The number of holders, or 0 if `holder` is null. For a shared lock, it is a minimum. See `HolderCount`. */
  readonly holderCount: number;
  readonly waiterCount: number;
  /** The number of recent calls that did not get the lock. */
  readonly refusalCount: number;
  /** The severity of the most urgent finding about the key. */
  readonly severity: Severity | null;
}

/** A holder or a waiter. See `ClaimInfo`. */
export interface ClaimOutput {
  readonly claim: string;
  /** Null for a shared lock. */
  readonly maxHolders: number | null;
  readonly fencingToken: string | null;
  /** Null if the claim has no lease that runs out. */
  readonly leaseLeftMs: number | null;
  /** When the claim joined the queue. Its current caller may have come later. */
  readonly since: string | null;
  readonly process: {
    readonly application: string | null;
    readonly host: string | null;
    readonly pid: number | null;
    readonly operation: string | null;
  } | null;
  readonly reservation: { readonly owner: string; readonly expiresAt: string } | null;
}

/** A job with its last runs. */
export interface JobOutput {
  readonly key: string;
  /** Null if the job was removed. */
  readonly schedule: string | null;
  readonly nextRunAt: string | null;
  readonly isOverdue: boolean;
  /** The oldest first. Of an old run, only the outcome is known. */
  readonly runs: readonly {
    readonly outcome: TickOutcome | 'running';
    readonly plannedAt: string | null;
    readonly ranMs: number | null;
  }[];
  /** The error of the latest failed run, described by its name and its code, such as `Error [ECONNRESET]`. */
  readonly lastError: { readonly description: string; readonly plannedAt: string } | null;
}
