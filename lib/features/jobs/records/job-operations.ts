/**
 * The operation names of the jobs that use a lock, such as `'Reports.send'`. The metrics and the process reports use
 * this set to distinguish a skipped job from lock contention.
 */
export const jobOperations = new Set<string>();

/** A job that gives up within this time still counts as skipped, and not as timed out. */
const MAX_SKIP_WAIT_MS = 1_000;

/** Returns whether a call that has not got its key was a job that is meant to skip its tick in that case. */
export function isSkippingJob(operation: string | undefined, waitMs: number): boolean {
  return operation !== undefined && jobOperations.has(operation) && waitMs <= MAX_SKIP_WAIT_MS;
}

/** The operation of all jobs of JobScheduler. It omits their keys, because the operation is an attribute of metrics. */
export const SCHEDULER_OPERATION = 'JobScheduler.set';
