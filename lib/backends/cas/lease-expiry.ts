import type { Clock } from '../../core/clock.js';
import { type Entry, THIS_WRITE } from './queue-codec.js';
import type { Exchange, KnownQueue } from './queue-cache.js';

/**
 * When a lease ends, for the process of the claim and for all others. With compare-and-swap, all safety rests on this
 * rule. See docs/adr/0010-one-value-for-the-queue-of-a-key.md for the proof.
 *
 * A heartbeat is written after it was sent and before any process receives it. So its process counts from the sending
 * and others count from the receipt. The fastest clock within the drift measures the longer lease and the slowest the
 * shorter one, in the same time.
 */
export const leaseRule = {
  /** Returns until when its process may believe in a claim whose last heartbeat was written by this exchange. */
  endForOwner: ({ sentAt }: Exchange, leaseMs: number, driftRatio: number): number =>
    sentAt + leaseMs * (1 - driftRatio),

  /**
   * Returns from when on others may drop a claim whose heartbeat they first saw in this exchange, if it does not change
   * until then. `silentMs`: how old the heartbeat was by then, by the clock of the store. That clock may be set while a
   * claim lives, so what it says counts only from two leases on.
   */
  endForOthers({ receivedAt }: Exchange, silentMs: number, leaseMs: number, driftRatio: number): number {
    const waitMs = leaseMs * (1 + driftRatio);
    return receivedAt + Math.min(waitMs, 2 * waitMs - silentMs);
  },

  /** The same for an exact lease, for which the clock of the store counts at once. */
  exactEndForOthers: ({ receivedAt }: Exchange, silentMs: number, leaseMs: number, driftRatio: number): number =>
    receivedAt + leaseMs * (1 + driftRatio) - silentMs,
};

/** Applies the rule to the queues that this process has seen. */
export class Leases {
  constructor(
    private readonly clock: Clock,
    private readonly driftRatio: number,
  ) {}

  /** Returns for how many milliseconds a claim may still be alive, if its heartbeat does not change. */
  leftMs({ sightings }: KnownQueue, { id, leaseMs, hasExactLease, heartbeat }: Entry): number {
    if (heartbeat === THIS_WRITE) return leaseMs;
    const { seen, silentMs } = sightings.get(id)!;
    const end = hasExactLease ? leaseRule.exactEndForOthers : leaseRule.endForOthers;
    return end(seen, silentMs, leaseMs, this.driftRatio) - this.clock.now();
  }

  /** Returns for how many milliseconds the process of a claim has been silent, at least. */
  silentMs({ sightings }: KnownQueue, { id, heartbeat }: Entry): number {
    if (heartbeat === THIS_WRITE) return 0;
    const { seen, silentMs } = sightings.get(id)!;
    return Math.max(0, silentMs + this.clock.now() - seen.receivedAt);
  }

  /** Returns after how many milliseconds without a write all these claims have expired. */
  longestMs(entries: readonly Entry[]): number {
    return Math.max(0, ...entries.map(({ leaseMs }) => leaseMs)) * (1 + this.driftRatio);
  }

  /** Returns for how many milliseconds the process of a claim may believe in it after a heartbeat. */
  ownMs(heartbeat: Exchange, leaseMs: number): number {
    return leaseRule.endForOwner(heartbeat, leaseMs, this.driftRatio) - heartbeat.sentAt;
  }
}
