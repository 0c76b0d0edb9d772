import { type HeldStatus } from '../../../lib/core/contract/lock-backend.interface.js';
import { type Entry } from '../history.js';

/** A lease as the holder of the claim knows it. */
export interface KnownLease {
  readonly claim: string;
  readonly leaseMs: number;
  /** When the call was sent that last confirmed the lease: by the monotonic clock of the holder, and in true time. */
  readonly from: number;
  readonly fromAt: number;
  /** Whether the store has reported that the claim is gone, or has granted another one that this one excludes. */
  readonly gone: boolean;
}

/** One stay of a claim in a queue. */
interface QueueMembership extends KnownLease {
  readonly queue: string;
  readonly sequence: bigint;
  readonly maxHolders: number;
  /** When the call was sent that last granted the key or confirmed the lease. A grant may continue an older lease. */
  readonly confirmedAt: number;
}

interface SentRequest {
  readonly from: number;
  readonly fromAt: number;
  readonly sequence: bigint | undefined;
}

/** Returns when the lease ends, by the monotonic clock of the holder. */
export const getLeaseEnd = ({ from, leaseMs }: KnownLease): number => from + leaseMs;

/** Returns the margin for clock drift that the holder subtracts, in milliseconds: 1 % and 2 ms. */
export const getDriftMargin = ({ leaseMs }: KnownLease): number => leaseMs / 100 + 2;

/**
 * Reads a history entry by entry, and returns what the holder of a lock knows of its lease at that point. The lease
 * counts from when the latest answered request was sent.
 */
export class LeaseTracker {
  private readonly byMembership = new Map<string, QueueMembership>();
  private readonly maxHolders = new Map<string, number>();
  private readonly sentRequests = new Map<string, SentRequest>();
  /**
   * The present stay of each claim in a queue. A claim that left the queue, or expired in it, may join again with
   * another sequence.
   */
  private readonly membershipByClaim = new Map<string, string>();
  private readonly notifications = new Map<string, HeldStatus>();
  private readonly queues = new Map<string, string>();
  private readonly membershipByLock = new Map<string, string>();
  private readonly evictedClaims = new Set<string>();

  apply(entry: Entry): void {
    if (entry.event === 'evicted') this.evictedClaims.add(entry.claim);
    if (entry.event === 'sent') this.maxHolders.set(entry.claim, entry.maxHolders);
    if (entry.event === 'responded') {
      const { claim, process, key, status, wasPresent, call, sentNow: from, sentAt: fromAt, now } = entry;
      const requested = { from, fromAt, sequence: status?.sequence };
      if (status !== undefined && from > (this.sentRequests.get(claim)?.from ?? -1))
        this.sentRequests.set(claim, requested);
      if (status?.held) this.onGranted(process, key, claim, status, requested);
      if (call === 'renew' && wasPresent === true) this.onConfirmed(this.membershipByClaim.get(claim), requested, now);
      if (call !== 'attempt' && wasPresent === false) this.onGone(this.membershipByClaim.get(claim));
    }
    if (entry.event === 'notified' && entry.status?.held) {
      this.notifications.set(entry.claim, entry.status);
      this.queues.set(entry.claim, `${entry.process} ${entry.key}`);
    }
    // A notification that grants one claim shows that another is gone. Its own lease may still count from a later
    // request, which is not answered yet.
    if (entry.event === 'lossSignaled') {
      for (const claim of this.notifications.keys()) {
        const isOfQueue = this.queues.get(claim) === `${entry.process} ${entry.key}`;
        if (isOfQueue) this.applyNotification(entry.process, entry.key, claim);
      }
    }
    // The core acts on a notification once the pending request is answered: when the caller gets the lock, or at the
    // first renewal.
    if (entry.event === 'sent' && entry.call === 'renew') {
      this.applyNotification(entry.process, entry.key, entry.claim);
      this.notifications.delete(entry.claim);
    }
    if (entry.event === 'acquired') {
      // The lower bits of an exclusive lock count its hand-offs, during the same stay.
      const ordinal = entry.maxHolders === 1 ? 0 : Number(entry.token & 1_023n);
      const id = getMembershipId(entry.process, entry.key, { sequence: entry.token >> 10n, ordinal });
      this.membershipByLock.set(`${entry.caller} ${entry.key}`, id);
      for (const claim of this.notifications.keys()) this.applyNotification(entry.process, entry.key, claim, id);
    }
  }

  getLease(caller: string, key: string): KnownLease | undefined {
    return this.byMembership.get(this.membershipByLock.get(`${caller} ${key}`) ?? '');
  }

  /** Returns whether the claim of a lock was released by force, whether or not its holder knows that. */
  wasEvicted(caller: string, key: string): boolean {
    return this.evictedClaims.has(this.getLease(caller, key)?.claim ?? '');
  }

  /** Ignores late answers. Some of them are about an earlier stay in the queue. */
  private onGranted(process: string, key: string, claim: string, held: HeldStatus, requested: SentRequest): void {
    const id = getMembershipId(process, key, held);
    const present = this.byMembership.get(this.membershipByClaim.get(claim) ?? id);
    if (requested.from <= (present?.confirmedAt ?? -1)) return;
    this.membershipByClaim.set(claim, id);
    const { sequence, leaseMs, leaseAgeMs = 0 } = held;
    const queue = `${process} ${key}`;
    const maxHolders = this.maxHolders.get(claim)!;
    this.byMembership.set(id, {
      claim,
      queue,
      sequence,
      maxHolders,
      leaseMs,
      confirmedAt: requested.from,
      from: requested.from - leaseAgeMs,
      fromAt: requested.fromAt - leaseAgeMs,
      gone: false,
    });
    // No earlier claim of this process can hold the key beside an exclusive one.
    for (const [other, lease] of this.byMembership) {
      const isExcluded = maxHolders === 1 || lease.maxHolders === 1;
      if (lease.queue === queue && lease.sequence < sequence && isExcluded) this.onGone(other);
    }
  }

  /**
   * Applies a notification: the lease counts from the latest request that was answered. A late notification is about an
   * earlier stay in the queue, and is ignored.
   */
  private applyNotification(process: string, key: string, claim: string, only?: string): void {
    const status = this.notifications.get(claim);
    const requested = this.sentRequests.get(claim);
    if (status === undefined || requested === undefined || requested.sequence !== status.sequence) return;
    if (only !== undefined && getMembershipId(process, key, status) !== only) return;
    this.onGranted(process, key, claim, status, requested);
  }

  /** An answer that arrives after the end of the lease confirms nothing. */
  private onConfirmed(id: string | undefined, requested: SentRequest, now: number): void {
    const lease = this.byMembership.get(id ?? '');
    if (lease !== undefined && now < getLeaseEnd(lease) - getDriftMargin(lease) && requested.from > lease.from)
      this.byMembership.set(id!, {
        ...lease,
        confirmedAt: requested.from,
        from: requested.from,
        fromAt: requested.fromAt,
      });
  }

  private onGone(id: string | undefined): void {
    const lease = this.byMembership.get(id ?? '');
    if (lease !== undefined) this.byMembership.set(id!, { ...lease, gone: true });
  }
}

function getMembershipId(
  process: string,
  key: string,
  { sequence, ordinal = 0 }: Pick<HeldStatus, 'sequence' | 'ordinal'>,
): string {
  return `${process} ${key} ${sequence} ${ordinal}`;
}
