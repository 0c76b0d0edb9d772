import { getClaimName, type LockBackend } from '../core/lock-backend.interface.js';
import type { LockOwner, TickOutcome } from '../core/lock-event.interface.js';
import { parseOwner } from '../core/lock-owner.js';
import {
  getRunRecordName,
  HEARTBEAT_TIMEOUT_MS,
  JOB_PREFIX,
  type OutcomeEntry,
  parseJobRecord,
  parseSkipRecord,
  RUN_PREFIX,
  type RunEntry,
  type SkipRecord,
  SKIPS_PREFIX,
} from '../scheduling/job-record.js';
import { REPEATED_SKIP_COUNT } from '../scheduling/skip-monitor.js';

/** The status of one run of a job, or of consecutive ticks that did not run, at the time of a scan. */
export interface RunSnapshot extends Omit<OutcomeEntry, 'outcome' | 'owner'> {
  readonly job: string;
  readonly outcome: TickOutcome | 'running';
  /** The process that started the run. */
  readonly owner: LockOwner | undefined;
}

/** A run that is still in progress, and has made its job skip repeatedly. */
export interface SkipSnapshot extends SkipRecord {
  readonly job: string;
}

/** What the records say about the jobs of a lock service. */
export interface JobsSnapshot {
  /** The most recent runs of each job, newest first. */
  readonly runs: readonly RunSnapshot[];
  readonly skips: readonly SkipSnapshot[];
}

const MAX_JOBS = 100;
/** Older runs are left out, so that the last failure of a job that no longer exists is not reported for months. */
const MAX_RUN_AGE_MS = 12 * 86_400_000;

/** Reads the most recent runs of the first `MAX_JOBS` jobs by name, and the repeated skips. */
export async function readJobRuns(backend: LockBackend): Promise<JobsSnapshot> {
  const now = Date.now();
  // Read the heartbeats before the jobs. A run records its outcome before it deletes its heartbeat, so in this order,
  // a run that has just ended is not taken for crashed.
  const heartbeats = new Set<string>();
  for await (const { name, ageMs } of backend.records.list(RUN_PREFIX))
    if (ageMs < HEARTBEAT_TIMEOUT_MS) heartbeats.add(name);
  const runsByJob = new Map<string, readonly RunSnapshot[]>();
  for await (const { name, value } of backend.records.list(JOB_PREFIX)) {
    const job = name.slice(JOB_PREFIX.length);
    const { running = [], recent = [] } = parseJobRecord(value) ?? {};
    const runs = [
      ...running.map((entry) => describeUnfinishedRun(job, entry, heartbeats.has(getRunRecordName(entry)), now)),
      ...recent.map((entry) => describeFinishedRun(job, entry)),
    ]
      .filter(({ outcome, startedAt }) => outcome === 'running' || now - startedAt < MAX_RUN_AGE_MS)
      .toSorted((a, b) => b.tick - a.tick || b.attempt - a.attempt);
    if (runs.length > 0) runsByJob.set(job, runs);
  }
  const jobs = [...runsByJob.keys()].toSorted().slice(0, MAX_JOBS);
  return { runs: jobs.flatMap((job) => runsByJob.get(job) ?? []), skips: await readSkips(backend, runsByJob) };
}

/** Detects a crash here as well, because there may be no replica left to record it. */
function describeUnfinishedRun(job: string, entry: RunEntry, hasHeartbeat: boolean, now: number): RunSnapshot {
  const run = { ...entry, job, owner: parseOwner(entry.owner) };
  const ranMs = Math.max(0, now - entry.startedAt);
  const hasCrashed = !hasHeartbeat && ranMs > HEARTBEAT_TIMEOUT_MS;
  return hasCrashed ? { ...run, outcome: 'crashed' } : { ...run, outcome: 'running', ranMs };
}

function describeFinishedRun(job: string, entry: OutcomeEntry): RunSnapshot {
  // For these outcomes, the stored owner has only noticed the tick, and has not run it.
  const hasOwner = entry.outcome !== 'missed' && entry.outcome !== 'unknown';
  return { ...entry, job, owner: hasOwner ? parseOwner(entry.owner) : undefined };
}

/** A skip record outlasts the run that it is about, so it counts only while that run is still in progress. */
async function readSkips(
  backend: LockBackend,
  runsByJob: ReadonlyMap<string, readonly RunSnapshot[]>,
): Promise<SkipSnapshot[]> {
  const skips: SkipSnapshot[] = [];
  for await (const { name, value } of backend.records.list(SKIPS_PREFIX)) {
    const job = name.slice(SKIPS_PREFIX.length);
    const record = parseSkipRecord(value);
    if (record === undefined || record.count < REPEATED_SKIP_COUNT) continue;
    const isCause = ({ id }: { readonly id: string }): boolean => getClaimName(id) === record.blockingRunId;
    const isInProgress =
      runsByJob.get(job)?.some((run) => run.outcome === 'running' && isCause(run)) ||
      (await backend.inspect(job)).some(isCause);
    if (isInProgress) skips.push({ ...record, job });
  }
  return skips.toSorted((a, b) => (a.job < b.job ? -1 : 1));
}

/** Formats the planned time of a run, such as `06:00 UTC`. Includes the date unless it is today. */
export function formatTickTime(tick: number): string {
  const text = new Date(tick).toISOString();
  const date = text.slice(0, 10);
  const time = text.slice(11).replace(/(:00)?\.000Z$|Z$/, '');
  return `${new Date().toISOString().startsWith(date) ? '' : `${date} `}${time} UTC`;
}
