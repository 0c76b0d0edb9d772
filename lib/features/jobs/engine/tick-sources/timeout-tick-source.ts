import { GRACE_PERIOD_MS } from '../../records/job-record.js';
import type { TimeoutTiming } from '../job-definition.interface.js';
import { createStartWindow } from '../job-transitions.js';
import { SingleTickSource } from './single-tick-source.js';
import type { JobContext } from './tick-source.interface.js';

/** Replicas whose `@Timeout` fires within this time run it once. */
const TOLERANCE_MS = 2 * GRACE_PERIOD_MS;

/** The tick of a `@Timeout`, which counts from the start of each replica, and for which the scheduler calls. */
export class TimeoutTickSource extends SingleTickSource {
  constructor(job: JobContext, { time }: TimeoutTiming) {
    super(job, time, TOLERANCE_MS);
  }

  acceptCall(time: number): () => Promise<void> {
    const { catchUpMs } = this.job;
    return () => this.compete(time, createStartWindow({ activeSince: -Infinity, catchUpMs }, time, time));
  }
}
