import { afterAll, beforeAll } from '@jest/globals';
import { CronTime } from 'cron';

/**
 * Caches the results of `CronTime.getNextDateFrom` for the tests of a file. The package `cron` needs milliseconds for
 * each date, and all replicas of all tests ask for the same ones.
 */
export function cacheCronDates(): void {
  const { prototype } = CronTime;
  const { getNextDateFrom } = prototype;
  const dates = new Map<string, ReturnType<typeof getNextDateFrom>>();

  beforeAll(() => {
    prototype.getNextDateFrom = function (this: CronTime, start, timeZone) {
      const startZone = start instanceof Date ? undefined : start.zoneName;
      const key = JSON.stringify([this.source, Number(start), startZone, timeZone]);
      if (!dates.has(key)) dates.set(key, getNextDateFrom.call(this, start, timeZone));
      return dates.get(key)!;
    };
  });
  afterAll(() => {
    prototype.getNextDateFrom = getNextDateFrom;
  });
}
