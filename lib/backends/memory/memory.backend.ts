import { decideReservation } from '../../core/contract/decide-reservation.js';
import type {
  BackendClaim,
  ClaimRequest,
  ClaimStatus,
  LockBackend,
  QueueEntry,
  RenewResult,
  WithdrawResult,
  ReservationRequest,
  ReservationResponse,
} from '../../core/contract/lock-backend.interface.js';
import type { RecordStore } from '../../core/contract/record-store.interface.js';
import { SharingSet } from '../../core/contract/sharing-set.js';
import { LockLostError } from '../../errors/lock-lost.error.js';
import { type Clock, systemClock } from '../../utils/clock.js';
import { INSPECT } from '../../utils/hide-from-loggers.js';
import { CLOCK_RULE, type OptionRules, validateOptions } from '../../utils/validate-options.js';
import { ExpiringKeys } from './expiring-keys.js';
import { MemoryRecords } from './memory-records.js';

interface MemoryDependencies {
  readonly clock?: Clock;
  /** Whether claims expire after their lease, as they do on a server. Default: false. */
  readonly expires?: boolean;
}

const OPTION_RULES: OptionRules<MemoryDependencies> = {
  clock: CLOCK_RULE,
  expires: ['true or false', (value) => typeof value === 'boolean', { isInternal: true }],
};

/** A claim or a reservation in a queue. */
interface Entry {
  readonly request: ClaimRequest;
  readonly maxHolders: number;
  sequence: bigint;
  readonly since: number;
  expiresAt: number;
  notify: ((status?: ClaimStatus) => void) | undefined;
}

/** The reservation of a key. Its entry is the only holder, or the first waiter while a run is in front of it. */
interface QueuedReservation {
  readonly entry: Entry;
  readonly owner: string;
  revision: number;
  /** The expiry in milliseconds since 1970, for display. `entry.expiresAt` decides when the reservation ends. */
  wallExpiresAt: number;
}

/**
 * The queue of one key. Holders are stored separately, so that admitting or removing a holder does not scan the other
 * holders.
 */
interface Queue {
  /** All claims by ID, in order of arrival. */
  readonly entries: Map<string, Entry>;
  readonly holders: SharingSet<Entry>;
  /** The claims behind the holders, in order of arrival. */
  readonly waiters: Set<Entry>;
  reservation: QueuedReservation | undefined;
}

/**
 * Stores locks in the memory of this process. Other processes do not see them, so use this backend only in tests, or if
 * the application runs as a single process. `LockModule` uses this backend if you do not set `backend`.
 * Each instance has its own locks, so two Nest applications in one process share locks only if they get the same one.
 *
 * The locks never expire, regardless of `leaseMs`, because the backend and the holders run in the same process and can
 * only crash together. Reservations expire after their `ttlMs`, and are lost when the process ends.
 */
export class MemoryBackend implements LockBackend {
  readonly name: string = 'memory';
  readonly records: RecordStore;
  private readonly queues = new Map<string, Queue>();
  private readonly clock: Clock;
  private readonly shouldExpire: boolean;
  /** The IDs of evicted claims that have not been withdrawn yet. */
  private readonly evictedIds = new Set<string>();
  private readonly reservedKeys = new ExpiringKeys((key) => this.pruneQueue(key));
  private lastSequence = 0;

  constructor();
  /** @internal For the simulation and for TestingBackend. */
  constructor(dependencies: MemoryDependencies);
  constructor(dependencies: MemoryDependencies = {}) {
    validateOptions(dependencies, OPTION_RULES, 'MemoryBackend');
    this.clock = dependencies.clock ?? systemClock;
    this.shouldExpire = dependencies.expires ?? false;
    this.records = new MemoryRecords(this.clock);
  }

  /** @internal Returns what a logger prints. */
  toJSON(): object {
    return { backend: this.name };
  }

  /** @internal */
  [INSPECT](): object {
    return this.toJSON();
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

  updateReservation(request: ReservationRequest): ReservationResponse {
    this.reservedKeys.sweep();
    const isApplied = this.applyReservationRequest(request);
    const queue = this.queues.get(request.key);
    const entry = queue?.reservation?.entry ?? queue?.holders.first;
    return { isApplied, entry: queue && entry && this.describeEntry(queue, entry) };
  }

  async inspect(key: string): Promise<readonly QueueEntry[]> {
    const queue = this.pruneQueue(key) ?? createQueue();
    return [...queue.entries.values()].map((entry) => this.describeEntry(queue, entry));
  }

  async *list({ prefix = '' }: { readonly prefix?: string } = {}): AsyncIterable<string> {
    for (const key of [...this.queues.keys()]) {
      if (key.startsWith(prefix) && this.pruneQueue(key) !== undefined) yield key;
    }
  }

  async evict(key: string, id: string): Promise<boolean> {
    const queue = this.pruneQueue(key);
    const entry = queue?.entries.get(id);
    if (queue === undefined || entry === undefined) return false;
    // A reservation belongs to no process, so nobody would withdraw its ID.
    if (entry !== queue.reservation?.entry) this.evictedIds.add(id);
    this.removeEntry(queue, entry);
    entry.notify?.();
    return true;
  }

  private attempt(request: ClaimRequest, enqueue: boolean, notify: Entry['notify']): ClaimStatus {
    const queue = this.pruneQueue(request.key) ?? createQueue();
    if (this.evictedIds.size > 0 && this.evictedIds.has(request.id)) throw new LockLostError(request.key, 'forced');
    const entry =
      queue.entries.get(request.id) ??
      (request.reservationSequence === undefined ? this.addEntry(queue, request) : this.addRun(queue, request));
    if (entry === undefined) return { held: false, ahead: queue.entries.size, retryAfterMs: request.leaseMs / 2 };
    entry.notify = notify;
    entry.expiresAt = this.clock.now() + this.getGrantedLeaseMs(request.leaseMs);
    const status = this.getStatus(queue, entry);
    if (!status.held && !enqueue) this.removeEntry(queue, entry);
    return status;
  }

  private renew(request: ClaimRequest, leaseMs: number): RenewResult {
    const queue = this.pruneQueue(request.key);
    const entry = queue?.entries.get(request.id);
    if (entry === undefined || !queue?.holders.has(entry)) return this.evictedIds.has(request.id) ? 'evicted' : 'lost';
    entry.expiresAt = this.clock.now() + this.getGrantedLeaseMs(leaseMs);
    return 'renewed';
  }

  private withdraw({ key, id }: ClaimRequest): WithdrawResult {
    if (this.evictedIds.size > 0 && this.evictedIds.delete(id)) return 'evicted';
    const queue = this.pruneQueue(key);
    const entry = queue?.entries.get(id);
    if (queue === undefined || entry === undefined) return false;
    this.removeEntry(queue, entry);
    return true;
  }

  private getGrantedLeaseMs(leaseMs: number): number {
    return this.shouldExpire ? leaseMs : Infinity;
  }

  /** Carries out the decision of `decideReservation`, and returns whether it changed anything. */
  private applyReservationRequest(request: ReservationRequest): boolean {
    const queue = this.pruneQueue(request.key) ?? createQueue();
    const { reservation } = queue;
    const current = reservation && { ...reservation, sequence: reservation.entry.sequence };
    const decision = decideReservation(request, queue.entries.size === 0, current);
    if (decision === 'create' && request.type === 'reserve') {
      const { key, id, process: description, owner, ttlMs } = request;
      const entry = this.addEntry(queue, { key, id, process: description, maxHolders: 1, leaseMs: ttlMs });
      queue.reservation = { entry, owner, revision: 0, wallExpiresAt: 0 };
      this.reservedKeys.add(key);
      this.setExpiry(queue, queue.reservation, ttlMs);
    } else if (decision !== 'none' && reservation !== undefined) {
      reservation.revision += 1;
      if (decision === 'remove') this.removeEntry(queue, reservation.entry);
      else if (request.type === 'change') this.setExpiry(queue, reservation, request.ttlMs);
    }
    return decision !== 'none';
  }

  private setExpiry(queue: Queue, reservation: QueuedReservation, ttlMs: number): void {
    const { entry } = reservation;
    const previousExpiresAt = entry.expiresAt;
    entry.expiresAt = this.clock.now() + ttlMs;
    reservation.wallExpiresAt = this.clock.wall() + ttlMs;
    // The waiters have scheduled their next attempts by the previous expiry.
    if (entry.expiresAt < previousExpiresAt) for (const waiter of [...queue.waiters]) waiter.notify?.();
  }

  /**
   * Adds the claim of a run in front of its reservation. Returns undefined if that reservation does not hold the key.
   * The waiters get new sequence numbers, because they are granted after the run.
   */
  private addRun(queue: Queue, request: ClaimRequest): Entry | undefined {
    const reserved = queue.reservation?.entry;
    if (reserved === undefined || reserved.sequence !== request.reservationSequence || !queue.holders.has(reserved)) {
      return undefined;
    }
    const previousEntries = [...queue.entries.values()];
    queue.entries.clear();
    queue.holders.delete(reserved);
    queue.waiters.clear();
    const run = this.addEntry(queue, request);
    for (const entry of previousEntries) {
      if (entry !== reserved) entry.sequence = this.nextSequence(run.since);
      queue.entries.set(entry.request.id, entry);
      queue.waiters.add(entry);
    }
    return run;
  }

  /**
   * Returns the time in microseconds since 1970, so that sequence numbers keep increasing across restarts. If the clock
   * has not advanced, the previous sequence number is incremented instead.
   */
  private nextSequence(wallTime: number): bigint {
    this.lastSequence = Math.max(this.lastSequence + 1, Math.floor(wallTime * 1000));
    return BigInt(this.lastSequence);
  }

  /** Adds a claim to the end of the queue. */
  private addEntry(queue: Queue, request: ClaimRequest): Entry {
    const since = this.clock.wall();
    const sequence = this.nextSequence(since);
    const { maxHolders } = request;
    const entry: Entry = { request, maxHolders, sequence, since, expiresAt: 0, notify: undefined };
    if (queue.entries.size === 0) this.queues.set(request.key, queue);
    queue.entries.set(request.id, entry);
    if (queue.waiters.size === 0 && queue.holders.canAdmit(entry.maxHolders)) queue.holders.add(entry);
    else queue.waiters.add(entry);
    return entry;
  }

  private removeEntry(queue: Queue, entry: Entry): void {
    queue.entries.delete(entry.request.id);
    queue.holders.delete(entry);
    queue.waiters.delete(entry);
    if (queue.reservation?.entry === entry) {
      queue.reservation = undefined;
      this.reservedKeys.delete(entry.request.key);
    }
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
    for (const entry of admitted) entry.notify?.(this.getStatus(queue, entry));
  }

  /** Removes the expired entries of a key, and returns its queue. Returns undefined if the key has no entries. */
  private pruneQueue(key: string): Queue | undefined {
    const queue = this.queues.get(key);
    if (queue === undefined || (!this.shouldExpire && queue.reservation === undefined)) return queue;
    const now = this.clock.now();
    for (const entry of queue.entries.values()) if (entry.expiresAt <= now) this.removeEntry(queue, entry);
    // Look the key up in `queues` again. The queue may have been deleted, and a notified claim may have created a new
    // one.
    return this.queues.get(key);
  }

  private describeEntry({ holders, reservation }: Queue, entry: Entry): QueueEntry {
    const { maxHolders, sequence, since, expiresAt } = entry;
    const { id, process: description } = entry.request;
    const state = { held: holders.has(entry), leaseLeftMs: expiresAt - this.clock.now() };
    const described = {
      id,
      maxHolders,
      sequence,
      since,
      ...state,
      ...(description !== undefined && { process: description }),
    };
    if (reservation?.entry !== entry) return described;
    const { owner, revision, wallExpiresAt } = reservation;
    return { ...described, reservation: { owner, revision, expiresAt: wallExpiresAt } };
  }

  private getStatus({ entries, holders }: Queue, entry: Entry): ClaimStatus {
    const { sequence, request } = entry;
    if (holders.has(entry)) return { held: true, sequence, leaseMs: this.getGrantedLeaseMs(request.leaseMs) };
    const now = this.clock.now();
    let ahead = 0;
    // A waiting claim expires unless it makes further attempts. So let the claim retry after half of its lease, or
    // sooner if a claim ahead expires before then.
    let retryAfterMs = request.leaseMs / 2;
    for (const other of entries.values()) {
      if (other === entry) break;
      ahead += 1;
      retryAfterMs = Math.min(retryAfterMs, other.expiresAt - now);
    }
    return { held: false, ahead, sequence, retryAfterMs: Math.max(1, retryAfterMs) };
  }
}

function createQueue(): Queue {
  return { entries: new Map(), holders: new SharingSet(), waiters: new Set(), reservation: undefined };
}
