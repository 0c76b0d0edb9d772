import type { Clock } from '../../core/clock.js';
import { decodeQueue, type Entry } from './queue-codec.js';
import type { Version, VersionedValue } from './cas-store.interface.js';

/** A call to the store: when it was sent and when its answer arrived, by the clock of this process. */
export interface Exchange {
  readonly sentAt: number;
  readonly receivedAt: number;
}

/** How many queues are remembered, apart from those that a claim waits for. A forgotten one costs a read. */
const MAX_QUEUES = 10_000;

/** A queue as this process last saw it. */
export interface KnownQueue {
  /** null: the store has no value for the key. */
  readonly version: Version | null;
  readonly entries: readonly Entry[];
  /** By claim id: the exchange that first showed the present heartbeat of the claim. */
  readonly sightings: ReadonlyMap<string, Sighting>;
}

interface Sighting {
  readonly heartbeat: Version;
  readonly seen: Exchange;
  /** For how long its process had been silent by then, at least, in milliseconds. */
  readonly silentMs: number;
}

const EMPTY: KnownQueue = { version: null, entries: [], sightings: new Map() };

/**
 * Remembers the queues that this process has seen. A write is based on the remembered queue, and a conflict shows the
 * present one. And a heartbeat that has not changed for a whole lease shows that a claim has expired.
 */
export class KnownQueues {
  private readonly queues = new Map<string, KnownQueue>();

  constructor(
    private readonly clock: Clock,
    private readonly isAwaited: (key: string) => boolean,
  ) {}

  /** Returns the queue as it was last seen. One that was never seen is taken for empty. */
  recall(key: string): KnownQueue {
    return this.queues.get(key) ?? EMPTY;
  }

  /** Remembers the queue that the store has just returned. */
  learn(key: string, current: VersionedValue | null, seen: Exchange): KnownQueue {
    return this.keep(key, current?.version ?? null, current === null ? [] : decodeQueue(key, current), seen);
  }

  /** Remembers the queue that was just written. The store has no value for an empty one. */
  keep(key: string, version: Version | null, entries: readonly Entry[], seen: Exchange): KnownQueue {
    const { sightings: before } = this.recall(key);
    const wall = this.clock.wall();
    const sightings = new Map(
      entries.map(({ id, hasExactLease, heartbeat, silentMs, since }) => {
        const sighting = before.get(id);
        if (sighting?.heartbeat === heartbeat) return [id, sighting];
        // No claim is silent for longer than it exists. So if the clock of the store was set forward, the claims that
        // joined shortly before do not expire.
        return [id, { heartbeat, seen, silentMs: hasExactLease ? silentMs : Math.min(silentMs, wall - since) }];
      }),
    );
    const queue = entries.length === 0 ? EMPTY : { version, entries, sightings };
    this.queues.delete(key);
    if (queue !== EMPTY) this.queues.set(key, queue);
    if (this.queues.size > MAX_QUEUES) this.forgetOldest();
    return queue;
  }

  /** Otherwise a waiting claim would begin to count the lease of a crashed holder again and again. */
  private forgetOldest(): void {
    const [key, queue] = this.queues.entries().next().value!;
    this.queues.delete(key);
    if (this.isAwaited(key)) this.queues.set(key, queue);
  }
}
