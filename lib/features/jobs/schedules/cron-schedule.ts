import { DAY_MS, SECOND_MS } from '../../../utils/time-units.js';
import { parseIntervalMs } from '../records/job-record.js';
import type { CronExpression, TickRange } from './cron-expression.js';
import type { TimeZone } from './time-zone.js';

/** The times at which a cron expression fires. All times are in milliseconds since the Unix epoch. */
export interface CronSchedule {
  /** The expression and the time zone, which together identify the schedule. */
  readonly name: string;
  /** Returns the time of the first tick after `time`. */
  getNextTick(time: number): number;
  /** Returns the time of the latest tick at or before `time`. */
  getLatestTick(time: number): number;
  /** Returns the number of ticks that are later than `after`, and not later than `until`. */
  countTicks(after: number, until: number): number;
}

/** Returns whether the names of two schedules have the same cron expression. */
export function differOnlyInTimeZone(first: string, second: string): boolean {
  const getExpression = (name: string): string => name.slice(0, name.lastIndexOf(' '));
  return parseIntervalMs(first) === undefined && getExpression(first) === getExpression(second);
}

/**
 * A cron expression in a time zone. The time that a method needs is proportional to the days that it passes over.
 *
 * Daylight saving time follows two rules, so that all replicas agree on the ticks, whenever they were started and
 * whichever version of `cron` they have:
 * - When the clocks are set forward, the ticks of the hour that is left out become one tick right after that hour.
 * - When the clocks are set back, a job with a fixed time of day has its tick in the first of the two equal hours. A
 *   job that runs hourly or more often has its ticks in both.
 */
export class ZonedCronSchedule implements CronSchedule {
  readonly name: string;

  constructor(
    private readonly expression: CronExpression,
    private readonly timeZone: TimeZone,
    timeZoneName: string,
  ) {
    this.name = `${expression.source} ${timeZoneName}`;
  }

  getNextTick(time: number): number {
    for (const { first } of this.findTicks(time, Infinity)) return first;
    throw new RangeError(`Could not calculate the next tick of "${this.name}", because ${time} is not a time.`);
  }

  getLatestTick(time: number): number {
    for (let until = time; Number.isFinite(until); until -= DAY_MS) {
      const latest = [...this.findTicks(until - DAY_MS, until)].at(-1);
      if (latest !== undefined) return latest.last;
    }
    throw new RangeError(`Could not calculate the latest tick of "${this.name}", because ${time} is not a time.`);
  }

  countTicks(after: number, until: number): number {
    let total = 0;
    for (const { count } of this.findTicks(after, until)) total += count;
    return total;
  }

  /** Yields the ticks that are later than `after` and not later than `until`, in order. */
  private *findTicks(after: number, until: number): Generator<TickRange, void> {
    const { expression } = this;
    const end = getNextSecond(until);
    for (let from = getNextSecond(after); from < end;) {
      const { start, end: periodEnd, offsetMs, shiftMs } = this.timeZone.getPeriod(from);
      if (shiftMs > 0 && from === start) {
        const [leftOut] = expression.findMatches(start + offsetMs - shiftMs, start + offsetMs);
        if (leftOut !== undefined) {
          yield { first: start, last: start, count: 1 };
          from += SECOND_MS;
        }
      }
      if (shiftMs < 0 && !expression.isFrequent) from = Math.max(from, start - shiftMs);
      const matches = expression.findMatches(from + offsetMs, Math.min(periodEnd, end) + offsetMs);
      for (const { first, last, count } of matches) yield { first: first - offsetMs, last: last - offsetMs, count };
      from = periodEnd;
    }
  }
}

/** Returns the first full second after `time`. */
function getNextSecond(time: number): number {
  return (Math.floor(time / SECOND_MS) + 1) * SECOND_MS;
}

/** Returns the name of the tick that is planned for `time`: the time in ISO format, without `.000`. */
export function formatTickName(time: number): string {
  return new Date(time).toISOString().replace('.000', '');
}
