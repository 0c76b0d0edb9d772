import type { Clock, TimerHandle } from '../clock.js';

/** The part of a clock that a TimerHeap uses. */
export type TimerClock = Pick<Clock, 'now' | 'setTimeout'>;

/** A timer in a TimerHeap. */
export interface Timer {
  /** The monotonic time at which the timer fires, in milliseconds. */
  readonly dueAt: number;
  readonly keepsProcessAlive: boolean;
  /** The heap sets this to undefined when the timer fires or is canceled. */
  callback: (() => void) | undefined;
}

/** The heap is rebuilt when it contains more than `MAX_CANCELED` canceled timers, and they are the majority. */
const MAX_CANCELED = 1_000;

/**
 * Keeps all timers of one lock manager in a binary heap, and sets a single system timer for the earliest of them. A
 * separate Node.js timer for each lock cost between 6 µs and 200 µs (docs/adr/0003).
 *
 * Most timers are canceled long before they are due. Canceling therefore only removes the callback, and leaves the
 * system timer as it is, even if the system timer then fires too early.
 *
 * A timer keeps the process alive only if a caller waits for that timer. No caller waits for the renewal timer of a
 * lease, so a process that has nothing else to do can exit, and its locks expire.
 */
export class TimerHeap {
  private heap: Timer[] = [];
  private canceledCount = 0;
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
    const { heap } = this;
    const timer: Timer = { dueAt, keepsProcessAlive, callback };
    let index = heap.push(timer) - 1;
    while (index > 0) {
      const parent = (index - 1) >> 1;
      if (heap[parent]!.dueAt <= dueAt) break;
      heap[index] = heap[parent]!;
      index = parent;
    }
    heap[index] = timer;
    if (keepsProcessAlive) this.refCount += 1;
    if (dueAt < this.systemTimerDueAt) this.updateSystemTimer();
    else if (keepsProcessAlive && this.refCount === 1) this.systemTimer?.ref();
    return timer;
  }

  /** Cancels a timer. Returns false if it has already fired or been canceled. */
  cancel(timer: Timer | undefined): boolean {
    if (timer?.callback === undefined) return false;
    timer.callback = undefined;
    this.canceledCount += 1;
    if (timer.keepsProcessAlive && (this.refCount -= 1) === 0) this.systemTimer?.unref();
    if (this.canceledCount > MAX_CANCELED && this.canceledCount > this.heap.length / 2) this.removeCanceled();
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
      for (let next = this.peek(); next !== undefined && next.dueAt <= now; next = this.peek()) {
        this.removeFirst();
        if (next.keepsProcessAlive) this.refCount -= 1;
        const { callback } = next;
        next.callback = undefined;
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
    const first = this.peek();
    if (first !== undefined && first.dueAt < this.systemTimerDueAt) {
      this.systemTimer?.cancel();
      this.systemTimer = this.clock.setTimeout(() => this.fireDetached(), first.dueAt - this.clock.now());
      this.systemTimerDueAt = first.dueAt;
    }
    if (this.refCount > 0) this.systemTimer?.ref();
    else this.systemTimer?.unref();
  }

  /** Returns the earliest timer that is not canceled, and removes the canceled timers before it. */
  private peek(): Timer | undefined {
    while (this.heap[0]?.callback === undefined && this.heap.length > 0) {
      this.removeFirst();
      this.canceledCount -= 1;
    }
    return this.heap[0];
  }

  private removeFirst(): void {
    const { heap } = this;
    const last = heap.pop()!;
    if (heap.length === 0) return;
    let index = 0;
    for (;;) {
      let child = 2 * index + 1;
      if (child + 1 < heap.length && heap[child + 1]!.dueAt < heap[child]!.dueAt) child += 1;
      if (child >= heap.length || heap[child]!.dueAt >= last.dueAt) break;
      heap[index] = heap[child]!;
      index = child;
    }
    heap[index] = last;
  }

  /** Rebuilds the heap without the canceled timers. A sorted array is a valid heap. */
  private removeCanceled(): void {
    this.heap = this.heap.filter(({ callback }) => callback !== undefined).toSorted((a, b) => a.dueAt - b.dueAt);
    this.canceledCount = 0;
  }
}
