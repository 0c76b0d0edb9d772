import type { BackendClaim } from '../core/lock-backend.interface.js';
import type { LockOwner, TickOutcome } from '../core/lock-event.interface.js';
import { parseOwner } from '../core/lock-owner.js';
import { withTimeout } from '../core/backend-call.js';
import type { Runtime } from '../core/runtime.js';
import { getRetryDelayMs } from '../core/utils/backoff.js';
import { sleep } from '../core/utils/sleep.js';

/**
 * The history of a job is stored in keys that stay locked for a retention period. The key of a run is an ordinary lock.
 * The other keys are records. A record is a claim with a long lease. It stores a short value in the `operation` field
 * of its owner.
 *
 * ```text
 * KEY                               MEANING                                      VALUE
 * <job>@<tick>                      the holder of the key has started the run
 * <job>@<tick>#2                    the same for the first retry
 * <run>/running                     the replica of the run is alive (heartbeat)
 * <run>/ended                       the method has ended, or was skipped         completed|failed|skipped <ms>
 * <run>/unfinished                  a replica reported that the run did not end  crashed|missed|unknown <ms>
 * <job>@schedule/<schedule>/<week>  a replica used this schedule in that week    its start time, in Unix ms
 * <job>@schedule/changed/<week>     the application changed the schedule         its start time, in Unix ms
 * ```
 */
const RUN_KEY_PATTERN = /^(.+)@(\d{4}-[\dT:.-]+Z|start)(?:#(\d+))?(?:\/(running|ended|unfinished))?$/s;
const SCHEDULE_KEY_PATTERN = /^(.+)@schedule\/.+\/\d+$/s;

/** Identifies one run of a job. */
export interface RunId {
  readonly job: string;
  /** The planned time in ISO format, or `'start'`. */
  readonly tick: string;
  /** 1 for the first run of a tick, and higher for a retry after a crash. */
  readonly attemptNumber: number;
}

/** Returns the key of the lock that a replica must acquire to start the run. */
export function getRunKey({ job, tick, attemptNumber }: RunId): string {
  return `${job}@${tick}${attemptNumber > 1 ? `#${attemptNumber}` : ''}`;
}

/**
 * Parses the key of a run, or the key of one of its records. Returns undefined for any other key. `recordType` is the
 * suffix of a record key, and undefined for the key of the run itself.
 */
export function parseRunKey(key: string): (RunId & { readonly recordType: string | undefined }) | undefined {
  const [, job, tick, attemptNumber = 1, recordType] = (key.includes('@') && RUN_KEY_PATTERN.exec(key)) || [];
  return job === undefined || tick === undefined
    ? undefined
    : { job, tick, attemptNumber: Number(attemptNumber), recordType };
}

/** Returns the key that records that a job had this schedule in this week. Weeks are counted from the Unix epoch. */
export function getScheduleKey(job: string, scheduleName: string, week: number): string {
  return `${job}@schedule/${scheduleName}/${week}`;
}

/** Returns the name of the job that a record belongs to, or undefined if the key is not that of a record. */
export function getJobNameFromRecordKey(key: string): string | undefined {
  if (!key.includes('@')) return undefined;
  const run = parseRunKey(key);
  return run?.recordType === undefined ? SCHEDULE_KEY_PATTERN.exec(key)?.[1] : run.job;
}

/** The outcome of a run, and its duration in milliseconds if that is known. */
export interface RunResult {
  readonly outcome: TickOutcome;
  readonly ranMs: number | undefined;
}

/**
 * Reads the result of a run, or returns undefined if none is recorded. The `ended` record takes precedence, because a
 * run that was reported as crashed may have ended after all.
 */
export async function readRunResult(runtime: Runtime, runKey: string): Promise<RunResult | undefined> {
  const record =
    (await readFirstClaim(runtime, `${runKey}/ended`)) ?? (await readFirstClaim(runtime, `${runKey}/unfinished`));
  if (record === undefined) return undefined;
  const [outcome, ranMs] = (record.owner?.operation ?? 'unknown').split(' ');
  return { outcome: outcome as TickOutcome, ranMs: ranMs === undefined ? undefined : Number(ranMs) };
}

/**
 * Records the result of a run. Returns false if another replica has already recorded that the run is unfinished, or if
 * the backend did not respond.
 */
export function writeRunResult(
  runtime: Runtime,
  runKey: string,
  result: RunResult,
  retentionMs: number,
): Promise<boolean> {
  const { outcome, ranMs } = result;
  const value = ranMs === undefined ? outcome : `${outcome} ${Math.round(ranMs)}`;
  // The `ended` record is a shared claim, because the record of an earlier `@Timeout` run with the same key may still
  // exist.
  if (['completed', 'failed', 'skipped'].includes(outcome))
    return writeRecord(runtime, `${runKey}/ended`, value, retentionMs, Infinity);
  return writeRecord(runtime, `${runKey}/unfinished`, value, retentionMs);
}

/** The first claim on a key. The key may belong to a record or to an ordinary lock. */
export interface FirstClaim {
  readonly owner: LockOwner | undefined;
  /** When the claim was created, by the clock of the backend. */
  readonly since: number | undefined;
  readonly leaseLeftMs: number;
}

/** Reads the first claim on the key of a record or of an ordinary lock. Returns undefined if the key has no claim. */
export async function readFirstClaim(runtime: Runtime, key: string): Promise<FirstClaim | undefined> {
  const [first] = await withTimeout(runtime, () => runtime.backend.inspect(key));
  return first && { owner: parseOwner(first.owner), since: first.since, leaseLeftMs: first.leaseLeftMs };
}

/**
 * Stores a value under a key. The value is kept for `retentionMs`, even if this process exits. Retries until the
 * backend responds, for at most `retentionMs`. Returns false if the key already has `maxHolders` records, or if the
 * backend did not respond.
 */
export async function writeRecord(
  runtime: Runtime,
  key: string,
  value: string,
  retentionMs: number,
  maxHolders = 1,
): Promise<boolean> {
  const { backend, clock, random } = runtime;
  const owner = JSON.stringify([null, null, null, value]);
  const claim = backend.claim({ key, id: random.id(), maxHolders, leaseMs: Math.ceil(retentionMs), owner });
  const deadline = clock.now() + retentionMs;
  for (let failures = 1; runtime.stage !== 'closed' && clock.now() < deadline; failures += 1) {
    try {
      const status = await withTimeout(runtime, () => claim.attempt({ enqueue: false }));
      if (status.held) withdrawAfterRetention(runtime, claim, retentionMs, status.leaseMs).catch(() => undefined);
      return status.held;
    } catch {
      await sleep(runtime, getRetryDelayMs(runtime, failures));
    }
  }
  return false;
}

/**
 * Withdraws a record at the end of its retention period, because claims do not expire by themselves in the memory
 * backend and in ZooKeeper.
 */
async function withdrawAfterRetention(
  runtime: Runtime,
  claim: BackendClaim,
  retentionMs: number,
  grantedLeaseMs: number,
): Promise<void> {
  if (await sleep(runtime, retentionMs, runtime.closingSignal)) await claim.withdraw();
  // The lock service is closing. A renewal for longer than the granted lease keeps the ZooKeeper session open for a
  // while, so that the other replicas can still read the record.
  else if (grantedLeaseMs < retentionMs / 2) await claim.renew(Math.ceil(retentionMs / 2));
}

const HEARTBEAT_INTERVAL_MS = 2_500;
/** The lease of a heartbeat. The lease is long, because a job may block its event loop for a while. */
export const HEARTBEAT_TIMEOUT_MS = 30_000;

/**
 * Sends heartbeats for a run until the signal aborts. A run that ends within the first interval sends none.
 *
 * The heartbeat is a plain backend claim and not a lock, so it cannot be lost permanently: after a pause or an outage,
 * the next `claim.attempt` restores the claim.
 */
export async function sendHeartbeats(runtime: Runtime, runKey: string, signal: AbortSignal): Promise<void> {
  if (!(await sleep(runtime, HEARTBEAT_INTERVAL_MS, signal))) return;
  const request = { key: `${runKey}/running`, id: runtime.random.id(), maxHolders: 1, leaseMs: HEARTBEAT_TIMEOUT_MS };
  const claim = runtime.backend.claim(request);
  const sendIgnoringErrors = (call: () => unknown): Promise<unknown> =>
    withTimeout(runtime, call).catch(() => undefined);
  do await sendIgnoringErrors(() => claim.attempt({ enqueue: false }));
  while ((await sleep(runtime, HEARTBEAT_INTERVAL_MS, signal)) && runtime.stage !== 'closed');
  await sendIgnoringErrors(() => claim.withdraw());
}

/** Reads the age of the latest heartbeat of a run, in milliseconds. Returns undefined if the run has no heartbeat. */
export async function readHeartbeatAgeMs(runtime: Runtime, runKey: string): Promise<number | undefined> {
  const record = await readFirstClaim(runtime, `${runKey}/running`);
  return record && Math.max(0, HEARTBEAT_TIMEOUT_MS - record.leaseLeftMs);
}
