import { LockConfigError } from '../../../errors/lock-config.error.js';
import { DAY_MS, SECOND_MS } from '../../../utils/time-units.js';

/** The greatest number of days of each month. */
const MONTH_LENGTHS = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];

/** Consecutive ticks: the time of the first and of the last one, and their number, which is at least 1. */
export interface TickRange {
  readonly first: number;
  readonly last: number;
  readonly count: number;
}

/** The values that each field of an expression allows, in ascending order. January is 1, and Sunday is 0. */
export type CronFields = Readonly<
  Record<'seconds' | 'minutes' | 'hours' | 'daysOfMonth' | 'months' | 'daysOfWeek', readonly number[]>
>;

/**
 * The local times that match a cron expression. A local time is given as the milliseconds that the same date and time
 * would have in UTC, so each day has 24 hours. The package `cron` has parsed the expression. Its own search is not
 * used, because it needs about 2 ms for one date, and can neither search backward nor count.
 */
export class CronExpression {
  /** @throws LockConfigError if no date matches the expression. */
  constructor(
    readonly source: string,
    private readonly fields: CronFields,
  ) {
    const { daysOfMonth, months, daysOfWeek } = fields;
    const longestMonth = Math.max(...MONTH_LENGTHS.filter((_, index) => months.includes(index + 1)));
    if (daysOfWeek.length === 7 && Math.min(...daysOfMonth) > longestMonth) {
      throw new LockConfigError(`No date matches the cron expression "${source}". Correct its day or its month.`);
    }
  }

  /** Whether the expression matches in every hour of the day, or several times in one hour. */
  get isFrequent(): boolean {
    const { hours, minutes, seconds } = this.fields;
    return hours.length === 24 || minutes.length * seconds.length > 1;
  }

  /** Yields the matches from `start` up to but not including `end`, in order, as one range for each day. */
  *findMatches(start: number, end: number): Generator<TickRange, void> {
    for (let day = Math.floor(start / DAY_MS) * DAY_MS; day < end; day += DAY_MS) {
      if (!this.matchesDay(new Date(day))) continue;
      const firstIndex = this.countTimesBefore(Math.max(0, start - day));
      const endIndex = this.countTimesBefore(Math.min(DAY_MS, end - day));
      if (endIndex <= firstIndex) continue;
      yield {
        first: day + this.getTimeOfDay(firstIndex),
        last: day + this.getTimeOfDay(endIndex - 1),
        count: endIndex - firstIndex,
      };
    }
  }

  /** If both the day of the month and the day of the week are restricted, one of them must match, as in crontab. */
  private matchesDay(date: Date): boolean {
    const { daysOfMonth, months, daysOfWeek } = this.fields;
    if (!months.includes(date.getUTCMonth() + 1)) return false;
    const matchesDayOfMonth = daysOfMonth.includes(date.getUTCDate());
    const matchesDayOfWeek = daysOfWeek.includes(date.getUTCDay());
    const areBothRestricted = daysOfMonth.length < 31 && daysOfWeek.length < 7;
    return areBothRestricted ? matchesDayOfMonth || matchesDayOfWeek : matchesDayOfMonth && matchesDayOfWeek;
  }

  /** Returns how many matching times of a day are earlier than `timeOfDay`, which is in milliseconds. */
  private countTimesBefore(timeOfDay: number): number {
    const { hours, minutes, seconds } = this.fields;
    const totalSeconds = Math.ceil(timeOfDay / SECOND_MS);
    const [hour, minute] = [Math.floor(totalSeconds / 3_600), Math.floor(totalSeconds / 60) % 60];
    const inEarlierHours = countBelow(hours, hour) * minutes.length * seconds.length;
    if (!hours.includes(hour)) return inEarlierHours;
    const inEarlierMinutes = inEarlierHours + countBelow(minutes, minute) * seconds.length;
    return minutes.includes(minute) ? inEarlierMinutes + countBelow(seconds, totalSeconds % 60) : inEarlierMinutes;
  }

  /** Returns the matching time of a day that has this index, in milliseconds since midnight. */
  private getTimeOfDay(index: number): number {
    const { hours, minutes, seconds } = this.fields;
    const hour = hours[Math.floor(index / seconds.length / minutes.length)]!;
    const minute = minutes[Math.floor(index / seconds.length) % minutes.length]!;
    return (hour * 3_600 + minute * 60 + seconds[index % seconds.length]!) * SECOND_MS;
  }
}

function countBelow(ascending: readonly number[], limit: number): number {
  return ascending.findLastIndex((value) => value < limit) + 1;
}
