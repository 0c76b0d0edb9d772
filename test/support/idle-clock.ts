import type { Clock } from '../../lib/core/clock.js';

/** A callback and the time at which it is due. */
interface Alarm {
  readonly due: number;
  readonly ring: () => void;
}

/**
 * A clock for code that waits for timers of this clock only. When all promises that can settle have settled, it jumps
 * to the next alarm. So a minute of leases takes milliseconds, and a run is the same on every machine.
 */
export class IdleClock implements Clock {
  private time = 1_000;
  private alarms: Alarm[] = [];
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

  setTimeout(ring: () => void, delayMs: number): ReturnType<Clock['setTimeout']> {
    // A timer of Node takes at least 1 ms, too. With a shorter delay, time could stand still.
    const alarm = { due: this.time + Math.max(1, delayMs), ring };
    const later = this.alarms.findIndex(({ due }) => due > alarm.due);
    this.alarms.splice(later < 0 ? this.alarms.length : later, 0, alarm);
    this.run();
    return {
      cancel: () => void (this.alarms = this.alarms.filter((each) => each !== alarm)),
      ref: () => undefined,
      unref: () => undefined,
    };
  }

  /** Resolves after this many milliseconds. */
  after(ms: number): Promise<void> {
    return new Promise((resolve) => void this.setTimeout(resolve, ms));
  }

  /** Lets time pass without an alarm, as it does for a process that is paused. */
  protected skip(ms: number): void {
    this.time += ms;
  }

  private run(): void {
    if (this.isRunning || this.alarms.length === 0) return;
    this.isRunning = true;
    setImmediate(() => {
      this.isRunning = false;
      const next = this.alarms.shift();
      if (next === undefined) return;
      this.time = Math.max(this.time, next.due);
      next.ring();
      this.run();
    });
  }
}
