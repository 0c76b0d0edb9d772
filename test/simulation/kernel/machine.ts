import { type TimerHandle, type Clock } from '../../../lib/utils/clock.js';
import { type SeededRandom } from './seeded-random.js';
import { type Simulation } from './simulation.js';

const { max } = Math;

/** Timers fire late, never early. The 2 ms in the margin of a lease allow for that. */
const MIN_TIMER_LAG_MS = 0.001;
export const MAX_TIMER_LAG_MS = 1.9;

/**
 * The clocks and the event loop of one process. The clocks run too fast or too slow, and the wall clock may be set. The
 * event loop may be blocked, the machine suspended, and the process may crash.
 */
export class Machine implements Clock {
  /** Called when the machine runs again after it was blocked or suspended. */
  onWake: () => void = () => undefined;
  /** True time at which its event loop began to run, or will run again. */
  private awakeSince = -1;
  /** When `onWake` was last called. Another event of the same moment may come before that call. */
  private wokeAt = -1;
  /** Whether its monotonic clock and its wall clock were moved apart. */
  private isClockDisturbed = false;
  private sleptBefore = 0;
  private sleep = { from: 0, until: 0 };
  private jumped = 0;

  constructor(
    private readonly simulation: Simulation,
    private readonly rng: SeededRandom,
    /** Speed of its clocks, relative to true time. */
    private readonly rate: number,
  ) {}

  now(): number {
    return 1_000 + this.rate * (this.simulation.time - this.sleptMs);
  }

  wall(): number {
    return 1_700_000_000_000 + this.rate * this.simulation.time + this.jumped;
  }

  uptime(): number {
    return this.rate * this.simulation.time;
  }

  setTimeout(callback: () => void, delayMs: number): TimerHandle {
    const due = this.now() + max(0, delayMs);
    let cancelled = false;
    let cancelEvent = (): void => undefined;
    const wait = (lateMs: number): void => {
      const leftMs = (due - this.now()) / this.rate;
      cancelEvent = this.simulation.at(this.simulation.time + leftMs + lateMs, () => this.whenAwake(attend));
    };
    const attend = (): void => {
      if (cancelled) return;
      // The machine may have been suspended meanwhile, while its monotonic clock stood still.
      if (this.now() < due) wait(MIN_TIMER_LAG_MS);
      else callback();
    };
    if (delayMs < Infinity) wait(this.rng.chance(0.3) ? this.rng.fraction() * MAX_TIMER_LAG_MS : MIN_TIMER_LAG_MS);
    const cancel = (): void => {
      cancelled = true;
      cancelEvent();
    };
    return { cancel, ref: () => undefined, unref: () => undefined };
  }

  /** Other events of the same moment run first, and the process may be blocked or crash in between. */
  setImmediate(callback: () => void): void {
    this.simulation.at(this.simulation.time + MIN_TIMER_LAG_MS, () => this.whenAwake(callback));
  }

  get isAwake(): boolean {
    return this.wokeAt === this.awakeSince;
  }

  /** Whether it begins to run at this very moment, so that no code of it has run yet. */
  get isWakingUp(): boolean {
    return this.isAwake && this.simulation.time === this.awakeSince;
  }

  get isDead(): boolean {
    return this.awakeSince === Infinity;
  }

  /** Whether its two clocks have always run alike. */
  get hasConsistentClocks(): boolean {
    return !this.isClockDisturbed;
  }

  /** Runs `work` now, or when the event loop runs again. Then the order is random. */
  whenAwake(work: () => void): void {
    if (this.isAwake) work();
    else this.simulation.at(this.awakeSince + this.rng.fraction() / 1_000, () => this.whenAwake(work));
  }

  /** Resolves after this many milliseconds of its own clock. */
  after(ms: number): Promise<void> {
    return new Promise((resolve) => void this.setTimeout(resolve, ms));
  }

  /** Blocks its event loop. */
  stall(ms: number): void {
    this.freezeUntil(this.simulation.time + ms);
  }

  /** Suspends it: no code runs, and its monotonic clock stands still. */
  suspend(ms: number): void {
    if (!this.isAwake) return;
    const { time } = this.simulation;
    this.sleptBefore = this.sleptMs;
    this.sleep = { from: time, until: time + ms };
    this.isClockDisturbed = true;
    this.freezeUntil(time + ms);
  }

  /** Sets its wall clock forward, or back if `byMs` is negative. */
  shiftWallClock(byMs: number): void {
    this.jumped += byMs;
    this.isClockDisturbed = true;
  }

  /** Ends the process. No code of it runs again. */
  crash(): void {
    this.awakeSince = Infinity;
  }

  private freezeUntil(instant: number): void {
    this.awakeSince = max(this.awakeSince, instant);
    this.simulation.at(this.awakeSince, () => {
      if (this.simulation.time !== this.awakeSince) return;
      this.wokeAt = this.awakeSince;
      this.onWake();
    });
  }

  private get sleptMs(): number {
    const { from, until } = this.sleep;
    const { time } = this.simulation;
    return this.sleptBefore + (time < until ? time : until) - from;
  }
}
