import type { DateTiming } from '../job-definition.interface.js';
import { createStartWindow } from '../job-transitions.js';
import { SingleTickSource } from './single-tick-source.js';
import type { JobContext } from './tick-source.interface.js';

/** The tick of a job that JobScheduler runs on a date, which is the same on all replicas. */
export class DateTickSource extends SingleTickSource {
  constructor(
    job: JobContext,
    private readonly timing: DateTiming,
  ) {
    super(job, timing.time, 0);
  }

  async runUrgentTimer(): Promise<void> {
    const { job, time } = this;
    if (!(await this.sleepUntil(time, true))) return;
    await this.compete(
      time,
      createStartWindow({ activeSince: job.createdAt, catchUpMs: job.catchUpMs }, time, Infinity),
    );
    await job.waitForOtherRuns();
    await this.timing.onFinished();
  }
}
