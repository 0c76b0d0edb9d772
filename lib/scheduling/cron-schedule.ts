/** The times of a cron expression, in milliseconds since 1970. */
export interface Timetable {
  /** Expression and time zone. */
  readonly name: string;
  /** Returns the first tick after this time. */
  after(time: number): number;
}

/** What is used here of `CronTime` of the package `cron`, and of the dates of `luxon` that it returns. */
export interface CronTime {
  /** An expression, or the only date of the job. */
  readonly source: unknown;
  readonly realDate: boolean;
  readonly timeZone?: string | undefined;
  readonly utcOffset?: number | undefined;
  getNextDateFrom(start: Date, zone: unknown): { toMillis(): number; zone: { offset(time: number): number } };
}

const SECOND = 1_000;
const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
/** Clocks change only at such times. */
const QUARTER = 15 * MINUTE;

/** The time zone of the process. Reading it takes long. */
let systemZone: string | undefined;

/** Returns the time zone of a job, or its offset in minutes. `cron` 3 does not store the default, the zone of the process. */
export function zoneOf({ timeZone, utcOffset }: Pick<CronTime, 'timeZone' | 'utcOffset'>): string | number {
  return timeZone ?? utcOffset ?? (systemZone ??= Intl.DateTimeFormat().resolvedOptions().timeZone);
}

/**
 * When daylight saving time ends, an hour is repeated. `cron` runs a job of 02:30 once in that night, but a second time in a
 * process that starts in between. So within that hour, the timetable answers as for a process that was running before.
 */
export function timetableOf(cronTime: CronTime): Timetable {
  // `cron` takes an offset of 0 for none.
  const zoneName = zoneOf(cronTime) || 'UTC';
  // The time is rounded down, because `cron` 3 rounds it up, and then misses a tick at the start of daylight saving time.
  const nextDate = (time: number) => cronTime.getNextDateFrom(new Date(time - (time % SECOND)), zoneName);
  const after = (time: number): number => {
    const date = nextDate(time);
    const { zone } = date;
    const next = date.toMillis();
    const offset = zone.offset(time);
    const repeatedMs = (zone.offset(time - HOUR) - offset) * MINUTE;
    if (repeatedMs <= 0) return next;
    let changedAt = time - (time % QUARTER);
    while (zone.offset(changedAt - SECOND) === offset) changedAt -= QUARTER;
    const first = nextDate(changedAt - SECOND).toMillis();
    return first > time ? first : next > time ? next : next + repeatedMs;
  };
  return { name: `${String(cronTime.source)} ${zoneName}`, after };
}

/** Returns the latest tick until this time. Doubles the time to look back until it finds a tick, then halves it. */
export function latestTick({ after }: Timetable, time: number): number {
  let backMs = SECOND;
  let latest = after(time - backMs);
  while (latest > time) latest = after(time - (backMs *= 2));
  for (let from = time - backMs, stepMs = backMs / 2; stepMs >= SECOND; stepMs /= 2) {
    const tick = after(from + stepMs);
    if (tick <= time) [from, latest] = [from + stepMs, tick];
  }
  return latest;
}

export function nameOfTick(time: number): string {
  return new Date(time).toISOString().replace('.000', '');
}
