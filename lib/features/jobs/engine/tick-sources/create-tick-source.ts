import type { JobTiming } from '../job-definition.interface.js';
import { CronTickSource } from './cron-tick-source.js';
import { DateTickSource } from './date-tick-source.js';
import { IntervalTickSource } from './interval-tick-source.js';
import type { JobContext, TickSource } from './tick-source.interface.js';
import { TimeoutTickSource } from './timeout-tick-source.js';

export function createTickSource(job: JobContext, timing: JobTiming): TickSource {
  switch (timing.kind) {
    case 'cron':
      return new CronTickSource(job, timing);
    case 'interval':
      return new IntervalTickSource(job, timing);
    case 'timeout':
      return new TimeoutTickSource(job, timing);
    default:
      return new DateTickSource(job, timing);
  }
}
