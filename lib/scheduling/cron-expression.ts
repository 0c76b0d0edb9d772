import { LockConfigError } from '../errors/lock-config.error.js';

const SECOND_MS = 1_000;
const DAY_MS = 86_400_000;
/** The greatest number of days of each month. */
const MONTH_LENGTHS = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];

/** Consecutive ticks: the time of the first and of the last one, and their number, which is at least 1. */
export interface TickRange {
  readonly first: number;
  readonly last: number;
  readonly count: number;
}

/**
 * The local times that match a cron expression. A local time is given as the milliseconds that the same date and time
 * would have in UTC, so each day has 24 hours. The package `cron` has parsed the expression. Its own search is not
 * used, because it needs about 2 ms for one date, and can neither search backward nor count.
 */
export class CronExpression {
  // The values that each field allows, in ascending order. January is 1, and Sunday is 0.
  private readonly seconds: readonly number[];
  private readonly minutes: readonly number[];
  private readonly hours: readonly number[];
  private readonly daysOfMonth: readonly number[];
  private readonly months: readonly number[];
  private readonly daysOfWeek: readonly number[];

  /** @throws LockConfigError if the parsed fields cannot be read, or if no date matches the expression. */
  constructor(cronTime: { readonly source: unknown }) {
    this.seconds = readField(cronTime, 'second');
    this.minutes = readField(cronTime, 'minute');
    this.hours = readField(cronTime, 'hour');
    this.daysOfMonth = readField(cronTime, 'dayOfMonth');
    this.months = readField(cronTime, 'month');
    this.daysOfWeek = readField(cronTime, 'dayOfWeek');
    const longestMonth = Math.max(...MONTH_LENGTHS.filter((_, index) => this.months.includes(index + 1)));
    if (this.daysOfWeek.length === 7 && Math.min(...this.daysOfMonth) > longestMonth) {
      throw new LockConfigError(
        `No date matches the cron expression "${String(cronTime.source)}". Correct its day or its month.`,
      );
    }
  }

  /** Whether the expression matches in every hour of the day, or several times in one hour. */
  get isFrequent(): boolean {
    return this.hours.length === 24 || this.minutes.length * this.seconds.length > 1;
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
    if (!this.months.includes(date.getUTCMonth() + 1)) return false;
    const matchesDayOfMonth = this.daysOfMonth.includes(date.getUTCDate());
    const matchesDayOfWeek = this.daysOfWeek.includes(date.getUTCDay());
    const areBothRestricted = this.daysOfMonth.length < 31 && this.daysOfWeek.length < 7;
    return areBothRestricted ? matchesDayOfMonth || matchesDayOfWeek : matchesDayOfMonth && matchesDayOfWeek;
  }

  /** Returns how many matching times of a day are earlier than `timeOfDay`, which is in milliseconds. */
  private countTimesBefore(timeOfDay: number): number {
    const { hours, minutes, seconds } = this;
    const totalSeconds = Math.ceil(timeOfDay / SECOND_MS);
    const [hour, minute] = [Math.floor(totalSeconds / 3_600), Math.floor(totalSeconds / 60) % 60];
    const inEarlierHours = countBelow(hours, hour) * minutes.length * seconds.length;
    if (!hours.includes(hour)) return inEarlierHours;
    const inEarlierMinutes = inEarlierHours + countBelow(minutes, minute) * seconds.length;
    return minutes.includes(minute) ? inEarlierMinutes + countBelow(seconds, totalSeconds % 60) : inEarlierMinutes;
  }

  /** Returns the matching time of a day that has this index, in milliseconds since midnight. */
  private getTimeOfDay(index: number): number {
    const { hours, minutes, seconds } = this;
    const hour = hours[Math.floor(index / seconds.length / minutes.length)]!;
    const minute = minutes[Math.floor(index / seconds.length) % minutes.length]!;
    return (hour * 3_600 + minute * 60 + seconds[index % seconds.length]!) * SECOND_MS;
  }
}

/** Returns the values of a field. `CronTime` keeps them as the keys of an object, which its types declare private. */
function readField(cronTime: object, name: string): number[] {
  const values = Object.keys(Reflect.get(cronTime, name) ?? {}).map(Number);
  if (values.length > 0 && values.every(Number.isInteger)) return values;
  throw new LockConfigError(
    `Could not read the field "${name}" of a cron expression from the package "cron". Install version 3 or 4 of it.`,
  );
}

function countBelow(ascending: readonly number[], limit: number): number {
  return ascending.findLastIndex((value) => value < limit) + 1;
}
