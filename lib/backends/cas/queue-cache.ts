import type { Clock } from '../../core/clock.js';
import { decodeQueue, type ClaimEntry } from './queue-codec.js';
import type { Version, VersionedValue } from './cas-store.interface.js';
import { TransientMap } from '../../core/utils/transient-map.js';

/** When a request to the store was sent and when its response arrived, by this process's monotonic clock. */
export interface RoundTrip {
  readonly sentAt: number;
  readonly receivedAt: number;
}

/**
 * The maximum number of cached queues. The cache may exceed it to keep the queues in which claims of this process wait.
 * A cache miss costs one more request.
 */
const MAX_QUEUES = 10_000;

/** A queue as this process last saw it. */
export interface CachedQueue {
  /** The version of the stored value, or null if the store has no value for the key. */
  readonly version: Version | null;
  readonly entries: readonly ClaimEntry[];
  /** When this process first saw the current heartbeat of each claim, by claim id. */
  readonly observations: ReadonlyMap<string, Observation>;
}

/** The first time that this process saw a heartbeat. The lease of the claim is counted from this observation. */
interface Observation {
  readonly heartbeat: Version;
  /** The request that returned or wrote the heartbeat. */
  readonly roundTrip: RoundTrip;
  /** The minimum age of the heartbeat when it was first seen, in milliseconds. */
  readonly heartbeatAgeMs: number;
}

const EMPTY_QUEUE: CachedQueue = { version: null, entries: [], observations: new Map() };

/**
 * Caches the queues that this process has read or written, for two purposes:
 * - A write is based on the cached queue, which saves a read. If the cache is stale, the write fails with a conflict
 *   and returns the current queue.
 * - The cache records when each heartbeat was first seen. A claim has expired if its heartbeat has not changed for the
 *   claim's `leaseMs`.
 */
export class QueueCache {
  private readonly queues = new TransientMap<string, CachedQueue>();

  constructor(
    private readonly clock: Clock,
    private readonly hasLocalClaims: (key: string) => boolean,
  ) {}

  /** Returns the cached queue, or an empty queue if the key is not cached. */
  get(key: string): CachedQueue {
    return this.queues.get(key) ?? EMPTY_QUEUE;
  }

  /** Decodes and caches a value that the store has just returned. */
  setFromStore(key: string, current: VersionedValue | null, roundTrip: RoundTrip): CachedQueue {
    return this.set(key, current?.version ?? null, current === null ? [] : decodeQueue(key, current), roundTrip);
  }

  /** Caches a queue that was just read or written. An empty queue is removed from the cache. */
  set(key: string, version: Version | null, entries: readonly ClaimEntry[], roundTrip: RoundTrip): CachedQueue {
    const { observations: previous } = this.get(key);
    const wallTime = this.clock.wall();
    const observations = new Map(
      entries.map(({ id, hasExactLease, heartbeat, heartbeatAgeMs, since }) => {
        const observation = previous.get(id);
        if (observation?.heartbeat === heartbeat) return [id, observation];
        // A heartbeat cannot be older than its claim. Capping the age keeps new claims from expiring when the store's
        // clock is set forward.
        const cappedAgeMs = hasExactLease ? heartbeatAgeMs : Math.min(heartbeatAgeMs, wallTime - since);
        return [id, { heartbeat, roundTrip, heartbeatAgeMs: cappedAgeMs }];
      }),
    );
    const queue = entries.length === 0 ? EMPTY_QUEUE : { version, entries, observations };
    this.queues.delete(key);
    if (queue !== EMPTY_QUEUE) this.queues.set(key, queue);
    if (this.queues.size > MAX_QUEUES) this.dropOldest();
    return queue;
  }

  /**
   * Drops the least recently updated queue, unless a claim of this process waits in it. Without the queue's
   * observations, the waiting claim would start to count the lease of a crashed holder from zero again.
   */
  private dropOldest(): void {
    const [key, queue] = this.queues.getFirstEntry()!;
    this.queues.delete(key);
    if (this.hasLocalClaims(key)) this.queues.set(key, queue);
  }
}
