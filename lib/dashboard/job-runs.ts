import type { LockOwner, TickOutcome } from '../core/lock-event.interface.js';
import type { Runtime } from '../core/runtime.js';
import {
  heartbeatAgeMs,
  jobOfNote,
  keyOfRun,
  readEnding,
  readNote,
  type RunName,
  runOfKey,
  SILENT_MS,
} from '../scheduling/job-history.js';

export interface SeenRun extends RunName {
  readonly outcome: TickOutcome | 'running';
  /** In milliseconds. */
  readonly ranMs: number | undefined;
  /** Who has begun it and when, by the clock of the backend, as long as its key is kept. */
  readonly owner: LockOwner | undefined;
  readonly begunAt: number | undefined;
}

/** How many of the latest runs of a job are read, and of its latest that died, were missed, or have a heartbeat. */
const LATEST = 5;
const NOTABLE = 3;
const MAX_JOBS = 100;

/** Separates the keys of jobs from the others. A key of the application may look like that of a run, but has no notes. */
export function splitKeys(keys: readonly string[]): { readonly ofJobs: string[]; readonly others: string[] } {
  const jobs = new Set(keys.map(jobOfNote));
  const split = { ofJobs: [] as string[], others: [] as string[] };
  for (const key of keys) {
    const job = jobOfNote(key) ?? runOfKey(key)?.job;
    split[job !== undefined && jobs.has(job) ? 'ofJobs' : 'others'].push(key);
  }
  return split;
}

/** Returns the last runs of each job, the latest first. `keys` are from A to Z. Runs that had ended `before` are not read again. */
export async function readRuns(
  runtime: Runtime,
  keys: readonly string[],
  before: readonly SeenRun[],
): Promise<SeenRun[]> {
  const ended = new Map(
    before.filter(({ outcome }) => outcome !== 'running' && outcome !== 'crashed').map((run) => [keyOfRun(run), run]),
  );
  const jobs = new Map<string, { readonly runs: Map<string, RunName>; notable: number }>();
  for (const { note, ...run } of keys.toReversed().flatMap((key) => runOfKey(key) ?? [])) {
    const chosen = jobs.get(run.job) ?? { runs: new Map(), notable: 0 };
    const isNotable = (note === 'unfinished' || note === 'running') && (chosen.notable += 1) <= NOTABLE;
    if (isNotable || chosen.runs.size < LATEST) chosen.runs.set(keyOfRun(run), run);
    jobs.set(run.job, chosen);
  }
  const seen: SeenRun[] = [];
  for (const { runs } of [...jobs.values()].toReversed().slice(0, MAX_JOBS)) {
    const read = await Promise.all([...runs].map(([key, run]) => ended.get(key) ?? readRun(runtime, run)));
    seen.push(...read.flat().toSorted((a, b) => b.tick.localeCompare(a.tick) || b.number - a.number));
  }
  return seen;
}

/** Returns nothing if its keys have expired since they were listed. */
async function readRun(runtime: Runtime, run: RunName): Promise<SeenRun | []> {
  const begun = await readNote(runtime, keyOfRun(run));
  const ageMs = await heartbeatAgeMs(runtime, keyOfRun(run));
  const ending = await readEnding(runtime, keyOfRun(run));
  if (begun === undefined && ending === undefined) return [];
  const forMs = begun?.since && Math.max(0, Date.now() - begun.since);
  // No replica may be left that could report the death.
  const isDead = ageMs === undefined && forMs !== undefined && forMs > SILENT_MS;
  const { outcome, ranMs } = ending ?? (isDead ? { outcome: 'crashed' } : { outcome: 'running', ranMs: forMs });
  // A replica takes the key of a missed tick only to report it.
  return { ...run, outcome, ranMs, owner: outcome === 'missed' ? undefined : begun?.owner, begunAt: begun?.since };
}

/** Returns the planned time for people, such as `06:00 UTC`, with its date unless that is today. */
export function timeOf({ tick }: RunName): string {
  const [date, time] = tick.split('T');
  if (time === undefined) return tick;
  return `${new Date().toISOString().startsWith(date!) ? '' : `${date} `}${time.replace(/(:00)?Z$/, '')} UTC`;
}
