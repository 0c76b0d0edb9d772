import type { Clock } from '../../../lib/utils/clock.js';

interface Timer {
  readonly due: number;
  readonly callback: () => void;
  hasRef: boolean;
}

/** A clock that only its methods move. Wall and monotonic time can differ, as on a machine that was suspended. */
export class VirtualClock implements Clock {
  private time = 1_000;
  private offset = 1_800_000_000_000;
  private readonly timers = new Set<Timer>();

  /** Whether a timer is pending that would keep a real process from exiting. */
  get keepsProcessAlive(): boolean {
    return [...this.timers].some(({ hasRef }) => hasRef);
  }

  now(): number {
    return this.time;
  }

  wall(): number {
    return this.time + this.offset;
  }

  setTimeout(callback: () => void, delayMs: number): { cancel: () => void; ref: () => void; unref: () => void } {
    const timer = { due: this.time + Math.max(0, delayMs), callback, hasRef: true };
    this.timers.add(timer);
    return {
      cancel: () => void this.timers.delete(timer),
      ref: () => void (timer.hasRef = true),
      unref: () => void (timer.hasRef = false),
    };
  }

  setImmediate(callback: () => void): void {
    this.setTimeout(callback, 0);
  }

  /** Lets time pass. Fires the timers that become due, in order, and lets all promises settle after each of them. */
  async advance(ms: number): Promise<void> {
    const end = this.time + ms;
    await flushPromises();
    for (let next = this.findNextTimer(end); next !== undefined; next = this.findNextTimer(end)) {
      this.timers.delete(next);
      this.time = Math.max(this.time, next.due);
      next.callback();
      await flushPromises();
    }
    this.time = end;
    await flushPromises();
  }

  /** Lets time pass without firing a timer, as a blocked event loop does. */
  stall(ms: number): void {
    this.time += ms;
  }

  /** Lets only the wall time pass, as on a machine that sleeps. */
  suspend(ms: number): void {
    this.offset += ms;
  }

  private findNextTimer(before: number): Timer | undefined {
    let first: Timer | undefined;
    for (const each of this.timers)
      if (each.due <= before && (first === undefined || each.due < first.due)) first = each;
    return first;
  }
}

/** Resolves when every promise that can settle without time passing has settled. */
export async function flushPromises(): Promise<void> {
  await new Promise<void>((resolve) => setImmediate(resolve));
}
