import type { LossDetails, LossReason } from '../../errors/lock-lost.error.js';
import type { LockError } from '../../errors/lock.error.js';
import type { ProcessInfo } from './process-info.js';

/**
 * An event of a lock or a job, with the lock service that emitted it. `type` determines the other fields. A minor
 * version can add a type, so ignore those that you do not know.
 */
export type LockEvent = EventOrigin & LockEventPayload;

/** Identifies the lock service that emitted an event. */
export interface EventOrigin {
  /** The name of the lock service. It is `'default'` unless the service was given a name. */
  readonly service: string;
  /** The name of the service's backend, such as `'redis'`. */
  readonly backend: string;
}

/** The fields of an event that depend on its type. */
export type LockEventPayload =
  /** The lock was not free, so the caller waits. `ahead` counts the claims and callers in front, including holders. */
  | (BaseEvent<'queued'> & { readonly ahead: number })
  /** The backend granted the lock. */
  | AcquiredEvent<'acquired'>
  /** The previous caller in this process handed off the lock, without a request to the backend. */
  | AcquiredEvent<'handed-off'>
  /** The backend renewed the lease. */
  | (BaseEvent<'renewed'> & ClaimDetails)
  /** A renewal failed, and its outcome is unknown. The renewal is retried until the lease expires. */
  | (BaseEvent<'renewal-failed'> & ClaimDetails & { readonly error: unknown })
  /** The lock was lost. Emitted once for each lock, even if the loss is only discovered by the release. */
  | (BaseEvent<'lost'> & ClaimDetails & HoldDetails & LossDetails & { readonly reason: LossReason })
  /** The caller released the lock. */
  | (BaseEvent<'released'> & ClaimDetails & HoldDetails)
  /** A release failed, so the backend may still hold the lock. The release is retried until the lease has expired. */
  | (BaseEvent<'release-failed'> & ClaimDetails & { readonly error: unknown })
  /** The caller did not get the lock. `error.code` distinguishes contention from a backend failure. */
  | (BaseEvent<'acquire-failed'> & { readonly waitedMs: number; readonly error: LockError })
  /** The caller's `signal` aborted while the caller was waiting. */
  | (BaseEvent<'aborted'> & { readonly waitedMs: number })
  /** A call of `forceRelease` on this lock manager removed a claim or a reservation. */
  | (BaseEvent<'forced'> & ClaimDetails & ForcedDetails)
  /** A call of `reserve` on this lock manager created a reservation. There is no event for its expiry. */
  | ReservationEvent<'reserved'>
  /** A call of `extendReservation` on this lock manager changed when a reservation ends. */
  | ReservationEvent<'reservation-extended'>
  /** A call of `releaseReservation` on this lock manager ended a reservation. */
  | ReservationEvent<'reservation-released'>
  /** The outcome of a job's tick is decided. Only one replica emits this event, unless the outcome is `'unknown'`. */
  | (BaseEvent<'tick'> & TickDetails);

/**
 * The outcome of one tick of a job:
 * - `'completed'`: the method returned.
 * - `'failed'`: the method threw an error.
 * - `'skipped'`: an earlier run was still in progress, and the job does not allow overlaps (`@WithoutOverlapping`).
 *   Or the tick was late by less than 30 seconds, and a later tick has run in its place.
 * - `'crashed'`: the replica that ran the tick has sent no heartbeat for 30 seconds. If that replica was only paused,
 *   it still reports the result of the run later.
 * - `'missed'`: no replica ran the tick.
 * - `'unknown'`: the backend has lost the job's record, so the tick may or may not have run. It is not repeated.
 */
export type TickOutcome = 'completed' | 'failed' | 'skipped' | 'crashed' | 'missed' | 'unknown';

interface TickDetails {
  /** The key of the job: its `key` option, the first argument of `JobScheduler.set`, or else `Class.method`. */
  readonly key: string;
  /** The time for which the tick was scheduled, or undefined if the job has no `@OnOneInstance`. */
  readonly plannedAt: Date | undefined;
  /** How many ticks the event stands for. It is above 1 only for a gap: consecutive ticks that did not run. */
  readonly count: number;
  /** The time of the first tick of a gap. `plannedAt` is the time of its last tick. */
  readonly firstPlannedAt: Date | undefined;
  readonly outcome: TickOutcome;
  /** For `'skipped'`, whether the earlier run may be hung: it has lasted for three minutes. */
  readonly isRepeatedSkip: boolean;
  /**
   * How long the run lasted, in milliseconds, if that is known. For `'skipped'`, it is how long the earlier run has
   * been in progress.
   */
  readonly ranMs: number | undefined;
  /** For `'crashed'`, the process that ran the tick. For `'skipped'`, the process of the earlier run. */
  readonly process: ProcessInfo | undefined;
  /** For `'failed'`, what the method has thrown. */
  readonly error: unknown;
}

interface BaseEvent<Type extends string> {
  readonly type: Type;
  readonly key: string;
  /** The caller's `operation` option, such as `'Orders.ship'`. */
  readonly operation?: string | undefined;
}

interface ClaimDetails {
  /** The name of the claim, which consists of the last characters of its ID. `inspect` shows the same name. */
  readonly claim: string;
}

interface AcquiredEvent<Type extends string> extends BaseEvent<Type>, ClaimDetails {
  readonly fencingToken: bigint;
  readonly waitedMs: number;
}

interface ForcedDetails {
  readonly process: ProcessInfo | undefined;
  /** The owner of the removed reservation, or undefined if a claim was removed. */
  readonly owner: string | undefined;
}

interface ReservationEvent<Type extends string> extends BaseEvent<Type>, ClaimDetails {
  /** The owner of the reservation. */
  readonly owner: string;
  /** When the reservation ends, or would have ended without its release. */
  readonly expiresAt: Date;
}

interface HoldDetails {
  readonly fencingToken: bigint;
  /** The time since the caller acquired the lock, in milliseconds. */
  readonly heldMs: number;
}

/** Receives lock events. If a listener throws, the error causes a process warning and does not affect any lock. */
export type LockListener = (event: LockEvent) => void;
