import { GRACE_PERIOD_MS } from '../../records/job-record.js';

/** How long before a tick the record is read, so that a lost record is repaired without losing that tick. */
export const READ_AHEAD_MS = 2 * GRACE_PERIOD_MS;
/** How long after a tick the job's own timer fires if a scheduler is expected to call for the tick. */
export const SCHEDULER_DELAY_MS = 1_000;
/** The longest timer. A longer one would not notice that the clock was set, or that the job was stopped. */
export const MAX_SLEEP_MS = 3_600_000;
