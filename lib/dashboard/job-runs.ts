import type { LockOwner, TickOutcome } from '../core/lock-event.interface.js';
import type { Runtime } from '../core/runtime.js';
import {
  readHeartbeatAgeMs,
  getJobNameFromRecordKey,
  getRunKey,
  readRunResult,
  readFirstClaim,
  type RunId,
  parseRunKey,
  HEARTBEAT_TIMEOUT_MS,
} from '../scheduling/job-history.js';

/** The status of one run of a job at the time of a scan. */
export interface RunSnapshot extends RunId {
  readonly outcome: TickOutcome | 'running';
  /** The duration of the run in milliseconds, if it is known. */
  readonly ranMs: number | undefined;
  /** The process that started the run. Known only while the key of the run is still locked. */
  readonly owner: LockOwner | undefined;
  /** When the run started, by the clock of the backend. Known only while the key of the run is still locked. */
  readonly startedAt: number | undefined;
}

/** The number of most recent runs that are read for each job. */
const MAX_RECENT_RUNS = 5;
/**
 * The maximum number of notable runs (those with an `'unfinished'` or `'running'` record) that are read for each job,
 * even if these runs are not among the most recent.
 */
const MAX_NOTABLE_RUNS = 3;
const MAX_JOBS = 100;

/**
 * Separates the keys of job histories from all other keys. An application key may have the format of a run key by
 * chance, so a key counts as a run key only if its job also has records.
 */
export function partitionKeys(keys: readonly string[]): { readonly jobKeys: string[]; readonly otherKeys: string[] } {
  const jobsWithRecords = new Set(keys.map(getJobNameFromRecordKey));
  const partitions = { jobKeys: [] as string[], otherKeys: [] as string[] };
  for (const key of keys) {
    const job = getJobNameFromRecordKey(key) ?? parseRunKey(key)?.job;
    partitions[job !== undefined && jobsWithRecords.has(job) ? 'jobKeys' : 'otherKeys'].push(key);
  }
  return partitions;
}

/**
 * Reads the most recent runs of each job, newest first.
 *
 * @param keys The keys of the job histories, in ascending order.
 * @param previousRuns The result of the previous call. Its runs are not read again, unless their outcome was
 * `'running'` or `'crashed'`, which can still change.
 */
export async function readJobRuns(
  runtime: Runtime,
  keys: readonly string[],
  previousRuns: readonly RunSnapshot[],
): Promise<RunSnapshot[]> {
  const finishedRuns = new Map(
    previousRuns
      .filter(({ outcome }) => outcome !== 'running' && outcome !== 'crashed')
      .map((run) => [getRunKey(run), run]),
  );
  const selectionsByJob = new Map<string, { readonly runs: Map<string, RunId>; notableCount: number }>();
  for (const { recordType, ...run } of keys.toReversed().flatMap((key) => parseRunKey(key) ?? [])) {
    const selection = selectionsByJob.get(run.job) ?? { runs: new Map(), notableCount: 0 };
    const isNotable =
      (recordType === 'unfinished' || recordType === 'running') && (selection.notableCount += 1) <= MAX_NOTABLE_RUNS;
    if (isNotable || selection.runs.size < MAX_RECENT_RUNS) selection.runs.set(getRunKey(run), run);
    selectionsByJob.set(run.job, selection);
  }
  const snapshots: RunSnapshot[] = [];
  for (const { runs } of [...selectionsByJob.values()].toReversed().slice(0, MAX_JOBS)) {
    const jobRuns = await Promise.all([...runs].map(([key, run]) => finishedRuns.get(key) ?? readRun(runtime, run)));
    snapshots.push(
      ...jobRuns.flat().toSorted((a, b) => b.tick.localeCompare(a.tick) || b.attemptNumber - a.attemptNumber),
    );
  }
  return snapshots;
}

/** Reads the status of one run. Returns an empty array if the keys of the run have expired since they were listed. */
async function readRun(runtime: Runtime, run: RunId): Promise<RunSnapshot | []> {
  const runClaim = await readFirstClaim(runtime, getRunKey(run));
  const heartbeatAgeMs = await readHeartbeatAgeMs(runtime, getRunKey(run));
  const result = await readRunResult(runtime, getRunKey(run));
  if (runClaim === undefined && result === undefined) return [];
  const elapsedMs = runClaim?.since && Math.max(0, Date.now() - runClaim.since);
  // Detect a crash here as well, because there may be no replica left to record it.
  const hasCrashed = heartbeatAgeMs === undefined && elapsedMs !== undefined && elapsedMs > HEARTBEAT_TIMEOUT_MS;
  const { outcome, ranMs } = result ?? (hasCrashed ? { outcome: 'crashed' } : { outcome: 'running', ranMs: elapsedMs });
  // A missed tick has no owner, because the holder of its key only acquired the key to report the miss.
  return {
    ...run,
    outcome,
    ranMs,
    owner: outcome === 'missed' ? undefined : runClaim?.owner,
    startedAt: runClaim?.since,
  };
}

/** Formats the planned time of a run, such as `06:00 UTC`. Includes the date unless it is today. */
export function formatTickTime({ tick }: RunId): string {
  const [date, time] = tick.split('T');
  if (time === undefined) return tick;
  return `${new Date().toISOString().startsWith(date!) ? '' : `${date} `}${time.replace(/(:00)?Z$/, '')} UTC`;
}
