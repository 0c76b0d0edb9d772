import { SharingSet } from '../../core/sharing-set.js';
import { type Entry, THIS_WRITE } from './queue-codec.js';
import type { Version } from './cas-store.interface.js';
import type { KnownQueue } from './queue-cache.js';
import type { Leases } from './lease-expiry.js';

/** See `Held.ordinal`. */
const MAX_ORDINAL = 1023;

/**
 * The queue of a key while the calls of this process change it, one after the other, before it is written. The cost of
 * a call does not grow with the number of holders.
 */
export class QueueDraft {
  /** Whether the queue has to be written. Even one that does not change gets a new version then. */
  isChanged = false;
  private hasNews = false;
  /** The version that the store has. null: no value. */
  readonly version: Version | null;
  private readonly living = new Map<string, Entry>();
  /** Evicted claims whose processes may not know it yet. */
  private readonly evicted = new Map<string, Entry>();
  private readonly expired = new Set<string>();
  /** The claims that join with the next write. */
  private readonly joining = { count: 0, hasExclusive: false };
  /** The claims that hold the key. undefined: not known since a claim was removed. */
  private holding: SharingSet<Entry> | undefined;

  constructor(
    private readonly queue: KnownQueue,
    private readonly leases: Leases,
  ) {
    this.version = queue.version;
    for (const entry of queue.entries) {
      if (leases.leftMs(queue, entry) <= 0) this.expired.add(entry.id);
      else (entry.evicted ? this.evicted : this.living).set(entry.id, entry);
    }
  }

  /**
   * Whether the write may matter to another process: a claim has left the queue, or its lease now has another duration.
   */
  get isNews(): boolean {
    return this.hasNews && this.living.size + this.evicted.size > 0;
  }

  /** Returns what to write. */
  get entries(): readonly Entry[] {
    return [...this.living.values(), ...this.evicted.values()];
  }

  /** The claims in the queue, front first. */
  get claims(): readonly Entry[] {
    return [...this.living.values()];
  }

  get(id: string): Entry | undefined {
    return this.living.get(id);
  }

  isEvicted(id: string): boolean {
    return this.evicted.has(id);
  }

  isHeld(id: string): boolean {
    const entry = this.living.get(id);
    return entry !== undefined && this.holdingClaims().has(entry);
  }

  /** Returns the claims ahead of this one. */
  aheadOf(id: string): readonly Entry[] {
    const ahead: Entry[] = [];
    for (const entry of this.living.values()) {
      if (entry.id === id) break;
      ahead.push(entry);
    }
    return ahead;
  }

  /**
   * Returns the ordinal for a claim that joins; undefined if it needs a write of its own. Only claims with a limit can
   * join together, because the ordinal takes the bits of the fencing token that count the hand-offs of an exclusive
   * claim.
   */
  nextOrdinal(maxHolders: number): number | undefined {
    const { count, hasExclusive } = this.joining;
    if (count === 0) return 0;
    return hasExclusive || maxHolders === 1 || count > MAX_ORDINAL ? undefined : count;
  }

  /** Returns whether a claim that joins now holds the key. */
  admits(maxHolders: number): boolean {
    const holding = this.holdingClaims();
    return holding.size === this.living.size && holding.canAdmit(maxHolders);
  }

  /** Returns after how many milliseconds the first of these claims may expire. */
  firstExpiryMs(entries: readonly Entry[]): number {
    return Math.min(...entries.map((entry) => this.leases.leftMs(this.queue, entry)));
  }

  join(entry: Entry): void {
    if (this.admits(entry.maxHolders)) this.holding!.add(entry);
    this.living.set(entry.id, entry);
    this.joining.count += 1;
    this.joining.hasExclusive ||= entry.maxHolders === 1;
    this.isChanged = true;
  }

  /** Restarts the lease of a claim with this duration. */
  renew(id: string, leaseMs: number): void {
    const entry = this.living.get(id)!;
    const renewed = { ...entry, heartbeat: THIS_WRITE, silentMs: 0, leaseMs };
    this.living.set(id, renewed);
    if (this.holding?.has(entry)) {
      this.holding.delete(entry);
      this.holding.add(renewed);
    }
    this.isChanged = true;
    this.hasNews ||= leaseMs !== entry.leaseMs;
  }

  /** Removes a claim from the store, also an expired or evicted one. Returns whether it was there. */
  remove(id: string): boolean {
    const wasLiving = this.living.delete(id);
    if (wasLiving) this.holding = undefined;
    const wasThere = wasLiving || this.evicted.delete(id) || this.expired.has(id);
    this.isChanged ||= wasThere;
    this.hasNews ||= wasThere;
    return wasThere;
  }

  evict(id: string): void {
    const entry = this.living.get(id)!;
    this.remove(id);
    this.evicted.set(id, { ...entry, evicted: true });
  }

  /**
   * Removes the expired claims from the store, because an answer relies on it. Should one of them be alive, its write
   * or this one fails.
   */
  removeExpired(): void {
    this.isChanged ||= this.expired.size > 0;
    this.hasNews ||= this.expired.size > 0;
  }

  private holdingClaims(): SharingSet<Entry> {
    if (this.holding !== undefined) return this.holding;
    this.holding = new SharingSet();
    for (const entry of this.living.values()) {
      if (!this.holding.canAdmit(entry.maxHolders)) break;
      this.holding.add(entry);
    }
    return this.holding;
  }
}
