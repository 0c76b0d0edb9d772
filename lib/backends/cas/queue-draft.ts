import { SharingSet } from '../../core/sharing-set.js';
import { type ClaimEntry, PENDING_VERSION } from './queue-codec.js';
import type { Version } from './cas-store.interface.js';
import type { CachedQueue } from './queue-cache.js';
import type { LeaseExpiry } from './lease-expiry.js';

/** The highest ordinal that fits into a fencing token. See `HeldStatus.ordinal`. */
const MAX_ORDINAL = 1023;

/**
 * A mutable copy of a key's queue. The operations of one batch are applied to the draft in order, and then the draft is
 * written to the store. Expired claims are left out. The cost of an operation does not grow with the number of holders.
 */
export class QueueDraft {
  /** Whether the draft must be written. Setting it for an unchanged queue forces a new version. */
  needsWrite = false;
  private affectsOtherClaims = false;
  private hasCorrectedJoinTime = false;
  /** The stored version on which the draft is based, or null if the store has no value for the key. */
  readonly version: Version | null;
  private readonly inQueue = new Map<string, ClaimEntry>();
  /** Evicted claims whose processes may not have seen the eviction yet. */
  private readonly evicted = new Map<string, ClaimEntry>();
  private readonly expiredIds = new Set<string>();
  /** The claims that this draft adds to the queue. */
  private readonly joining = { count: 0, hasExclusive: false };
  /** The claims that hold the key. Computed on demand, and reset when a claim is removed. */
  private holders: SharingSet<ClaimEntry> | undefined;

  constructor(
    private readonly queue: CachedQueue,
    private readonly leaseExpiry: LeaseExpiry,
  ) {
    this.version = queue.version;
    for (const storedEntry of queue.entries) {
      const entry = leaseExpiry.correctJoinTime(storedEntry);
      this.hasCorrectedJoinTime ||= entry !== storedEntry;
      if (leaseExpiry.getRemainingMs(queue, entry) <= 0) this.expiredIds.add(entry.id);
      else (entry.evicted ? this.evicted : this.inQueue).set(entry.id, entry);
    }
  }

  /**
   * Whether other processes must be notified of the write. That is the case if a claim has left the queue or the
   * duration of a lease has changed, unless the queue is now empty.
   */
  get shouldNotify(): boolean {
    return this.affectsOtherClaims && this.inQueue.size + this.evicted.size > 0;
  }

  /** The entries to store: the holders and waiters, followed by the evicted claims. */
  get entries(): readonly ClaimEntry[] {
    return [...this.inQueue.values(), ...this.evicted.values()];
  }

  /** The claims in the queue, both holders and waiters, from front to back. */
  get claims(): readonly ClaimEntry[] {
    return [...this.inQueue.values()];
  }

  get(id: string): ClaimEntry | undefined {
    return this.inQueue.get(id);
  }

  isEvicted(id: string): boolean {
    return this.evicted.has(id);
  }

  isHeld(id: string): boolean {
    const entry = this.inQueue.get(id);
    return entry !== undefined && this.getHolders().has(entry);
  }

  /** Returns the claims that are ahead of the given claim in the queue. */
  getClaimsAhead(id: string): readonly ClaimEntry[] {
    const ahead: ClaimEntry[] = [];
    for (const entry of this.inQueue.values()) {
      if (entry.id === id) break;
      ahead.push(entry);
    }
    return ahead;
  }

  /**
   * Returns the ordinal for a new claim, or undefined if the claim must wait for the next write. An exclusive claim
   * never joins in the same write as another claim, because the fencing token of an exclusive claim uses the bits of
   * the ordinal to count hand-offs.
   */
  getNextOrdinal(maxHolders: number): number | undefined {
    const { count, hasExclusive } = this.joining;
    if (count === 0) return 0;
    return hasExclusive || maxHolders === 1 || count > MAX_ORDINAL ? undefined : count;
  }

  /** Returns whether a claim with this `maxHolders` would be granted immediately if it joined now. */
  canAdmit(maxHolders: number): boolean {
    const holders = this.getHolders();
    return holders.size === this.inQueue.size && holders.canAdmit(maxHolders);
  }

  /** Returns the shortest remaining lease among these claims, in milliseconds. */
  getFirstExpiryMs(entries: readonly ClaimEntry[]): number {
    return Math.min(...entries.map((entry) => this.leaseExpiry.getRemainingMs(this.queue, entry)));
  }

  join(entry: ClaimEntry): void {
    if (this.canAdmit(entry.maxHolders)) this.holders!.add(entry);
    this.inQueue.set(entry.id, entry);
    this.joining.count += 1;
    this.joining.hasExclusive ||= entry.maxHolders === 1;
    this.needsWrite = true;
  }

  /** Adds a heartbeat, which restarts the claim's lease with the duration `leaseMs`. */
  renew(id: string, leaseMs: number): void {
    const entry = this.inQueue.get(id)!;
    const renewed = { ...entry, heartbeat: PENDING_VERSION, heartbeatAgeMs: 0, leaseMs };
    this.inQueue.set(id, renewed);
    if (this.holders?.has(entry)) {
      this.holders.delete(entry);
      this.holders.add(renewed);
    }
    this.needsWrite = true;
    this.affectsOtherClaims ||= leaseMs !== entry.leaseMs;
  }

  /** Removes a claim, even an expired or evicted one. Returns whether the draft had an entry for it. */
  remove(id: string): boolean {
    const wasInQueue = this.inQueue.delete(id);
    if (wasInQueue) this.holders = undefined;
    const wasStored = wasInQueue || this.evicted.delete(id) || this.expiredIds.has(id);
    this.needsWrite ||= wasStored;
    this.affectsOtherClaims ||= wasStored;
    return wasStored;
  }

  evict(id: string): void {
    const entry = this.inQueue.get(id)!;
    this.remove(id);
    this.evicted.set(id, { ...entry, evicted: true });
  }

  /**
   * Forces a write if the draft has left out expired claims. A result that relies on their expiry is only safe after
   * that write: if one of those claims has sent a heartbeat in the meantime, either the heartbeat or the forced write
   * fails.
   */
  forceWriteIfAnyExpired(): void {
    this.needsWrite ||= this.expiredIds.size > 0;
    this.affectsOtherClaims ||= this.expiredIds.size > 0;
  }

  /** Forces a write if the draft has corrected the join time of a claim. See `LeaseExpiry.correctJoinTime`. */
  forceWriteIfJoinTimeCorrected(): void {
    this.needsWrite ||= this.hasCorrectedJoinTime;
  }

  private getHolders(): SharingSet<ClaimEntry> {
    if (this.holders !== undefined) return this.holders;
    this.holders = new SharingSet();
    for (const entry of this.inQueue.values()) {
      if (!this.holders.canAdmit(entry.maxHolders)) break;
      this.holders.add(entry);
    }
    return this.holders;
  }
}
