import type { Clock } from '../../utils/clock.js';
import type { CasWrite } from './cas-store.interface.js';
import type { CachedQueue, Observation, RoundTrip } from './queue-cache.js';
import { type ClaimEntry, PENDING_VERSION } from './queue-codec.js';

/**
 * Defines when a lease expires, for the process that owns the claim and for the processes that observe the claim.
 * Mutual exclusion on a compare-and-swap store depends entirely on this rule. See
 * docs/adr/0010-compare-and-swap-queue.md for the proof.
 *
 * A heartbeat is stored after the holder sends it, and before any observer receives it. So the holder counts the lease
 * from the time of sending, and observers count the lease from the time of receipt. To allow for clock drift, the
 * holder shortens the lease by `driftRatio`, and observers lengthen it by the same ratio.
 */
export const leaseRule = {
  /** Returns the time until which the holder may rely on its claim, given the request that wrote the last heartbeat. */
  getHolderDeadline: ({ sentAt }: RoundTrip, leaseMs: number, driftRatio: number): number =>
    sentAt + leaseMs * (1 - driftRatio),

  /**
   * Returns the time from which an observer may remove a claim whose heartbeat has not changed. The first parameter is
   * the request in which the observer first saw that heartbeat.
   *
   * `heartbeatAgeMs` is the age of the heartbeat at that request, by the store's clock. That clock may be set forward
   * at any time, so the age alone expires a claim only when the age reaches twice `leaseMs`.
   */
  getObserverDeadline({ receivedAt }: RoundTrip, heartbeatAgeMs: number, leaseMs: number, driftRatio: number): number {
    const waitMs = leaseMs * (1 + driftRatio);
    return receivedAt + Math.min(waitMs, 2 * waitMs - heartbeatAgeMs);
  },

  /**
   * Like `getObserverDeadline`, but for a reservation, which expires when its age reaches `ttlMs`. It needs no margin
   * for the store's clock, because code runs under a reservation only with an ordinary lease of its own.
   */
  getReservationDeadline: ({ receivedAt }: RoundTrip, ageMs: number, ttlMs: number, driftRatio: number): number =>
    receivedAt + (ttlMs - ageMs) * (1 + driftRatio),
};

/** How far a claim's join time may be in the future before it counts as wrong, in milliseconds. */
const CLOCK_SKEW_TOLERANCE_MS = 1_000;

/** Applies `leaseRule` to cached queues, with the clock and the drift ratio of this process. */
export class LeaseExpiry {
  constructor(
    private readonly clock: Clock,
    private readonly driftRatio: number,
  ) {}

  /** Returns the milliseconds until an observer may remove the claim, if its heartbeat does not change. */
  getRemainingMs({ observations }: CachedQueue, { id, leaseMs, reservation, heartbeat }: ClaimEntry): number {
    if (heartbeat === PENDING_VERSION) return leaseMs;
    const { roundTrip, heartbeatAgeMs } = observations.get(id)!;
    const getDeadline = reservation === undefined ? leaseRule.getObserverDeadline : leaseRule.getReservationDeadline;
    return getDeadline(roundTrip, heartbeatAgeMs, leaseMs, this.driftRatio) - this.clock.now();
  }

  /** Returns the minimum age of the claim's last heartbeat, in milliseconds. */
  getHeartbeatAgeMs({ observations }: CachedQueue, { id, reservation, heartbeat }: ClaimEntry): number {
    if (heartbeat === PENDING_VERSION) return 0;
    const observation = observations.get(id)!;
    if (reservation !== undefined) return this.getReservationAgeMs(observation);
    return Math.max(0, observation.heartbeatAgeMs + this.clock.now() - observation.roundTrip.receivedAt);
  }

  /**
   * Returns the minimum time since a reservation was created or extended, in milliseconds. Other processes rely on this
   * age without a margin, so the part that this process has measured is reduced by the drift that its clock may have.
   */
  getReservationAgeMs({ roundTrip, heartbeatAgeMs }: Observation): number {
    return heartbeatAgeMs + (this.clock.now() - roundTrip.receivedAt) / (1 + this.driftRatio);
  }

  /**
   * Returns the entry with the current time as its join time if that time is in the future, and otherwise the entry
   * itself. The join time limits the age of a heartbeat (see `QueueCache.observe`). So the claim of a crashed process
   * whose clock was ahead would look new to every process that sees it for the first time, until its join time has
   * passed.
   *
   * A claim with a recent heartbeat is never corrected, because it may be this process whose clock is wrong.
   */
  correctJoinTime(entry: ClaimEntry): ClaimEntry {
    if (entry.heartbeatAgeMs <= entry.leaseMs || entry.reservation !== undefined) return entry;
    const now = this.clock.wall();
    return entry.since > now + CLOCK_SKEW_TOLERANCE_MS ? { ...entry, since: now } : entry;
  }

  /** Returns the milliseconds after which all these claims have expired if the queue is not written again. */
  getMaxLifetimeMs(queue: CachedQueue, entries: readonly ClaimEntry[]): number {
    const lifetimesMs = entries.map((entry) =>
      entry.reservation === undefined ? entry.leaseMs : entry.leaseMs - this.getHeartbeatAgeMs(queue, entry),
    );
    return Math.max(0, ...lifetimesMs) * (1 + this.driftRatio);
  }

  /** Returns what a write does with the timer of its key: only creating or extending a reservation starts it. */
  getTimer(queue: CachedQueue, reservationEntry: ClaimEntry | undefined): CasWrite['timer'] {
    if (reservationEntry === undefined) return undefined;
    return reservationEntry.heartbeat === PENDING_VERSION ? this.getMaxLifetimeMs(queue, [reservationEntry]) : 'keep';
  }

  /** Returns how long the holder may rely on its claim after sending a heartbeat, in milliseconds. */
  getHolderLeaseMs(roundTrip: RoundTrip, leaseMs: number): number {
    return leaseRule.getHolderDeadline(roundTrip, leaseMs, this.driftRatio) - roundTrip.sentAt;
  }
}
