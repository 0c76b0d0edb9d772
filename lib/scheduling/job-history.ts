import type { BackendClaim } from '../core/lock-backend.interface.js';
import type { LockOwner, TickOutcome } from '../core/lock-event.interface.js';
import { parseOwner } from '../core/lock-owner.js';
import { withTimeout } from '../core/backend-call.js';
import type { Runtime } from '../core/runtime.js';
import { getRetryDelayMs } from '../core/utils/backoff.js';
import { sleep } from '../core/utils/sleep.js';

/**
 * All that the replicas know of a job is in keys that stay locked for a while. The lock of a run is an ordinary one. The
 * other keys are notes: claims with a long lease, which have a short text in place of the operation of their caller.
 *
 * ```text
 * KEY                               IT SAYS                                   TEXT
 * <job>@<tick>                      the run has begun, on the holder
 * <job>@<tick>#2                    the same for the first repetition
 * <run>/running                     its replica is alive
 * <run>/ended                       the method has ended, or was left out     done|failed|skipped <ms>
 * <run>/unfinished                  it has not, and one replica has said so   died|missed|unknown <ms>
 * <job>@schedule/<schedule>/<week>  a replica had this schedule in that week  since when, in ms since 1970
 * <job>@schedule/changed/<week>     the application has set other times
 * ```
 */
const KEY_OF_RUN = /^(.+)@(\d{4}-[\dT:.-]+Z|start)(?:#(\d+))?(?:\/(running|ended|unfinished))?$/s;
const KEY_OF_SCHEDULE = /^(.+)@schedule\/.+\/\d+$/s;

export interface RunName {
  readonly job: string;
  /** The planned time in ISO format, or `'start'`. */
  readonly tick: string;
  /** 1, or more if the run repeats one that died. */
  readonly number: number;
}

export function keyOfRun({ job, tick, number }: RunName): string {
  return `${job}@${tick}${number > 1 ? `#${number}` : ''}`;
}

/** Returns the run that a key is about, and which of its notes the key is. undefined: it is not about a run. */
export function runOfKey(key: string): (RunName & { readonly note: string | undefined }) | undefined {
  const [, job, tick, number = 1, note] = (key.includes('@') && KEY_OF_RUN.exec(key)) || [];
  return job === undefined || tick === undefined ? undefined : { job, tick, number: Number(number), note };
}

export function keyOfSchedule(job: string, schedule: string, week: number): string {
  return `${job}@schedule/${schedule}/${week}`;
}

/** Returns the job that a note is about. undefined: the key is no note. */
export function jobOfNote(key: string): string | undefined {
  if (!key.includes('@')) return undefined;
  const run = runOfKey(key);
  return run?.note === undefined ? KEY_OF_SCHEDULE.exec(key)?.[1] : run.job;
}

/** How a run has ended, and after how many milliseconds, if that is known. */
export interface Ending {
  readonly outcome: TickOutcome;
  readonly ranMs: number | undefined;
}

/** Returns what the notes of a run say. A run that was taken for dead may have ended after all. */
export async function readEnding(runtime: Runtime, run: string): Promise<Ending | undefined> {
  const note = (await readNote(runtime, `${run}/ended`)) ?? (await readNote(runtime, `${run}/unfinished`));
  if (note === undefined) return undefined;
  const [outcome, ranMs] = (note.owner?.operation ?? 'unknown').split(' ');
  return { outcome: outcome as TickOutcome, ranMs: ranMs === undefined ? undefined : Number(ranMs) };
}

/** Returns false if another replica has said before that the run is unfinished. */
export function writeEnding(runtime: Runtime, run: string, ending: Ending, keptMs: number): Promise<boolean> {
  const { outcome, ranMs } = ending;
  const text = ranMs === undefined ? outcome : `${outcome} ${Math.round(ranMs)}`;
  // Shared, because the note of an earlier `@Timeout` with the same key may still be there.
  if (['completed', 'failed', 'skipped'].includes(outcome))
    return writeNote(runtime, `${run}/ended`, text, keptMs, Infinity);
  return writeNote(runtime, `${run}/unfinished`, text, keptMs);
}

export interface Note {
  readonly owner: LockOwner | undefined;
  /** When it was written, by the clock of the backend. */
  readonly since: number | undefined;
  readonly leaseLeftMs: number;
}

/** Returns the first claim on a key. undefined: there is none. */
export async function readNote(runtime: Runtime, key: string): Promise<Note | undefined> {
  const [first] = await withTimeout(runtime, () => runtime.backend.inspect(key));
  return first && { owner: parseOwner(first.owner), since: first.since, leaseLeftMs: first.leaseLeftMs };
}

/**
 * Keeps a text under a key, also after the end of this process. Asks until the backend answers, for `keptMs` at most.
 * Returns false if the key has a note already, or if there was no answer.
 */
export async function writeNote(
  runtime: Runtime,
  key: string,
  text: string,
  keptMs: number,
  maxHolders = 1,
): Promise<boolean> {
  const { backend, clock, random } = runtime;
  const owner = JSON.stringify([null, null, null, text]);
  const claim = backend.claim({ key, id: random.id(), maxHolders, leaseMs: Math.ceil(keptMs), owner });
  const until = clock.now() + keptMs;
  for (let failures = 1; runtime.stage !== 'closed' && clock.now() < until; failures += 1) {
    try {
      const status = await withTimeout(runtime, () => claim.attempt({ enqueue: false }));
      if (status.held) keep(runtime, claim, keptMs, status.leaseMs).catch(() => undefined);
      return status.held;
    } catch {
      await sleep(runtime, getRetryDelayMs(runtime, failures));
    }
  }
  return false;
}

/** Withdraws a note when its time is over, because in memory and on ZooKeeper, a claim does not expire by itself. */
async function keep(runtime: Runtime, claim: BackendClaim, keptMs: number, grantedMs: number): Promise<void> {
  if (await sleep(runtime, keptMs, runtime.closingSignal)) await claim.withdraw();
  // A renewal with another duration keeps the session of ZooKeeper for a while, so that the other replicas can read the note.
  else if (grantedMs < keptMs / 2) await claim.renew(Math.ceil(keptMs / 2));
}

const HEARTBEAT_MS = 2_500;
/** The lease of a heartbeat. It is long, because a job may block its event loop for a while. */
export const SILENT_MS = 30_000;

/**
 * Shows that a run goes on, until the signal aborts. It is no lock, so it cannot be lost: after a pause or an outage, the
 * next attempt brings the claim back. A short run needs no heartbeat.
 */
export async function beat(runtime: Runtime, run: string, ended: AbortSignal): Promise<void> {
  if (!(await sleep(runtime, HEARTBEAT_MS, ended))) return;
  const terms = { key: `${run}/running`, id: runtime.random.id(), maxHolders: 1, leaseMs: SILENT_MS };
  const claim = runtime.backend.claim(terms);
  const quietly = (call: () => unknown): Promise<unknown> => withTimeout(runtime, call).catch(() => undefined);
  do await quietly(() => claim.attempt({ enqueue: false }));
  while ((await sleep(runtime, HEARTBEAT_MS, ended)) && runtime.stage !== 'closed');
  await quietly(() => claim.withdraw());
}

/** Returns how many milliseconds ago the latest heartbeat of a run was. undefined: it has none. */
export async function heartbeatAgeMs(runtime: Runtime, run: string): Promise<number | undefined> {
  const note = await readNote(runtime, `${run}/running`);
  return note && Math.max(0, SILENT_MS - note.leaseLeftMs);
}
