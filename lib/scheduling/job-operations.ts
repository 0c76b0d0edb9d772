/**
 * The operation names of the jobs that use a lock, such as `'Reports.send'`. The metrics use this set to distinguish a
 * skipped job from lock contention.
 */
export const jobOperations = new Set<string>();
