/** The times at which a cron expression fires. All times are in milliseconds since the Unix epoch. */
export interface CronSchedule {
  /** The expression and the time zone, which together identify the schedule. */
  readonly name: string;
  /** Returns the time of the first tick after `time`. */
  getNextTick(time: number): number;
}

/** The `CronTime` of the `cron` package and its Luxon dates, reduced to the members that this library uses. */
export interface CronTime {
  /** The cron expression, or the date of a job that runs only once. */
  readonly source: unknown;
  /** Whether `source` is a date. */
  readonly realDate: boolean;
  readonly timeZone?: string | undefined;
  readonly utcOffset?: number | undefined;
  getNextDateFrom(start: Date, zone: unknown): { toMillis(): number; zone: { offset(time: number): number } };
}

const SECOND_MS = 1_000;
const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
/** Daylight saving time always starts and ends at a multiple of 15 minutes. */
const QUARTER_HOUR_MS = 15 * MINUTE_MS;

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
 * Creates the schedule of a cron job.
 *
 * When daylight saving time ends, one hour occurs twice. `cron` runs a 02:30 job once in that night, but runs it a
 * second time in a process that starts between the two occurrences. This schedule prevents the second run. During the
 * repeated hour, it returns the same ticks as `cron` does in a process that started before that hour.
 */
export function createCronSchedule(cronTime: CronTime): CronSchedule {
  // `cron` treats an offset of 0 as if no offset were set, so replace an offset of 0 with 'UTC'.
  const zoneOrOffset = getTimeZone(cronTime) || 'UTC';
  // Round the time down to a full second. `cron` 3 would round it up, and then miss a tick at the start of daylight
  // saving time.
  const getNextDate = (time: number) => cronTime.getNextDateFrom(new Date(time - (time % SECOND_MS)), zoneOrOffset);
  const getNextTick = (time: number): number => {
    const date = getNextDate(time);
    const { zone } = date;
    const next = date.toMillis();
    const offset = zone.offset(time);
    const repeatedMs = (zone.offset(time - HOUR_MS) - offset) * MINUTE_MS;
    if (repeatedMs <= 0) return next;
    // The clocks were set back within the last hour. Find the time of that change, and calculate the next tick from
    // that time.
    let changedAt = time - (time % QUARTER_HOUR_MS);
    while (zone.offset(changedAt - SECOND_MS) === offset) changedAt -= QUARTER_HOUR_MS;
    const firstAfterChange = getNextDate(changedAt - SECOND_MS).toMillis();
    return firstAfterChange > time ? firstAfterChange : next > time ? next : next + repeatedMs;
  };
  return { name: `${String(cronTime.source)} ${zoneOrOffset}`, getNextTick };
}

/**
 * Returns the time of the latest tick at or before `time`. `cron` can only search forward, so this function doubles the
 * lookback period until the period contains a tick. It then finds the latest tick by binary search.
 */
export function findLatestTick({ getNextTick }: CronSchedule, time: number): number {
  let lookbackMs = SECOND_MS;
  let latest = getNextTick(time - lookbackMs);
  while (latest > time) latest = getNextTick(time - (lookbackMs *= 2));
  for (let from = time - lookbackMs, stepMs = lookbackMs / 2; stepMs >= SECOND_MS; stepMs /= 2) {
    const tick = getNextTick(from + stepMs);
    if (tick <= time) [from, latest] = [from + stepMs, tick];
  }
  return latest;
}

/** Returns the name of the tick that is planned for `time`: the time in ISO format, without `.000`. */
export function formatTickName(time: number): string {
  return new Date(time).toISOString().replace('.000', '');
}
