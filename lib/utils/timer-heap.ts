import type { Clock, TimerHandle } from './clock.js';

/** The part of a clock that a TimerHeap uses. */
export type TimerClock = Pick<Clock, 'now' | 'setTimeout' | 'isFaked'>;

/** A timer in a TimerHeap. */
export interface Timer {
  /** The monotonic time at which the timer fires, in milliseconds. */
  readonly dueAt: number;
  readonly keepsProcessAlive: boolean;
  /** The heap sets this to undefined when the timer fires or is canceled. */
  callback: (() => void) | undefined;
  /** The position of a pending timer in the heap. Only the heap changes it. */
  index: number;
}

/**
 * Keeps all timers of one lock manager in a binary heap, and sets a single system timer for the earliest of them.
 * Setting and clearing a Node.js timer for each lock cost up to 250 µs (docs/adr/0004).
 *
 * Most timers are canceled long before they are due. Canceling therefore leaves the system timer as it is, even if
 * the system timer then fires too early.
 *
 * A timer keeps the process alive only if a caller waits for that timer. No caller waits for the renewal timer of a
 * lease, so a process that has nothing else to do can exit, and its locks expire.
 *
 * @internal
 */
export class TimerHeap {
  private readonly heap: Timer[] = [];
  /** The number of timers that keep the process alive, or -Infinity after `unref`. */
  private refCount = 0;
  private systemTimer: TimerHandle | undefined;
  private systemTimerDueAt = Infinity;
  private isFiring = false;
  private lastLateMs = 0;

  /** @param runDetached Runs the callbacks of the timers. See `Runtime.runDetached`. */
  constructor(
    private readonly clock: TimerClock,
    private readonly runDetached: (callback: () => void) => void = (callback) => callback(),
  ) {}

  /** How late the system timer last fired, in milliseconds. The process was paused or blocked for that long. */
  get lateMs(): number {
    return this.lastLateMs;
  }

  /** Calls `callback` at the monotonic time `dueAt`. */
  set(dueAt: number, keepsProcessAlive: boolean, callback: () => void): Timer {
    const timer: Timer = { dueAt, keepsProcessAlive, callback, index: this.heap.length };
    if (this.mayMissSystemTimer()) this.systemTimerDueAt = Infinity;
    this.heap.push(timer);
    this.place(timer, timer.index);
    if (keepsProcessAlive) this.refCount += 1;
    if (dueAt < this.systemTimerDueAt) this.updateSystemTimer();
    else if (keepsProcessAlive && this.refCount === 1) this.systemTimer?.ref();
    return timer;
  }

  /** Calls `callback` after `delayMs`. */
  start(delayMs: number, keepsProcessAlive: boolean, callback: () => void): Timer {
    return this.set(this.clock.now() + delayMs, keepsProcessAlive, callback);
  }

  /** Cancels a timer. Returns false if it has already fired or been canceled. */
  cancel(timer: Timer | undefined): boolean {
    if (timer?.callback === undefined) return false;
    this.remove(timer);
    if (timer.keepsProcessAlive && this.refCount === 0) this.systemTimer?.unref();
    return true;
  }

  /** Fires all overdue timers now. After a pause of the process, this reveals which leases have expired. */
  runOverdue(): void {
    if (this.systemTimerDueAt > this.clock.now() || this.isFiring) return;
    this.systemTimer?.cancel();
    this.fireDetached();
  }

  /** Lets the process exit from now on, even if timers are pending. */
  unref(): void {
    this.refCount = -Infinity;
    this.systemTimer?.unref();
  }

  /**
   * Returns whether the system timer may not fire in the time of the running test. That test may have begun to fake the
   * timers, or an earlier one may have cleared or removed its fakes. A real timer stays while others wait for it.
   */
  private mayMissSystemTimer(): boolean {
    return this.systemTimer?.isOrphaned?.() === true || (this.heap.length === 0 && this.clock.isFaked?.() === true);
  }

  private fireDetached(): void {
    this.runDetached(() => this.fireDueTimers());
  }

  private fireDueTimers(): void {
    const now = this.clock.now();
    this.lastLateMs = Math.max(0, now - this.systemTimerDueAt);
    this.systemTimer = undefined;
    this.systemTimerDueAt = Infinity;
    this.isFiring = true;
    try {
      for (let next = this.heap[0]; next !== undefined && next.dueAt <= now; next = this.heap[0]) {
        const { callback } = next;
        this.remove(next);
        callback?.();
      }
    } finally {
      this.isFiring = false;
      this.updateSystemTimer();
    }
  }

  private updateSystemTimer(): void {
    // `fireDueTimers` calls this method again when it has finished.
    if (this.isFiring) return;
    const first = this.heap[0];
    if (first !== undefined && first.dueAt < this.systemTimerDueAt) {
      this.systemTimer?.cancel();
      this.systemTimer = this.clock.setTimeout(() => this.fireDetached(), first.dueAt - this.clock.now());
      this.systemTimerDueAt = first.dueAt;
    }
    if (this.refCount > 0) this.systemTimer?.ref();
    else this.systemTimer?.unref();
  }

  private remove(timer: Timer): void {
    const last = this.heap.pop();
    if (last !== undefined && last !== timer) this.place(last, timer.index);
    timer.callback = undefined;
    if (timer.keepsProcessAlive) this.refCount -= 1;
  }

  /** Stores a timer in the vacant position `index`, and moves it up or down until the heap is in order. */
  private place(timer: Timer, index: number): void {
    const { heap } = this;
    for (;;) {
      const parent = index === 0 ? undefined : heap[(index - 1) >> 1];
      const child = this.getEarlierChild(index);
      let neighbor: Timer;
      if (parent !== undefined && parent.dueAt > timer.dueAt) neighbor = parent;
      else if (child !== undefined && child.dueAt < timer.dueAt) neighbor = child;
      else break;
      heap[index] = neighbor;
      const vacatedIndex = neighbor.index;
      neighbor.index = index;
      index = vacatedIndex;
    }
    heap[index] = timer;
    timer.index = index;
  }

  private getEarlierChild(index: number): Timer | undefined {
    const { heap } = this;
    const leftIndex = 2 * index + 1;
    if (leftIndex >= heap.length) return undefined;
    const left = heap[leftIndex];
    const right = leftIndex + 1 < heap.length ? heap[leftIndex + 1] : undefined;
    return left !== undefined && right !== undefined && right.dueAt < left.dueAt ? right : left;
  }
}
