import type { CronSchedule } from './cron-schedule.js';

/** Returns the ticks of an `@Interval`, which are the multiples of the interval since 1970. */
export function createIntervalSchedule(intervalMs: number): CronSchedule {
  const getIndex = (time: number): number => Math.floor(time / intervalMs);
  return {
    name: `every ${intervalMs}`,
    getNextTick: (time) => (getIndex(time) + 1) * intervalMs,
    getLatestTick: (time) => getIndex(time) * intervalMs,
    countTicks: (after, until) => getIndex(until) - getIndex(after),
  };
}

/** Returns the only tick of a `@Timeout`, or of a job for a date. */
export function createDateSchedule(date: number): CronSchedule {
  return {
    name: 'once',
    getNextTick: (time) => (time < date ? date : Infinity),
    getLatestTick: (time) => (time < date ? -Infinity : date),
    countTicks: (after, until) => Number(after < date && date <= until),
  };
}
