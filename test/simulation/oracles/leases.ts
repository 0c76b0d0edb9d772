import { type HeldStatus } from '../../../lib/core/lock-backend.interface.js';
import { type Entry } from '../history.js';

/** A lease as the owner of the claim knows it. */
export interface KnownLease {
  readonly leaseMs: number;
  /** When the call was sent that last confirmed the lease: by the monotonic clock of the owner, and in true time. */
  readonly from: number;
  readonly fromAt: number;
  /** Whether the store has reported that the claim is gone, or has granted another one that this one excludes. */
  readonly gone: boolean;
}

/** One stay of a claim in a queue. */
interface Stay extends KnownLease {
  readonly queue: string;
  readonly sequence: bigint;
  readonly maxHolders: number;
}

interface Asked {
  readonly from: number;
  readonly fromAt: number;
  readonly sequence: bigint | undefined;
}

/** Returns when the lease ends, by the monotonic clock of the owner. */
export const endOf = ({ from, leaseMs }: KnownLease): number => from + leaseMs;

/** Returns the margin for clock drift that the owner subtracts, in milliseconds: 1 % and 2 ms. */
export const margin = ({ leaseMs }: KnownLease): number => leaseMs / 100 + 2;

/**
 * Reads a history entry by entry, and returns what the owner of a lock knows of its lease at that point. The lease
 * counts from when the latest answered request was sent.
 */
export class Leases {
  private readonly byStay = new Map<string, Stay>();
  private readonly maxHolders = new Map<string, number>();
  private readonly asked = new Map<string, Asked>();
  /**
   * The present stay of each claim in a queue. A claim that left the queue, or expired in it, may join again with
   * another sequence.
   */
  private readonly stayOf = new Map<string, string>();
  private readonly notifications = new Map<string, HeldStatus>();
  private readonly queues = new Map<string, string>();
  private readonly stayOfLock = new Map<string, string>();

  note(entry: Entry): void {
    if (entry.event === 'sent') this.maxHolders.set(entry.claim, entry.maxHolders);
    if (entry.event === 'answered') {
      const { claim, process, key, status, kept, call, sentNow: from, sentAt: fromAt, now } = entry;
      const asked = { from, fromAt, sequence: status?.sequence };
      if (status !== undefined && from > (this.asked.get(claim)?.from ?? -1)) this.asked.set(claim, asked);
      if (status?.held) this.granted(process, key, claim, status, asked);
      if (call === 'renew' && kept === true) this.confirmed(this.stayOf.get(claim), asked, now);
      if (call !== 'attempt' && kept === false) this.gone(this.stayOf.get(claim));
    }
    if (entry.event === 'notified' && entry.status?.held) {
      this.notifications.set(entry.claim, entry.status);
      this.queues.set(entry.claim, `${entry.process} ${entry.key}`);
    }
    // A notification that grants one claim shows that another is gone. Its own lease may still count from a later request,
    // which is not answered yet.
    if (entry.event === 'told') {
      for (const claim of this.notifications.keys()) {
        const isOfQueue = this.queues.get(claim) === `${entry.process} ${entry.key}`;
        if (isOfQueue) this.heedNotification(entry.process, entry.key, claim);
      }
    }
    // The core acts on a notification once the pending request is answered: when the caller gets the lock, or at the
    // first renewal.
    if (entry.event === 'sent' && entry.call === 'renew') {
      this.heedNotification(entry.process, entry.key, entry.claim);
      this.notifications.delete(entry.claim);
    }
    if (entry.event === 'given') {
      // The lower bits of an exclusive lock count its hand-offs, during the same stay.
      const ordinal = entry.maxHolders === 1 ? 0 : Number(entry.token & 1_023n);
      const id = stay(entry.process, entry.key, { sequence: entry.token >> 10n, ordinal });
      this.stayOfLock.set(`${entry.caller} ${entry.key}`, id);
      for (const claim of this.notifications.keys()) this.heedNotification(entry.process, entry.key, claim, id);
    }
  }

  of(caller: string, key: string): KnownLease | undefined {
    return this.byStay.get(this.stayOfLock.get(`${caller} ${key}`) ?? '');
  }

  /** Ignores late answers. Some of them are about an earlier stay in the queue. */
  private granted(process: string, key: string, claim: string, held: HeldStatus, asked: Asked): void {
    const id = stay(process, key, held);
    const present = this.byStay.get(this.stayOf.get(claim) ?? id);
    if (asked.from <= (present?.from ?? -1)) return;
    this.stayOf.set(claim, id);
    const { sequence, leaseMs } = held;
    const queue = `${process} ${key}`;
    const maxHolders = this.maxHolders.get(claim)!;
    this.byStay.set(id, { queue, sequence, maxHolders, leaseMs, from: asked.from, fromAt: asked.fromAt, gone: false });
    // No earlier claim of this process can hold the key beside an exclusive one.
    for (const [other, lease] of this.byStay) {
      const isExcluded = maxHolders === 1 || lease.maxHolders === 1;
      if (lease.queue === queue && lease.sequence < sequence && isExcluded) this.gone(other);
    }
  }

  /**
   * Applies a notification: the lease counts from the latest request that was answered. A late notification is about an
   * earlier stay in the queue, and is ignored.
   */
  private heedNotification(process: string, key: string, claim: string, only?: string): void {
    const status = this.notifications.get(claim);
    const asked = this.asked.get(claim);
    if (status === undefined || asked === undefined || asked.sequence !== status.sequence) return;
    if (only !== undefined && stay(process, key, status) !== only) return;
    this.granted(process, key, claim, status, asked);
  }

  /** An answer that arrives after the end of the lease confirms nothing. */
  private confirmed(id: string | undefined, asked: Asked, now: number): void {
    const lease = this.byStay.get(id ?? '');
    if (lease !== undefined && now < endOf(lease) - margin(lease) && asked.from > lease.from)
      this.byStay.set(id!, { ...lease, from: asked.from, fromAt: asked.fromAt });
  }

  private gone(id: string | undefined): void {
    const lease = this.byStay.get(id ?? '');
    if (lease !== undefined) this.byStay.set(id!, { ...lease, gone: true });
  }
}

function stay(
  process: string,
  key: string,
  { sequence, ordinal = 0 }: Pick<HeldStatus, 'sequence' | 'ordinal'>,
): string {
  return `${process} ${key} ${sequence} ${ordinal}`;
}
