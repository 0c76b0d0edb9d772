import type { Timer } from '../../utils/timer-heap.js';
import type { Runtime } from '../runtime/runtime.js';

/** The usual time between two looks. It exceeds the hand-off window, in which several callers use one claim. */
const MIN_INTERVAL_MS = 200;
/** The time grows with the queue, so that its waiters together do not send more requests if there are more of them. */
const INTERVAL_PER_CLAIM_MS = 20;

/**
 * Finds out whether the queue of a key stands still, which is the case if a holder is there in two looks in a row. It
 * looks only while it has listeners, and a wait that is shorter than `MIN_INTERVAL_MS` costs no request.
 */
export class StallDetector {
  private readonly listeners = new Set<() => void>();
  private timer: Timer | undefined = undefined;
  private isLooking = false;
  /** The IDs of the claims and of the reservation that had the key at the last look. */
  private holderIds: ReadonlySet<string> = new Set();
  private wasStalled = false;

  /** @param countAhead Returns how many claims were last known to be ahead of this process. */
  constructor(
    private readonly runtime: Runtime,
    private readonly key: string,
    private readonly countAhead: () => number,
  ) {}

  /** Calls `listener` after each look that finds the queue standing still. Returns a function that removes it. */
  addListener(listener: () => void): () => void {
    this.listeners.add(listener);
    if (this.listeners.size === 1 && !this.isLooking) {
      // Otherwise the callers that wait for one earlier key would each keep it for an interval.
      if (this.wasStalled) void this.runtime.runDetached(() => this.look());
      else this.scheduleLook(this.runtime.clock.now());
    }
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
    this.wasStalled = holderIds.some((id) => this.holderIds.has(id));
    this.holderIds = new Set(holderIds);
    if (this.wasStalled) for (const listener of this.listeners) listener();
    this.isLooking = false;
    if (this.listeners.size > 0) this.scheduleLook(this.runtime.clock.now());
  }

  private async readHolderIds(): Promise<string[]> {
    try {
      const entries = await this.runtime.backend.inspect(this.key);
      return entries.flatMap(({ held, id, reservation }) => (held || reservation !== undefined ? id : []));
    } catch {
      // The claims of the waiters report a failure of the backend.
      return [];
    }
  }
}
