import type { Clock } from '../../lib/core/clock.js';

interface Pending {
  readonly due: number;
  readonly ring: () => void;
}

/** A clock that only its methods move. Wall and monotonic time can differ, as on a machine that was suspended. */
export class VirtualClock implements Clock {
  private time = 1_000;
  private offset = 1_800_000_000_000;
  private readonly pending = new Set<Pending>();

  now(): number {
    return this.time;
  }

  wall(): number {
    return this.time + this.offset;
  }

  setTimeout(ring: () => void, delayMs: number): { cancel: () => void; ref: () => void; unref: () => void } {
    const alarm = { due: this.time + Math.max(0, delayMs), ring };
    this.pending.add(alarm);
    return { cancel: () => void this.pending.delete(alarm), ref: () => undefined, unref: () => undefined };
  }

  /** Lets time pass. Fires the alarms that become due, in order, and lets all promises settle after each of them. */
  async pass(ms: number): Promise<void> {
    const end = this.time + ms;
    await settled();
    for (let next = this.earliest(end); next !== undefined; next = this.earliest(end)) {
      this.pending.delete(next);
      this.time = Math.max(this.time, next.due);
      next.ring();
      await settled();
    }
    this.time = end;
    await settled();
  }

  /** Lets time pass without firing an alarm, as a blocked event loop does. */
  stall(ms: number): void {
    this.time += ms;
  }

  /** Lets only the wall time pass, as on a machine that sleeps. */
  sleep(ms: number): void {
    this.offset += ms;
  }

  private earliest(before: number): Pending | undefined {
    let first: Pending | undefined;
    for (const each of this.pending)
      if (each.due <= before && (first === undefined || each.due < first.due)) first = each;
    return first;
  }
}

/** Resolves when every promise that can settle without time passing has settled. */
export async function settled(): Promise<void> {
  await new Promise<void>((resolve) => setImmediate(resolve));
}
