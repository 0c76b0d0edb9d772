import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { CronTime } from 'cron';
import { LockConfigError } from '../../../../../lib/errors/lock-config.error.js';
import { createCronSchedule } from '../../../../../lib/features/jobs/interop/cron.adapter.js';
import type { CronSchedule } from '../../../../../lib/features/jobs/schedules/cron-schedule.js';

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;

afterEach(() => void jest.restoreAllMocks());

describe('a cron schedule', () => {
  const EXPRESSIONS = [
    '* * * * * *',
    '10,50 59 23,0 * * *',
    '*/25 * * * *',
    '0 0-22/11 * * *',
    '15 12 * * mon-fri',
    '0 12 * * 7',
    '0 12 31 * *',
    '0 12 13 * fri',
    '0 12 1-31 * sat',
    '0 12 30 feb mon',
    '@monthly',
  ];

  it.each(['Europe/Berlin', 'America/St_Johns', 'Australia/Sydney', 'UTC+2', 0, -210])(
    'has the same ticks as the package cron in %s',
    (zone) => {
      for (const expression of EXPRESSIONS) {
        const cronTime =
          typeof zone === 'string' ? new CronTime(expression, zone) : new CronTime(expression, null, zone);
        const ticks = [Date.parse('2023-12-31T22:58:58Z')];
        while (ticks.length <= 5) {
          ticks.push(cronTime.getNextDateFrom(new Date(ticks.at(-1)!), (zone || 'UTC') as string).toMillis());
        }
        expectTicks(createCronSchedule(cronTime), ticks[0]!, ticks.slice(1));
      }
    },
  );

  // Each row has the month of a change of the clocks, a day and time in UTC, and the ticks that follow that time.
  it.each([
    ['30 2 * * *', 'Europe/Berlin', '2027-03', '27T00:00', '27T01:30 28T01:00 29T00:30'],
    ['0 2,3 * * *', 'Europe/Berlin', '2027-03', '28T00:00', '28T01:00 29T00:00'],
    ['*/30 * * * *', 'Europe/Berlin', '2027-03', '28T00:00', '28T00:30 28T01:00 28T01:30'],
    ['30 3 * * *', 'Europe/Berlin', '2027-03', '28T00:00', '28T01:30 29T01:30'],
    ['30 2 * * *', 'Australia/Sydney', '2027-10', '02T00:00', '02T16:00 03T15:30'],
    ['0 0 * * *', 'America/Santiago', '2024-09', '07T00:00', '07T04:00 08T04:00 09T03:00'],
    ['15 2 * * *', 'Australia/Lord_Howe', '2027-10', '02T00:00', '02T15:30 03T15:15'],
  ])('moves the ticks of %s in %s to the end of the hour that is left out', expectTicksInMonth);

  it.each([
    ['30 2 * * *', 'Europe/Berlin', '2026-10', '25T00:00', '25T00:30 26T01:30'],
    ['0 3 * * *', 'Europe/Berlin', '2026-10', '25T00:00', '25T02:00 26T02:00'],
    ['0 */2 * * *', 'Europe/Berlin', '2026-10', '24T23:00', '25T00:00 25T03:00'],
    ['30 1 * * *', 'America/New_York', '2027-11', '07T00:00', '07T05:30 08T06:30'],
    ['45 1 * * *', 'Australia/Lord_Howe', '2027-04', '03T00:00', '03T14:45 04T15:15'],
  ])('has each tick of %s in %s once when an hour is repeated', expectTicksInMonth);

  it.each([
    ['30 * * * *', 'Europe/Berlin', '2026-10', '25T00:00', '25T00:30 25T01:30 25T02:30'],
    ['*/30 1-2 * * *', 'Europe/Berlin', '2026-10', '25T00:00', '25T00:30 25T01:00 25T01:30 26T00:00'],
  ])('has the ticks of %s in %s in both of two equal hours', expectTicksInMonth);

  it('finds the leap day years ahead and years back', () => {
    const ticks = ['2096-02-29', '2104-02-29'].map((date) => Date.parse(date));
    expectTicks(createCronSchedule(new CronTime('0 0 29 2 *', 'UTC')), Date.parse('2093-01-01'), ticks);
  });

  it('counts the ticks of a year', () => {
    const [after, until] = [Date.parse('2027-01-01T00:00:00.5Z'), Date.parse('2028-01-01T00:00:00.5Z')];
    const count = (cron: string) => createCronSchedule(new CronTime(cron, 'Europe/Berlin')).countTicks(after, until);
    expect(['* * * * * *', '0 * * * *', '30 2 * * *'].map(count)).toEqual([365 * 86_400, 365 * 24, 365]);
    expect(createCronSchedule(new CronTime('* * * * * *')).countTicks(until, after)).toBe(0);
  });

  it('asks cron for at most one date, and Intl for few offsets, for 200 jobs around a change of the clocks', () => {
    const cronTimes = Array.from({ length: 200 }, (_, n) => new CronTime(`${n % 60} ${n % 24} * * *`, 'Europe/Paris'));
    const getNextDateFrom = jest.spyOn(CronTime.prototype, 'getNextDateFrom');
    const formatToParts = jest.spyOn(Intl.DateTimeFormat.prototype, 'formatToParts');
    const now = Date.parse('2026-10-25T01:30:00Z');
    for (const schedule of cronTimes.map(createCronSchedule)) {
      const latest = schedule.getLatestTick(now);
      expect(schedule.countTicks(latest, schedule.getNextTick(now))).toBe(1);
      expect(schedule.countTicks(latest - 11 * DAY_MS + 120 * MINUTE_MS, latest)).toBe(11);
    }
    expect(getNextDateFrom.mock.calls.length).toBeLessThanOrEqual(1);
    expect(formatToParts.mock.calls.length).toBeLessThan(100);
  });

  it('refuses an expression that matches no date', () => {
    const create = () => createCronSchedule(new CronTime('0 0 31 2,4 *'));
    expect(create).toThrow(LockConfigError);
    expect(create).toThrow('No date matches the cron expression "0 0 31 2,4 *"');
  });

  it('refuses a version of cron whose fields it cannot read', () => {
    const cronTime = new CronTime('0 0 * * *');
    Reflect.set(cronTime, 'hour', new Set([0]));
    expect(() => createCronSchedule(cronTime)).toThrow(/"hour".*Install version 3 or 4/);
  });
});

function expectTicksInMonth(expression: string, zone: string, month: string, after: string, ticks: string): void {
  const parse = (time: string): number => Date.parse(`${month}-${time}Z`);
  expectTicks(createCronSchedule(new CronTime(expression, zone)), parse(after), ticks.split(' ').map(parse));
}

/** Checks that these are the next ticks after `after`, with all three methods and from times all over each interval. */
function expectTicks(schedule: CronSchedule, after: number, ticks: readonly number[]): void {
  const format = (time: number): string => `${schedule.name}: ${new Date(time).toISOString()}`;
  ticks.forEach((tick, index) => {
    const previous = ticks[index - 1] ?? after;
    const steps = [0, 1, 20, 40, 60, 80].map((minutes) => previous + minutes * MINUTE_MS);
    for (const time of [...steps.filter((step) => step < tick), tick - 1]) {
      expect(format(schedule.getNextTick(time))).toBe(format(tick));
      if (index > 0) expect(format(schedule.getLatestTick(time))).toBe(format(previous));
      expect(schedule.countTicks(after, time)).toBe(index);
    }
    expect(format(schedule.getLatestTick(tick))).toBe(format(tick));
    expect(schedule.countTicks(after, tick)).toBe(index + 1);
  });
}
