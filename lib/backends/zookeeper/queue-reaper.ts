import type { TimerHandle, Clock } from '../../core/clock.js';
import { flights } from './zookeeper-client.js';
import type { SessionPool } from './session-pool.js';
import { within } from './session-dependencies.js';

const CHECK_EVERY_MS = 5_000;
/** The requests of callers wait behind a flight, so the flights are small. */
const QUEUES_PER_FLIGHT = 50;
const CLOSE_WITHIN_MS = 1_000;

/**
 * Deletes queues that claims of this process have left. Otherwise each key that was ever locked would have a node until
 * the server deletes it, and the server deletes only 10,000 a minute by default.
 *
 * A queue is deleted when this process has not used it between two checks. So a key that is locked often keeps its
 * queue, and no claim on it needs the round trip that creates one. The server refuses to delete a queue that has
 * claims. A claim that joins just after the deletion creates the queue again.
 *
 * What is left to the server: the queues of processes that crashed or lost their connection.
 */
export class UnusedQueues {
  /** Paths of the queues that were left since the latest check, and of those that were left before it. */
  private recent = new Set<string>();
  private older = new Set<string>();
  private timer: TimerHandle | undefined;

  constructor(
    private readonly sessions: SessionPool,
    private readonly clock: Clock,
  ) {}

  /** Whether a claim of this process has left the queue in the last seconds, so that it probably exists. */
  has(path: string): boolean {
    return this.recent.has(path) || this.older.has(path);
  }

  /** Must be called when a claim of this process has left the queue. */
  add(path: string): void {
    this.older.delete(path);
    this.recent.add(path);
    this.timer ??= this.checkLater();
  }

  /** Deletes all queues that are empty now. Gives up after a second, or at once if there is no connection. */
  async close(): Promise<void> {
    this.timer?.cancel();
    const deleting = this.delete([...this.older, ...this.recent]);
    await within(this.clock, CLOSE_WITHIN_MS, deleting).catch(() => undefined);
  }

  private checkLater(): TimerHandle {
    const alarm = this.clock.setTimeout(() => {
      const unused = [...this.older];
      this.older = this.recent;
      this.recent = new Set();
      this.timer = this.older.size > 0 ? this.checkLater() : undefined;
      this.delete(unused).catch(() => undefined);
    }, CHECK_EVERY_MS);
    alarm.unref();
    return alarm;
  }

  private async delete(paths: readonly string[]): Promise<void> {
    for (const flight of flights(paths, QUEUES_PER_FLIGHT)) {
      const session = this.sessions.connected;
      if (session === undefined) return;
      await session.ask((client) => Promise.all(flight.map((path) => client.delete(path))));
    }
  }
}
