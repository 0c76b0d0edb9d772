// Prints what this package makes of a job at noon without a time zone, and the hour in UTC at which cron runs it.
import { CronTime } from 'cron';
import { CronTime as CronTime3 } from 'cron3';
import { createCronSchedule } from '../../../lib/features/jobs/interop/cron.adapter.js';

const cronTime = new (process.argv[2] === '3' ? CronTime3 : CronTime)('0 12 * * *');
const schedule = createCronSchedule(cronTime);
const getHourAfter = (time: number): number => new Date(schedule.getNextTick(time)).getUTCHours();
const plannedAt = cronTime.sendAt().toMillis();
console.log(
  JSON.stringify({
    name: schedule.name,
    hours: [Date.UTC(2027, 0, 15), Date.UTC(2027, 6, 15)].map(getHourAfter),
    agreesWithCron: schedule.getNextTick(plannedAt - 1_000) === plannedAt,
  }),
);
