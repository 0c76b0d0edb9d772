import type { Clock } from '../../utils/clock.js';
import { LONG_STANDSTILL_MS } from './poll-schedule.js';

/** Up to this size, a queue on MongoDB is faster with notifications. See docs/adr/0021-performance-limits.md. */
const MAX_WATCHED_QUEUE_SIZE = 64;
/** With more waiting claims, the polls of a process would cost more than its one connection for notifications. */
const MAX_POLLING_CLAIMS = 4;
/** If the next holder has polled in vain for this long, it is worth opening that connection. */
const MAX_NEXT_HOLDER_POLL_MS = 1_000;

/** What an attempt has found out about a waiting claim. */
interface WaitingState {
  /** The number of holders and waiters. */
  readonly queueSize: number;
  /** How many claims must leave before this one is granted. */
  readonly departures: number;
  readonly isWatching: boolean;
}

/**
 * Chooses between notifications and polling for the claims of one process, on a store that has both `watch` and
 * `readHeads`. There, each process that watches slows down all writes. So the claims of a queue that is long, or has
 * stood still for long, poll, except for the one that is next behind a slow holder.
 */
export class WatchPolicy {
  /** The position of each waiting claim, and since when it has had that position, by the monotonic clock. */
  private readonly positions = new Map<object, { readonly departures: number; readonly since: number }>();

  constructor(private readonly clock: Clock) {}

  /** Counts the claim as waiting until `forget` is called, and returns whether it should watch the store now. */
  shouldWatch(claim: object, { queueSize, departures, isWatching }: WaitingState): boolean {
    const now = this.clock.now();
    const previous = this.positions.get(claim);
    const since = previous?.departures === departures ? previous.since : now;
    this.positions.set(claim, { departures, since });
    if (this.positions.size > MAX_POLLING_CLAIMS) return true;
    if (queueSize <= MAX_WATCHED_QUEUE_SIZE && now - since < LONG_STANDSTILL_MS) return true;
    return departures === 1 && (isWatching || now - since > MAX_NEXT_HOLDER_POLL_MS);
  }

  forget(claim: object): void {
    this.positions.delete(claim);
  }
}
