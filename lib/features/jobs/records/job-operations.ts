/**
 * The operation names of the jobs that use a lock, such as `'Reports.send'`. The metrics and the process reports use
 * this set to distinguish a skipped job from lock contention.
 */
export const jobOperations = new Set<string>();
