/**
 * Assigns the calls of an `@Interval` to ticks, which are the multiples of the interval since the Unix epoch. The
 * timers of the replicas fire at different times within the interval, but agree on its tick.
 */
export class IntervalTicks {
  /** The offset of the first call within its interval, as a fraction from 0 to 1. */
  private phase: number | undefined;
  /** The index of the last tick, counted in intervals since the Unix epoch. */
  private lastIndex = Number.NaN;
  private lastCallAt = 0;

  constructor(private readonly intervalMs: number) {}

  /**
   * Returns the planned time of a call. The phase is subtracted before rounding, so that timer jitter does not move a
   * call to a neighboring tick.
   */
  take(now: number): number {
    const { intervalMs } = this;
    this.phase ??= (now / intervalMs) % 1;
    // A job that is registered twice has two timers, so calls within half an interval belong to the same tick. The
    // threshold is not a full interval, because two calls of one timer may be slightly less than an interval apart.
    if (Math.abs(now - this.lastCallAt) >= intervalMs / 2) {
      const index = Math.round(now / intervalMs - this.phase);
      this.lastIndex = index === this.lastIndex ? index + 1 : index;
      this.lastCallAt = now;
    }
    return this.lastIndex * intervalMs;
  }
}
