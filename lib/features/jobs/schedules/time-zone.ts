import { DAY_MS, MINUTE_MS, SECOND_MS } from '../../../utils/time-units.js';

const WEEK_MS = 7 * DAY_MS;

/** A period in which the UTC offset of a time zone does not change. It includes `start`, and excludes `end`. */
export interface OffsetPeriod {
  readonly start: number;
  readonly end: number;
  /** The local time minus UTC. */
  readonly offsetMs: number;
  /** How far the clocks were set forward at `start`. Negative if they were set back, and 0 if they were not changed. */
  readonly shiftMs: number;
}

/** The UTC offsets of a time zone. They are cached for each week, because reading an offset from `Intl` is slow. */
export class TimeZone {
  private readonly periodsByWeek = new Map<number, readonly [OffsetPeriod, OffsetPeriod?]>();

  constructor(private readonly getOffsetMinutes: (time: number) => number) {}

  /** Returns a period that contains `time`. If the clocks were changed in the day before, it starts at that change. */
  getPeriod(time: number): OffsetPeriod {
    const week = Math.floor(time / WEEK_MS);
    let periods = this.periodsByWeek.get(week);
    if (periods === undefined) {
      periods = this.splitAtChange(week * WEEK_MS - DAY_MS, (week + 1) * WEEK_MS);
      this.periodsByWeek.set(week, periods);
    }
    const [first, second] = periods;
    return second !== undefined && time >= second.start ? second : first;
  }

  /** Finds a change of the offset by binary search. No time zone changes its offset twice within eight days. */
  private splitAtChange(start: number, end: number): readonly [OffsetPeriod, OffsetPeriod?] {
    const [offsetMs, laterOffsetMs] = [this.getOffsetMs(start), this.getOffsetMs(end)];
    if (offsetMs === laterOffsetMs) return [{ start, end, offsetMs, shiftMs: 0 }];
    let [unchangedAt, changedAt] = [start, end];
    while (changedAt - unchangedAt > SECOND_MS) {
      const middle = Math.floor((unchangedAt + changedAt) / 2 / SECOND_MS) * SECOND_MS;
      if (this.getOffsetMs(middle) === offsetMs) unchangedAt = middle;
      else changedAt = middle;
    }
    return [
      { start, end: changedAt, offsetMs, shiftMs: 0 },
      { start: changedAt, end, offsetMs: laterOffsetMs, shiftMs: laterOffsetMs - offsetMs },
    ];
  }

  private getOffsetMs(time: number): number {
    return Math.round(this.getOffsetMinutes(time) * MINUTE_MS);
  }
}
