import {
  type BackendClaim,
  type ClaimRequest,
  type ClaimStatus,
  type LockBackend,
  type QueueEntry,
  type RenewResult,
  REPORT_LIFETIME_MS,
  type StoredReport,
} from '../../core/lock-backend.interface.js';
import { type Clock, systemClock } from '../../core/clock.js';
import { LockLostError } from '../../errors/lock-lost.error.js';
import { SharingSet } from '../../core/sharing-set.js';

/** A claim in a queue. */
interface Entry {
  readonly request: ClaimRequest;
  readonly maxHolders: number;
  readonly sequence: bigint;
  readonly since: number;
  leaseEndsAt: number;
  notify: ((status?: ClaimStatus) => void) | undefined;
}

/** The queue of one key. The cost of a call does not grow with the number of holders. */
interface Queue {
  /** All claims by their ids, in order of arrival. */
  readonly entries: Map<string, Entry>;
  readonly holders: SharingSet<Entry>;
  /** The claims behind the holders, in order of arrival. */
  readonly waiters: Set<Entry>;
}

/**
 * Keeps locks in the memory of this process. Other processes do not see them, so use it only if the application runs as
 * one process, and in tests. LockModule uses it if you set no other `backend`.
 *
 * The locks never expire, whatever `leaseMs` is, because their holders live in this process.
 */
export class MemoryBackend implements LockBackend {
  readonly name: string = 'memory';
  private readonly queues = new Map<string, Queue>();
  private readonly clock: Clock;
  private readonly expires: boolean;
  /** Ids of evicted claims, until they are withdrawn. */
  private readonly evicted = new Set<string>();
  /** By the ids of their lock managers, with the time at which they were written. */
  private readonly written = new Map<string, { readonly report: string; readonly at: number }>();
  private lastSequence = 0;

  /**
   * `dependencies` are for tests and simulations. With `expires: true`, claims expire after their lease, as on a server.
   * Default: false.
   */
  constructor(dependencies: { readonly clock?: Clock; readonly expires?: boolean } = {}) {
    this.clock = dependencies.clock ?? systemClock;
    this.expires = dependencies.expires ?? false;
  }

  claim(request: ClaimRequest): BackendClaim {
    let notify: Entry['notify'];
    return {
      attempt: ({ enqueue }) => this.attempt(request, enqueue, notify),
      renew: (leaseMs) => this.renew(request, leaseMs),
      withdraw: () => this.withdraw(request),
      watch: (listener) => {
        notify = listener;
        return () => {
          notify = undefined;
          const entry = this.queues.get(request.key)?.entries.get(request.id);
          if (entry?.notify === listener) entry.notify = undefined;
        };
      },
    };
  }

  async inspect(key: string): Promise<readonly QueueEntry[]> {
    const { entries, holders } = this.living(key) ?? newQueue();
    return [...entries.values()].map((entry) => {
      const { maxHolders, sequence, since, leaseEndsAt } = entry;
      const { id, owner } = entry.request;
      const state = { held: holders.has(entry), leaseLeftMs: leaseEndsAt - this.clock.now() };
      return { id, maxHolders, sequence, since, ...state, ...(owner !== undefined && { owner }) };
    });
  }

  async *list({ prefix = '' }: { readonly prefix?: string } = {}): AsyncIterable<string> {
    for (const key of [...this.queues.keys()]) {
      if (key.startsWith(prefix) && this.living(key) !== undefined) yield key;
    }
  }

  async evict(key: string, id: string): Promise<boolean> {
    const queue = this.living(key);
    const entry = queue?.entries.get(id);
    if (queue === undefined || entry === undefined) return false;
    this.evicted.add(id);
    this.remove(queue, entry);
    entry.notify?.();
    return true;
  }

  async writeReport(id: string, report: string | undefined): Promise<void> {
    if (report === undefined) this.written.delete(id);
    else this.written.set(id, { report, at: this.clock.now() });
  }

  async readReports(): Promise<readonly StoredReport[]> {
    const now = this.clock.now();
    const all = [...this.written.values()].map(({ report, at }) => ({ report, ageMs: now - at }));
    return all.filter(({ ageMs }) => ageMs < REPORT_LIFETIME_MS);
  }

  private attempt(request: ClaimRequest, enqueue: boolean, notify: Entry['notify']): ClaimStatus {
    const queue = this.living(request.key) ?? newQueue();
    if (this.evicted.size > 0 && this.evicted.has(request.id)) throw new LockLostError(request.key, 'forced');
    const entry = queue.entries.get(request.id) ?? this.join(queue, request);
    entry.notify = notify;
    entry.leaseEndsAt = this.clock.now() + this.leaseOf(request.leaseMs);
    const status = this.status(queue, entry);
    if (!status.held && !enqueue) this.remove(queue, entry);
    return status;
  }

  private renew(request: ClaimRequest, leaseMs: number): RenewResult {
    const entry = this.living(request.key)?.entries.get(request.id);
    if (entry === undefined) return this.evicted.has(request.id) ? 'evicted' : 'lost';
    entry.leaseEndsAt = this.clock.now() + this.leaseOf(leaseMs);
    return 'renewed';
  }

  private withdraw({ key, id }: ClaimRequest): boolean {
    if (this.evicted.size > 0) this.evicted.delete(id);
    const queue = this.living(key);
    const entry = queue?.entries.get(id);
    if (queue === undefined || entry === undefined) return false;
    this.remove(queue, entry);
    return true;
  }

  private leaseOf(leaseMs: number): number {
    return this.expires ? leaseMs : Infinity;
  }

  /**
   * Adds a claim. Its sequence is the time in microseconds since 1970, so that sequences rise over restarts. If the
   * clock has not advanced, it is the last sequence plus one.
   */
  private join(queue: Queue, request: ClaimRequest): Entry {
    const since = this.clock.wall();
    this.lastSequence = Math.max(this.lastSequence + 1, Math.floor(since * 1000));
    const sequence = BigInt(this.lastSequence);
    const { maxHolders } = request;
    const entry: Entry = { request, maxHolders, sequence, since, leaseEndsAt: 0, notify: undefined };
    if (queue.entries.size === 0) this.queues.set(request.key, queue);
    queue.entries.set(request.id, entry);
    if (queue.waiters.size === 0 && queue.holders.canAdmit(entry.maxHolders)) queue.holders.add(entry);
    else queue.waiters.add(entry);
    return entry;
  }

  private remove(queue: Queue, entry: Entry): void {
    queue.entries.delete(entry.request.id);
    queue.holders.delete(entry);
    queue.waiters.delete(entry);
    if (queue.entries.size === 0) this.queues.delete(entry.request.key);
    else this.admitWaiters(queue);
  }

  /** Grants the key to the waiters that may hold it now, and notifies them, so that they need no further request. */
  private admitWaiters(queue: Queue): void {
    const { holders, waiters } = queue;
    const admitted: Entry[] = [];
    for (const entry of waiters) {
      if (!holders.canAdmit(entry.maxHolders)) break;
      waiters.delete(entry);
      holders.add(entry);
      admitted.push(entry);
    }
    for (const entry of admitted) entry.notify?.(this.status(queue, entry));
  }

  /** Returns the queue without the claims whose lease has ended, or undefined if there is none. */
  private living(key: string): Queue | undefined {
    const queue = this.queues.get(key);
    if (queue === undefined || !this.expires) return queue;
    const now = this.clock.now();
    for (const entry of queue.entries.values()) if (entry.leaseEndsAt <= now) this.remove(queue, entry);
    // A claim that was notified may have joined a new queue.
    return this.queues.get(key);
  }

  private status({ entries, holders }: Queue, entry: Entry): ClaimStatus {
    const { sequence, request } = entry;
    if (holders.has(entry)) return { held: true, sequence, leaseMs: this.leaseOf(request.leaseMs) };
    const now = this.clock.now();
    let ahead = 0;
    // The claim expires unless it asks again, so it asks after half of its lease, or when a claim ahead expires.
    let retryAfterMs = request.leaseMs / 2;
    for (const other of entries.values()) {
      if (other === entry) break;
      ahead += 1;
      retryAfterMs = Math.min(retryAfterMs, other.leaseEndsAt - now);
    }
    return { held: false, ahead, sequence, retryAfterMs: Math.max(1, retryAfterMs) };
  }
}

function newQueue(): Queue {
  return { entries: new Map(), holders: new SharingSet(), waiters: new Set() };
}
