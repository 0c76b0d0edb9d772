import type { LockRequest } from './options.js';
import type { Runtime } from './runtime.js';
import { whenAborted } from './utils/abort.js';
import type { Timer } from './utils/timer-heap.js';

/** How often a late caller is checked, in milliseconds. A check that comes later than that shows a blocked event loop. */
const STEP_MS = 100;

/** A caller that waits for a value, until a deadline or until its signal aborts. */
export class Caller<T> {
  readonly joinedAt: number;
  isSettled = false;
  private isLimited = false;
  private timer: Timer | undefined = undefined;
  private stopListening: (() => void) | undefined = undefined;

  constructor(
    protected readonly runtime: Runtime,
    readonly request: LockRequest,
    private readonly resolvePromise: (value: T) => void,
    private readonly rejectPromise: (reason: unknown) => void,
  ) {
    this.joinedAt = runtime.clock.now();
  }

  get waitedMs(): number {
    return this.runtime.clock.now() - this.joinedAt;
  }

  /**
   * Calls `aborted` when the signal of the caller aborts, at once if it has. Calls `timeUp` when `waitMs` is over, and from
   * then on every `STEP_MS` until the caller is settled. `isOver`: `backendTimeoutMs` is over, too. If the event loop was
   * blocked, answers may wait to be read. So a pause counts as one step, however long it was.
   */
  limitWait(aborted: (reason: unknown) => void, timeUp: (isOver: boolean) => void): void {
    const { clock, timers } = this.runtime;
    const { waitMs, backendTimeoutMs, signal } = this.request;
    if (this.isSettled || this.isLimited) return;
    this.isLimited = true;
    if (signal !== undefined) this.stopListening = whenAborted(signal, aborted);
    if (this.isSettled || waitMs === Infinity) return;
    const wait = (due: number, leftMs: number, wasTold = false): void => {
      this.timer = timers.set(due, true, () => {
        const wasBlocked = clock.now() - due >= STEP_MS / 2;
        const isDue = !wasBlocked || leftMs <= 0;
        if (isDue) timeUp(leftMs <= 0 && wasTold);
        if (!this.isSettled) wait(clock.now() + STEP_MS, leftMs - STEP_MS, wasTold || isDue);
      });
    };
    wait(this.joinedAt + waitMs, backendTimeoutMs);
  }

  resolve(value: T): void {
    this.settle();
    this.resolvePromise(value);
  }

  reject(reason: unknown): void {
    this.settle();
    this.rejectPromise(reason);
  }

  private settle(): void {
    this.isSettled = true;
    if (this.timer !== undefined) this.runtime.timers.cancel(this.timer);
    this.stopListening?.();
  }
}
