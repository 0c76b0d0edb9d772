import type { TimerHandle, Clock } from '../clock.js';

export interface Timer {
  readonly due: number;
  readonly keepAlive: boolean;
  /** undefined once it rang or was cancelled. */
  ring: (() => void) | undefined;
}

/** Cancelled timers stay in the heap until there are so many, and more than others. */
const MAX_CANCELLED = 1_000;

/**
 * All timers of one lock manager on one alarm of its clock: a binary heap, so that a hundred thousand waiters cost the
 * event loop one timer. Setting a timer of Node for each lock took 6 µs to 200 µs.
 *
 * Most timers are cancelled long before they are due. So a cancelled one only loses its callback, and an alarm that is
 * too early by now is left to ring.
 *
 * A timer keeps the process alive if a caller waits for it. The renewal of a lock does not: a process that has nothing
 * else to do may end, and its locks expire.
 */
export class Timers {
  private heap: Timer[] = [];
  private cancelled = 0;
  /** How many timers keep the process alive. -Infinity: none ever will. */
  private keepingAlive = 0;
  private alarm: TimerHandle | undefined;
  private alarmDue = Infinity;
  private isRinging = false;
  /** How late the latest alarm rang, in milliseconds. For so long, the process was paused or its event loop blocked. */
  lateMs = 0;

  /** `detached` runs the callbacks; see `Runtime`. */
  constructor(
    private readonly clock: Clock,
    private readonly detached: (work: () => void) => void = (work) => work(),
  ) {}

  set(due: number, keepAlive: boolean, ring: () => void): Timer {
    const { heap } = this;
    const timer: Timer = { due, keepAlive, ring };
    let index = heap.push(timer) - 1;
    while (index > 0) {
      const parent = (index - 1) >> 1;
      if (heap[parent]!.due <= due) break;
      heap[index] = heap[parent]!;
      index = parent;
    }
    heap[index] = timer;
    if (keepAlive) this.keepingAlive += 1;
    if (due < this.alarmDue) this.arm();
    else if (keepAlive && this.keepingAlive === 1) this.alarm?.ref();
    return timer;
  }

  /** Returns whether the timer was set until now, and so has not rung. */
  cancel(timer: Timer | undefined): boolean {
    if (timer?.ring === undefined) return false;
    timer.ring = undefined;
    this.cancelled += 1;
    if (timer.keepAlive && (this.keepingAlive -= 1) === 0) this.alarm?.unref();
    if (this.cancelled > MAX_CANCELLED && this.cancelled > this.heap.length / 2) this.dropCancelled();
    return true;
  }

  /**
   * Rings all overdue timers now. After a pause of the process, the next decision then knows which leases have ended.
   */
  catchUp(): void {
    if (this.alarmDue > this.clock.now() || this.isRinging) return;
    this.alarm?.cancel();
    this.ring();
  }

  /** Lets the process end although timers are set. */
  letProcessEnd(): void {
    this.keepingAlive = -Infinity;
    this.alarm?.unref();
  }

  private ring(): void {
    this.detached(() => this.ringAllDue());
  }

  private ringAllDue(): void {
    const now = this.clock.now();
    this.lateMs = Math.max(0, now - this.alarmDue);
    this.alarm = undefined;
    this.alarmDue = Infinity;
    this.isRinging = true;
    try {
      for (let next = this.first(); next !== undefined && next.due <= now; next = this.first()) {
        this.removeFirst();
        if (next.keepAlive) this.keepingAlive -= 1;
        const { ring } = next;
        next.ring = undefined;
        ring!();
      }
    } finally {
      this.isRinging = false;
      this.arm();
    }
  }

  private arm(): void {
    // The alarm is set once all overdue timers have rung.
    if (this.isRinging) return;
    const first = this.first();
    if (first !== undefined && first.due < this.alarmDue) {
      this.alarm?.cancel();
      const delayMs = first.due - this.clock.now();
      this.alarm = this.clock.setTimeout(() => this.ring(), delayMs);
      this.alarmDue = first.due;
    }
    if (this.keepingAlive > 0) this.alarm?.ref();
    else this.alarm?.unref();
  }

  /** Returns the timer that is due first, without the cancelled ones before it. */
  private first(): Timer | undefined {
    while (this.heap[0]?.ring === undefined && this.heap.length > 0) {
      this.removeFirst();
      this.cancelled -= 1;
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
      if (child + 1 < heap.length && heap[child + 1]!.due < heap[child]!.due) child += 1;
      if (child >= heap.length || heap[child]!.due >= last.due) break;
      heap[index] = heap[child]!;
      index = child;
    }
    heap[index] = last;
  }

  /** An array in order is a heap. */
  private dropCancelled(): void {
    this.heap = this.heap.filter(({ ring }) => ring !== undefined).toSorted((a, b) => a.due - b.due);
    this.cancelled = 0;
  }
}
