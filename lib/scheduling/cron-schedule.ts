import { parseIntervalMs } from '../job-records/job-record.js';
import { CronExpression, type TickRange } from './cron-expression.js';
import { TimeZone } from './time-zone.js';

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

/** The `CronTime` of the `cron` package and its Luxon dates, reduced to the members that this library uses. */
export interface CronTime {
  /** The cron expression, or the date of a job that runs only once. */
  readonly source: unknown;
  /** Whether `source` is a date. */
  readonly realDate: boolean;
  readonly timeZone?: string | undefined;
  readonly utcOffset?: number | undefined;
  getNextDateFrom(start: Date, zone: unknown): { zone: { offset(time: number): number } };
}

const SECOND_MS = 1_000;
const DAY_MS = 86_400_000;

const schedules = new WeakMap<CronTime, CronSchedule>();
const timeZones = new Map<string | number, TimeZone>();
/** The time zone of the process. Cached, because reading it from `Intl` is slow. */
let systemTimeZone: string | undefined;

/**
 * Returns the time zone of a job, or its UTC offset in minutes. Falls back to the time zone of the process, because
 * `cron` 3 does not store that default.
 */
export function getTimeZone({ timeZone, utcOffset }: Pick<CronTime, 'timeZone' | 'utcOffset'>): string | number {
  return timeZone ?? utcOffset ?? (systemTimeZone ??= Intl.DateTimeFormat().resolvedOptions().timeZone);
}

/**
 * Returns the schedule of a cron job. Calls with the same `CronTime` return the same object.
 *
 * Daylight saving time follows two rules, so that all replicas agree on the ticks, whenever they were started and
 * whichever version of `cron` they have:
 * - When the clocks are set forward, the ticks of the hour that is left out become one tick right after that hour.
 * - When the clocks are set back, a job with a fixed time of day has its tick in the first of the two equal hours. A
 *   job that runs hourly or more often has its ticks in both.
 *
 * @throws LockConfigError if no date matches the expression.
 */
export function createCronSchedule(cronTime: CronTime): CronSchedule {
  let schedule = schedules.get(cronTime);
  if (schedule === undefined) {
    // `cron` treats an offset of 0 as if no offset were set, so replace an offset of 0 with 'UTC'.
    const zoneOrOffset = getTimeZone(cronTime) || 'UTC';
    const name = `${String(cronTime.source)} ${zoneOrOffset}`;
    schedule = new ZonedSchedule(name, new CronExpression(cronTime), loadTimeZone(cronTime, zoneOrOffset));
    schedules.set(cronTime, schedule);
  }
  return schedule;
}

/** Returns whether the names of two schedules have the same cron expression. */
export function differOnlyInTimeZone(first: string, second: string): boolean {
  const getExpression = (name: string): string => name.slice(0, name.lastIndexOf(' '));
  return parseIntervalMs(first) === undefined && getExpression(first) === getExpression(second);
}

/** Takes the offsets from a date of `cron`, because `cron` accepts names that `Intl` does not know, such as `UTC+2`. */
function loadTimeZone(cronTime: CronTime, zoneOrOffset: string | number): TimeZone {
  let timeZone = timeZones.get(zoneOrOffset);
  if (timeZone === undefined) {
    const { zone } = cronTime.getNextDateFrom(new Date(0), zoneOrOffset);
    timeZone = new TimeZone((time) => zone.offset(time));
    timeZones.set(zoneOrOffset, timeZone);
  }
  return timeZone;
}

/** A cron expression in a time zone. The time that a method needs is proportional to the days that it passes over. */
class ZonedSchedule implements CronSchedule {
  constructor(
    readonly name: string,
    private readonly expression: CronExpression,
    private readonly timeZone: TimeZone,
  ) {}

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
