import type { TickOutcome } from '../../../core/api/lock-event.interface.js';
import { parseProcessInfo, type ProcessInfo } from '../../../core/api/process-info.js';
import { getClaimName, type LockBackend } from '../../../core/contract/lock-backend.interface.js';
import {
  getCompletionKey,
  getRunRecordName,
  HEARTBEAT_TIMEOUT_MS,
  JOB_PREFIX,
  type JobRecord,
  LATEST_OUTCOME_COUNT,
  type OutcomeEntry,
  parseIntervalMs,
  parseJobRecord,
  RUN_PREFIX,
  type RunEntry,
  TRAIL_LETTERS,
} from '../../jobs/records/job-record.js';
import { LONG_HOLD_MS } from './survey.constants.js';

/** The status of one run of a job, or of consecutive ticks that did not run, at the time of a scan. */
export interface RunSnapshot extends Omit<OutcomeEntry, 'outcome' | 'process'> {
  readonly outcome: TickOutcome | 'running';
  /** The process that started the run. */
  readonly process: ProcessInfo | undefined;
  /** Whether the record keeps the run only because it was unsuccessful. Such a run has already moved to `trail`. */
  readonly isInTrail?: boolean;
}

/** What the record of one job says. */
export interface JobSnapshot extends Pick<
  JobRecord,
  'schedule' | 'cursor' | 'conflict' | 'nextTick' | 'trail' | 'lastError'
> {
  readonly job: string;
  /** The most recent runs, newest first. */
  readonly runs: readonly RunSnapshot[];
}

/** A run that is still in progress, and makes its job skip its ticks. */
export interface SkipSnapshot {
  readonly job: string;
  /** The key of `@WithoutOverlapping` or of `waitForCompletion`. */
  readonly key: string;
  /** The name of the run's claim on that key (see `getClaimName`), if it has one. */
  readonly blockingRunId?: string | undefined;
  /** How many skips the run has caused, as far as the record of the job goes back. */
  readonly count: number;
  /** When the run started. */
  readonly since: number;
  readonly process?: ProcessInfo | undefined;
}

/** What the records say about the jobs of a lock service. */
export interface JobsSnapshot {
  /** All jobs, sorted by name. */
  readonly jobs: readonly JobSnapshot[];
  readonly skips: readonly SkipSnapshot[];
  /** The number of records that have an unknown format. */
  readonly unreadableJobCount: number;
}

/** A tick is overdue after this time, which is twice as long as it may start late. */
const OVERDUE_AFTER_MS = 60_000;

export function isOverdue({ nextTick, schedule }: JobSnapshot, now: number): boolean {
  // A deploy restarts the timers of an interval, which may delay a run by another interval.
  return nextTick !== undefined && now - nextTick > OVERDUE_AFTER_MS + (parseIntervalMs(schedule) ?? 0);
}

/** Reads the most recent runs of all jobs, and the repeated skips. */
export async function readJobRuns(backend: LockBackend): Promise<JobsSnapshot> {
  const now = Date.now();
  // Read the heartbeats before the jobs. A run records its outcome before it deletes its heartbeat, so in this order,
  // a run that has just ended is not taken for crashed.
  const heartbeats = new Set<string>();
  for await (const { name, ageMs } of backend.records.list(RUN_PREFIX))
    if (ageMs < HEARTBEAT_TIMEOUT_MS) heartbeats.add(name);
  const jobs: JobSnapshot[] = [];
  let unreadableJobCount = 0;
  for await (const { name, value } of backend.records.list(JOB_PREFIX)) {
    const record = parseJobRecord(value);
    if (record === undefined) {
      unreadableJobCount += 1;
      continue;
    }
    const { conflict, cursor, lastError, recent, running, schedule, trail } = record;
    const runs = [
      ...running.map((entry) => describeUnfinishedRun(entry, heartbeats.has(getRunRecordName(entry)), now)),
      ...recent.map((entry, index) => ({ ...describeFinishedRun(entry), isInTrail: index >= LATEST_OUTCOME_COUNT })),
    ].toSorted((a, b) => b.tick - a.tick);
    const nextTick = schedule === null ? undefined : record.nextTick;
    jobs.push({ job: name.slice(JOB_PREFIX.length), schedule, cursor, conflict, nextTick, trail, lastError, runs });
  }
  const skips: SkipSnapshot[] = [];
  for (const job of jobs) {
    const skip = await findSkips(job, backend);
    if (skip !== undefined && now - skip.since >= LONG_HOLD_MS) skips.push(skip);
  }
  return { jobs: jobs.toSorted(compareJobNames), skips: skips.toSorted(compareJobNames), unreadableJobCount };
}

function compareJobNames(a: { readonly job: string }, b: { readonly job: string }): number {
  return a.job < b.job ? -1 : 1;
}

/** Detects a crash here as well, because there may be no replica left to record it. */
function describeUnfinishedRun(entry: RunEntry, hasHeartbeat: boolean, now: number): RunSnapshot {
  const run = { ...entry, process: parseProcessInfo(entry.process) };
  const ranMs = Math.max(0, now - entry.startedAt);
  const hasCrashed = !hasHeartbeat && ranMs > HEARTBEAT_TIMEOUT_MS;
  return hasCrashed ? { ...run, outcome: 'crashed' } : { ...run, outcome: 'running', ranMs };
}

function describeFinishedRun(entry: OutcomeEntry): RunSnapshot {
  // For these outcomes, the stored process has only noticed the tick, and has not run it.
  const hasRun = entry.outcome !== 'missed' && entry.outcome !== 'unknown';
  return { ...entry, process: hasRun ? parseProcessInfo(entry.process) : undefined };
}

/** If the latest outcomes of a job are skips, returns the run in progress that has caused them. */
async function findSkips(
  { job, runs, trail = '' }: JobSnapshot,
  backend: LockBackend,
): Promise<SkipSnapshot | undefined> {
  const finished = runs.filter(({ outcome, isInTrail }) => outcome !== 'running' && !isInTrail);
  const end = finished.findIndex(({ outcome, isReplaced }) => outcome !== 'skipped' || isReplaced);
  const latestSkips = end === -1 ? finished : finished.slice(0, end);
  if (latestSkips.length === 0) return undefined;
  const [completionHolder] = await backend.inspect(getCompletionKey(job));
  const key = completionHolder === undefined ? job : getCompletionKey(job);
  const holder = completionHolder ?? (await backend.inspect(job))[0];
  const run = runs.findLast(({ outcome }) => outcome === 'running');
  const since = holder?.since ?? run?.startedAt;
  if (since === undefined) return undefined;
  let count = latestSkips.filter(({ startedAt }) => startedAt >= since).length;
  if (count === 0) return undefined;
  if (count === LATEST_OUTCOME_COUNT) count += `${trail} `.search(new RegExp(`[^${TRAIL_LETTERS.skipped}]`));
  const processInfo = holder === undefined ? run?.process : parseProcessInfo(holder.process);
  return { job, key, blockingRunId: holder && getClaimName(holder.id), count, since, process: processInfo };
}
