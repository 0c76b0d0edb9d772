import type { Timer } from '../../utils/timer-heap.js';
import type { Runtime } from '../runtime/runtime.js';

/** The shortest time between two looks at the holders. It exceeds the hand-off window, in which callers share a claim. */
const MIN_INTERVAL_MS = 200;
/** The time grows with the queue, so that its waiters together do not send more requests if there are more of them. */
const INTERVAL_PER_CLAIM_MS = 20;

/**
 * Finds out whether the queue of a key stands still, which is the case if two looks in a row find the same holders. It
 * looks only while it has listeners, and a wait that is shorter than `MIN_INTERVAL_MS` costs no request.
 */
export class StallDetector {
  private readonly listeners = new Set<() => void>();
  private timer: Timer | undefined = undefined;
  private isLooking = false;
  /** The IDs of the claims that held the key at the last look. */
  private holderIds: string | undefined = undefined;

  /** @param countAhead Returns how many claims were last known to be ahead of this process. */
  constructor(
    private readonly runtime: Runtime,
    private readonly key: string,
    private readonly countAhead: () => number,
  ) {}

  /** Calls `listener` after each look that finds the queue standing still. Returns a function that removes it. */
  addListener(listener: () => void): () => void {
    this.listeners.add(listener);
    if (this.listeners.size === 1 && !this.isLooking) this.scheduleLook(this.runtime.clock.now());
    return () => {
      if (this.listeners.delete(listener) && this.listeners.size === 0) this.runtime.timers.cancel(this.timer);
    };
  }

  private scheduleLook(since: number, intervalMs = MIN_INTERVAL_MS): void {
    this.timer = this.runtime.timers.set(since + intervalMs, false, () => {
      // The length of the queue is not known yet when a wait begins.
      const neededMs = INTERVAL_PER_CLAIM_MS * this.countAhead();
      if (neededMs > intervalMs) this.scheduleLook(since, neededMs);
      else void this.look();
    });
  }

  private async look(): Promise<void> {
    this.isLooking = true;
    const holderIds = await this.readHolderIds();
    if (holderIds !== undefined && holderIds === this.holderIds) for (const listener of this.listeners) listener();
    this.holderIds = holderIds;
    this.isLooking = false;
    if (this.listeners.size > 0) this.scheduleLook(this.runtime.clock.now());
  }

  private async readHolderIds(): Promise<string | undefined> {
    try {
      const entries = await this.runtime.backend.inspect(this.key);
      return entries.flatMap(({ held, id }) => (held ? id : [])).join();
    } catch {
      // The claims of the waiters report a failure of the backend.
      return undefined;
    }
  }
}
