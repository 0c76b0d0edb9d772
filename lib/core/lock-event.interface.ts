import type { LossDetails, LossReason } from '../errors/lock-lost.error.js';
import type { LockError } from '../errors/lock.error.js';

/** What happened to a lock, and in which lock manager. */
export type LockEvent = EventOrigin & Happening;

export interface EventOrigin {
  /** Name of the lock service, `'default'` unless it was given another. */
  readonly service: string;
  /** Name of its backend, such as `'redis'`. */
  readonly backend: string;
}

export type Happening =
  /** The lock was not free, and the caller waits. `ahead`: claims and callers ahead of it, holders included. */
  | (Subject<'queued'> & { readonly ahead: number })
  /** The backend granted the lock. */
  | Acquired<'acquired'>
  /** The lock passed from the previous caller of this process, without a request to the backend. */
  | Acquired<'handed-off'>
  | (Subject<'renewed'> & Claimed)
  /** It is not known whether the lock was renewed. The renewal is retried until the lease ends. */
  | (Subject<'renewal-failed'> & Claimed & { readonly error: unknown })
  /** The lock was lost. Reported once for each lock, also after a release that found it gone. */
  | (Subject<'lost'> & Claimed & Ended & LossDetails & { readonly reason: LossReason })
  | (Subject<'released'> & Claimed & Ended)
  /** It is not known whether the backend freed the lock. The release is retried until the lease ends. */
  | (Subject<'release-failed'> & Claimed & { readonly error: unknown })
  /** The caller did not get the lock. `error.code` tells contention from trouble with the backend. */
  | (Subject<'acquire-failed'> & { readonly waitedMs: number; readonly error: LockError })
  /** The `signal` of the caller aborted while it waited. */
  | (Subject<'aborted'> & { readonly waitedMs: number })
  /** `forceRelease` of this manager removed a claim. */
  | (Subject<'forced'> & Claimed & { readonly owner: LockOwner | undefined })
  /** A tick of a job has come to its outcome. One replica reports it. Several may report `'unknown'`. */
  | (Subject<'tick'> & TickFacts);

/**
 * What became of a tick of a job:
 * - `'completed'`, `'failed'`: the method has returned, or has thrown.
 * - `'skipped'`: `@WithoutOverlapping` left it out, because an earlier run goes on.
 * - `'crashed'`: its replica has been silent for 30 s. If that replica was only paused, it still reports how the run ends.
 * - `'missed'`: it ran on no replica.
 * - `'unknown'`: this replica was away, or without a backend, for longer than the keys of a tick are kept. That holds for
 *   the earlier ticks of that time, too.
 */
export type TickOutcome = 'completed' | 'failed' | 'skipped' | 'crashed' | 'missed' | 'unknown';

interface TickFacts {
  /** Name of the job: its option `key`, or class and method. */
  readonly job: string;
  /** undefined: the job has no `@OnOneInstance`. */
  readonly plannedAt: Date | undefined;
  readonly outcome: TickOutcome;
  /** How long the run lasted, in milliseconds, if that is known. For `'skipped'`: how long the earlier run has lasted. */
  readonly ranMs: number | undefined;
  /** The process of the run that died, or of the earlier run that goes on. */
  readonly owner: LockOwner | undefined;
}

interface Subject<Type extends string> {
  readonly type: Type;
  readonly key: string;
  /** `operation` of the caller, such as `'Orders.ship'`. */
  readonly operation?: string | undefined;
}

interface Claimed {
  /** Name of the claim, as in `inspect`: the end of its id. */
  readonly claim: string;
}

interface Acquired<Type extends string> extends Subject<Type>, Claimed {
  readonly fencingToken: bigint;
  readonly waitedMs: number;
}

interface Ended {
  readonly fencingToken: bigint;
  /** Time since the caller acquired the lock, in milliseconds. */
  readonly heldMs: number;
}

/** The process of a claim, as it describes itself, so that people can find it. What it did not say is undefined. */
export interface LockOwner {
  readonly application: string | undefined;
  readonly host: string | undefined;
  readonly pid: number | undefined;
  /** `operation` of the first caller. Another caller of its process may hold the claim by now. */
  readonly operation: string | undefined;
}

export type LockListener = (event: LockEvent) => void;
