import type { Clock } from '../../../lib/utils/clock.js';

/** A callback and the time at which it is due. */
interface Timer {
  readonly due: number;
  readonly callback: () => void;
}

/**
 * A clock for code that waits for timers of this clock only. When all promises that can settle have settled, it jumps
 * to the next timer. So a minute of leases takes milliseconds, and a run is the same on every machine.
 */
export class IdleClock implements Clock {
  private time = 1_000;
  private timers: Timer[] = [];
  private isRunning = false;

  now(): number {
    return this.time;
  }

  wall(): number {
    return 1_800_000_000_000 + this.time;
  }

  /** The simulated machine never sleeps, so its uptime is its time. */
  uptime(): number {
    return this.time;
  }

  setTimeout(callback: () => void, delayMs: number): ReturnType<Clock['setTimeout']> {
    // A timer of Node takes at least 1 ms, too. With a shorter delay, time could stand still.
    const timer = { due: this.time + Math.max(1, delayMs), callback };
    const later = this.timers.findIndex(({ due }) => due > timer.due);
    this.timers.splice(later < 0 ? this.timers.length : later, 0, timer);
    this.run();
    return {
      cancel: () => void (this.timers = this.timers.filter((each) => each !== timer)),
      ref: () => undefined,
      unref: () => undefined,
    };
  }

  /** Calls `callback` before time passes. */
  setImmediate(callback: () => void): void {
    const later = this.timers.findIndex(({ due }) => due > this.time);
    this.timers.splice(later < 0 ? this.timers.length : later, 0, { due: this.time, callback });
    this.run();
  }

  /** Resolves after this many milliseconds. */
  after(ms: number): Promise<void> {
    return new Promise((resolve) => void this.setTimeout(resolve, ms));
  }

  /** Lets time pass without firing a timer, as it does for a process that is paused. */
  protected skip(ms: number): void {
    this.time += ms;
  }

  private run(): void {
    if (this.isRunning || this.timers.length === 0) return;
    this.isRunning = true;
    setImmediate(() => {
      this.isRunning = false;
      const next = this.timers.shift();
      if (next === undefined) return;
      this.time = Math.max(this.time, next.due);
      next.callback();
      this.run();
    });
  }
}
