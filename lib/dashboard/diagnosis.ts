import { duration, quote } from '../errors/messages.js';
import type { LockOwner } from '../core/lock-event.interface.js';
import { sentenceOf } from '../scheduling/job.messages.js';
import type { HoldingCaller, ProcessReport, WaitingCaller } from '../diagnostics/process-report.js';
import { SLOW_MS } from '../diagnostics/process-reporter.js';
import { type SeenRun, timeOf } from './job-runs.js';

/** Something that a person should know, with what to do about it. */
export interface Finding {
  readonly sentence: string;
  readonly remedy: string;
  readonly keys: readonly string[];
  /** Whether a holder of the keys hangs, so that it may help to free one of them. */
  readonly isHanging: boolean;
  /** The job that it is about. Its replicas have logged it already. */
  readonly job?: string;
}

export interface SeenProcess extends ProcessReport {
  /** How old the report is. Times in the report count from then. */
  readonly ageMs: number;
  /** Where the process keeps its locks, if not with this one. */
  readonly place: string | undefined;
}

/** A key for which claims wait. */
export interface SeenQueue {
  readonly key: string;
  /** Description of the holder; undefined: not known. */
  readonly owner: LockOwner | undefined;
  /** For how long the same claim has been seen as the holder. */
  readonly heldMs: number;
  /** How many claims wait, and how long the first of them has waited. */
  readonly waiters: number;
  readonly waitingMs: number;
}

/** One lock service at one time, as far as it is known. */
export interface Situation {
  /** In milliseconds, by any clock. */
  readonly at: number;
  readonly backend: string;
  /** Why the backend could not be read; undefined: it was. */
  readonly problem: string | undefined;
  readonly processes: readonly SeenProcess[];
  readonly queues: readonly SeenQueue[];
  /** The last runs of each job, the latest first. */
  readonly runs: readonly SeenRun[];
}

/** Two reports are missing. */
const SILENT_MS = 7_000;
/** A single process may be busy with its own work, such as the renewals of thousands of locks. */
const SLOW_ALONE_MS = 1_000;
/** A holder that makes others wait for so long needs a look. */
const HANGING_MS = 5_000;
/** A person reads no more sentences than that, and they would keep the process busy. */
const MAX_HANGING = 50;
/** A report has room for more callers than that. */
const MANY_CALLERS = 10;
const LONG_QUEUE = 100;
/** A queue that has not become shorter in this time does not get shorter. */
const PACE_MS = 5_000;
/** For how long a run that went wrong is told of, although a later one is done. */
const RECENT_MS = 300_000;

type Rule = (now: Situation, past: readonly Situation[]) => readonly Finding[];

/** In the order of urgency. A finding also explains the later ones about its keys. */
const RULES: readonly Rule[] = [
  silentBackend,
  lostData,
  deadlocks,
  silentProcesses,
  pauses,
  slowBackend,
  hangingHolders,
  longQueues,
  unfinishedRuns,
  otherPlaces,
  otherVersions,
];

/** Returns what is wrong, the most urgent first. `past`: the last seconds in order, which show the pace of a queue. */
export function diagnose(now: Situation, past: readonly Situation[] = []): readonly Finding[] {
  const explained = new Set<string>();
  return RULES.flatMap((rule) => rule(now, past)).filter(({ keys }) => {
    const isNews = keys.length === 0 || keys.some((key) => !explained.has(key));
    for (const key of keys) explained.add(key);
    return isNews;
  });
}

function finding(sentence: string, remedy: string, keys: readonly string[] = [], isHanging = false): Finding {
  return { sentence, remedy, keys, isHanging };
}

function silentBackend({ backend, problem }: Situation): readonly Finding[] {
  if (problem === undefined) return [];
  const remedy =
    'Until it answers, no lock is granted, and those that are held end with their leases. Check its server.';
  return [finding(`${capital(backend)} does not answer: ${problem}.`, remedy)];
}

function lostData({ backend, processes }: Situation): readonly Finding[] {
  const lost = processes.flatMap((each) => (isHere(each) ? each.losses : [])).filter(isForgotten);
  const [first] = lost;
  if (first === undefined) return [];
  return [
    finding(
      `${capital(backend)} has forgotten ${count(lost.length, 'lock')} that ${lost.length === 1 ? 'was' : 'were'} held, such as that on ${shown(first.key)}.`,
      'It has restarted without its data, or deleted keys because its memory was full. Two callers may have worked at the ' +
        'same time, so check what they wrote. Let it save its data, and never evict keys.',
    ),
  ];
}

/** The process ran, and yet the backend no longer had the claim. */
function isForgotten({ reason, lateMs }: ProcessReport['losses'][number]): boolean {
  return reason === 'not-found' && lateMs < 1_000;
}

/** A caller that waits while it holds other keys. */
interface Link extends WaitingCaller {
  readonly process: SeenProcess;
  /** When it began to wait, and when it was seen waiting, in milliseconds before now. */
  readonly from: number;
  readonly until: number;
}

/** A deadlock is a circle of callers, each of which waits for a key of the next one, all at the same time. */
function deadlocks({ processes }: Situation): readonly Finding[] {
  const links = processes.flatMap((process): Link[] => {
    const { ageMs, place, waiting } = process;
    if (place !== undefined) return [];
    const blocked = waiting.filter(({ holds }) => holds.length > 0);
    return blocked.map((caller) => ({ ...caller, process, from: ageMs + caller.forMs, until: ageMs }));
  });
  return links.flatMap((link) => {
    const circle = circleFrom([link], links, new Set());
    if (circle === undefined) return [];
    const parts = circle.map(({ key, process, operation }, index) => {
      const held = circle.at(index - 1)!.key;
      return `${callerAt(operation, process.owner, processes)} holds ${shown(held)} and waits for ${shown(key)}`;
    });
    const keys = circle.map(({ key }) => key);
    const all = keys.toSorted().map((key) => `'${shown(key)}'`);
    const remedy =
      'None of them can go on until the waitMs of one is over. Free one of the keys to end it now. To prevent it, lock all ' +
      `keys in one call, such as run([${all.join(', ')}], …), or always in the same order.`;
    return [finding(`Deadlock: ${parts.join(', ')}.`, remedy, keys, true)];
  });
}

/** Returns a path that leads back to its first link. */
function circleFrom(path: readonly Link[], links: readonly Link[], seen: Set<Link>): readonly Link[] | undefined {
  const last = path.at(-1)!;
  for (const next of links) {
    if (!next.holds.includes(last.key)) continue;
    // Reports are of different times. While a caller waits, it keeps its keys. So all waits must overlap.
    if (next === path[0]) {
      const isAtOnce = Math.min(...path.map(({ from }) => from)) > Math.max(...path.map(({ until }) => until));
      if (isAtOnce) return path;
    }
    if (seen.has(next)) continue;
    seen.add(next);
    const circle = circleFrom([...path, next], links, seen);
    if (circle !== undefined) return circle;
  }
  return undefined;
}

function silentProcesses({ processes }: Situation): readonly Finding[] {
  const silent = processes.filter(isSilent);
  // If no process reports, the backend is the problem.
  if (silent.length === processes.length && silent.length > 1) return [];
  return silent.flatMap((process) => {
    const { ageMs, holding, owner, place } = process;
    const [first] = holding;
    if (first === undefined || place !== undefined) return [];
    const others = holding.length > 1 ? ` and ${count(holding.length - 1, 'other key')}` : '';
    return [
      finding(
        `${nameOf(owner, processes)} has been silent for ${duration(ageMs)}, and holds ${shown(first.key)}${others}.`,
        'It is paused, it has died, or its event loop is blocked. Its keys become free when their leases end, and a process ' +
          'that runs again is told of the loss. Restart it if it does not come back.',
        holding.map(({ key }) => key),
      ),
    ];
  });
}

function isSilent({ ageMs }: SeenProcess): boolean {
  return ageMs >= SILENT_MS;
}

/** Returns whether the process keeps its locks with this one. The trouble of others is for their own dashboards. */
export function isHere({ place }: SeenProcess): boolean {
  return place === undefined;
}

function pauses({ processes }: Situation): readonly Finding[] {
  const paused = processes.filter((process) => isHere(process) && process.pauses.count > 0 && !isSilent(process));
  return paused.map(({ lossCount, owner, pauses: { count: times, longestMs } }) => {
    const often = times === 1 ? '' : `, ${times === 2 ? 'twice' : `${times} times`} in five minutes`;
    const lost = lossCount === 0 ? '' : `${often && ','} and lost ${count(lossCount, 'lock')}`;
    return finding(
      `${nameOf(owner, processes)} did not run for ${duration(longestMs)}${often}${lost}.`,
      'Look for code that blocks its event loop, such as a large JSON.parse or a synchronous call, and move it to a worker ' +
        'thread. If there is none, the machine was paused or has too little CPU time.',
    );
  });
}

function slowBackend({ backend, processes }: Situation): readonly Finding[] {
  const measured = processes.filter(({ latencyMs, place }) => latencyMs !== undefined && place === undefined);
  const slow = measured.filter((process) => process.latencyMs! >= SLOW_MS && process.pauses.count === 0);
  const [first] = slow.toSorted((a, b) => b.latencyMs! - a.latencyMs!);
  if (first === undefined) return [];
  const time = duration(first.latencyMs!);
  if (slow.length * 2 > measured.length) {
    const remedy =
      'Each lock takes as long, and locks are lost if it gets slower. Look for slow commands, and check its CPU time.';
    return [finding(`${capital(backend)} answers in ${time}.`, remedy)];
  }
  if (first.latencyMs! < SLOW_ALONE_MS) return [];
  const remedy = 'Other processes get their answers sooner. So check its network, and whether its event loop is busy.';
  return [finding(`${nameOf(first.owner, processes)} waits ${time} for an answer of ${backend}.`, remedy)];
}

function hangingHolders({ processes, queues }: Situation): readonly Finding[] {
  const hanging = queues.filter((queue) => queue.waitingMs >= HANGING_MS && !isLed(queue.key, processes));
  return hanging
    .toSorted((a, b) => b.waitingMs - a.waitingMs)
    .flatMap((queue) => {
      const { key, owner, heldMs } = queue;
      const known = holderOf(key, owner, processes);
      const forMs = Math.max(heldMs, known?.forMs ?? 0);
      if (forMs < HANGING_MS) return [];
      const holder = callerAt(known?.operation ?? owner?.operation, owner, processes);
      const callers = lengthOf(key, { processes, queues: [queue] });
      const wait = `while ${count(callers, 'caller')} ${callers === 1 ? 'waits' : 'wait'}`;
      if (known?.hasBody === false) {
        const remedy =
          'If its code has ended, a release is missing: use run() or await using. Free the key to let the next caller go on.';
        return finding(
          `${holder} acquired ${shown(key)} ${duration(forMs)} ago and has not released it, ${wait}.`,
          remedy,
          [key],
          true,
        );
      }
      const remedy =
        'Look for what it waits for, such as a request without a timeout. If it hangs, free the key: the next caller gets ' +
        `it, but the code of this one is not stopped.${known === undefined ? ' A leader may hold its key for ever.' : ''}`;
      return finding(`${holder} has held ${shown(key)} for ${duration(forMs)}, ${wait}.`, remedy, [key], true);
    })
    .slice(0, MAX_HANGING);
}

/** Returns whether only callers wait for the key that want to lead next. */
export function isLed(key: string, processes: readonly SeenProcess[]): boolean {
  const here = processes.filter(isHere);
  const callers = here.flatMap(({ waiting }) => waiting).filter((caller) => caller.key === key);
  if (callers.length > 0) return callers.every(({ isPatient }) => isPatient);
  // These callers come last in a report. So a long list that ends with one may have left out others like it.
  return here.some(({ waiting }) => waiting.length >= MANY_CALLERS && waiting.at(-1)!.isPatient);
}

function isSameProcess(a: LockOwner, b: LockOwner | undefined): boolean {
  return a.host === b?.host && a.pid === b?.pid;
}

/** Returns what the process of the holder says. */
export function holderOf(
  key: string,
  owner: LockOwner | undefined,
  processes: readonly SeenProcess[],
): HoldingCaller | undefined {
  // Each lock service of a process has a report.
  for (const process of processes) {
    if (!isHere(process) || !isSameProcess(process.owner, owner)) continue;
    const holding = process.holding.find((each) => each.key === key);
    if (holding !== undefined) return { ...holding, forMs: holding.forMs + process.ageMs };
  }
  return undefined;
}

function longQueues(now: Situation, past: readonly Situation[]): readonly Finding[] {
  const { processes, queues } = now;
  const long = queues.filter(({ waiters }) => waiters >= LONG_QUEUE);
  const keys = new Set([...long, ...processes.flatMap(({ waiting }) => waiting)].map(({ key }) => key));
  return [...keys].flatMap((key) => {
    const length = lengthOf(key, now);
    if (length < LONG_QUEUE || isLed(key, processes)) return [];
    const before = past.find((each) => lengthOf(key, each) > 0) ?? now;
    const passedMs = countedAt(key, now) - countedAt(key, before);
    const served = lengthOf(key, before) - length;
    const isStuck = served <= 0 && passedMs >= PACE_MS;
    const pace =
      served > 0 ? ` At this pace, its queue will be empty in ${duration((length / served) * passedMs)}.` : '';
    const remedy =
      'Callers fail when their waitMs is over. Do less under the lock, lock smaller parts with a key for each, or let ' +
      'several callers in with mode: { limit: n }.';
    const sentence = `${count(length, 'caller')} wait for ${shown(key)}.${isStuck ? ' They do not get fewer.' : pace}`;
    return [finding(sentence, remedy, [key])];
  });
}

/** Returns when the callers were counted. */
function countedAt(key: string, { at, processes }: Situation): number {
  return at - (processes.find(({ waiting }) => waiting.some((caller) => caller.key === key))?.ageMs ?? 0);
}

/** Returns how many callers wait. Only their processes know those without a claim. */
export function lengthOf(key: string, { processes, queues }: Pick<Situation, 'processes' | 'queues'>): number {
  const here = processes.filter(isHere);
  const callers = here.map(({ waiting }) => waiting.find((caller) => caller.key === key)?.callers ?? 0);
  const reported = callers.reduce((sum, number) => sum + number, 0);
  return Math.max(reported, queues.find((queue) => queue.key === key)?.waiters ?? 0);
}

/** Tells of the latest run of each job that went wrong, unless it was repeated. */
function unfinishedRuns({ processes, runs }: Situation): readonly Finding[] {
  return [...new Set(runs.map(({ job }) => job))].flatMap((job) => {
    const own = runs.filter((run) => run.job === job);
    const latestDone = own.find(({ outcome }) => outcome === 'completed');
    const run = own.find(({ begunAt = 0, number, outcome, ranMs = 0, tick }) => {
      const isRepeated = own.some((other) => other.tick === tick && other.number > number);
      const isOutdated = latestDone !== undefined && latestDone.tick > tick && Date.now() - begunAt - ranMs > RECENT_MS;
      return !['running', 'completed', 'skipped'].includes(outcome) && !isRepeated && !isOutdated;
    });
    if (run === undefined || run.outcome === 'running') return [];
    const replica = run.owner && nameOf(run.owner, processes);
    return {
      ...finding(...sentenceOf({ job, tick: timeOf(run), outcome: run.outcome, ranMs: run.ranMs, replica })),
      job,
    };
  });
}

function otherPlaces({ processes }: Situation): readonly Finding[] {
  const here = processes.filter(isHere);
  const isSame = ({ owner }: SeenProcess): boolean =>
    owner.application !== undefined && here.some((each) => each.owner.application === owner.application);
  // An application may have several lock modules, each with a place of its own.
  const own = processes.filter(({ owner }) => here.some((each) => isSameProcess(each.owner, owner)));
  const ownPlaces = new Set(own.map(({ place }) => place));
  return processes
    .filter((process) => !ownPlaces.has(process.place) && isSame(process))
    .map(({ owner, place }) =>
      finding(
        `${nameOf(owner, processes)} runs ${owner.application}, too, but keeps its locks elsewhere (${place}).`,
        'So it does not exclude the others: both may work on the same thing at once. Give all replicas the same ' +
          'settings, or another environment a name of its own with owner: { application }.',
      ),
    );
}

function otherVersions({ processes }: Situation): readonly Finding[] {
  const byVersion = new Map<string, SeenProcess>();
  for (const process of processes) {
    const [major, minor] = process.version.split('.');
    if (process.place === undefined) byVersion.set(major === '0' ? `0.${minor}` : major!, process);
  }
  if (byVersion.size < 2) return [];
  const each = [...byVersion.values()].map(({ owner, version }) => `${version} on ${nameOf(owner, processes)}`);
  const remedy = 'They may not understand each other. Finish the deployment, or give one application another prefix.';
  return [finding(`Several versions of nestjs-locked share these locks: ${each.join(', ')}.`, remedy)];
}

/** Returns the host of a process, with its id if others run there. */
export function nameOf({ application, host, pid }: LockOwner, processes: readonly SeenProcess[]): string {
  if (host === undefined) return application ?? `process ${pid}`;
  const isAlone = processes.every(({ owner }) => owner.host !== host || owner.pid === pid);
  return isAlone ? host : `${host} (pid ${pid})`;
}

function callerAt(
  operation: string | undefined,
  owner: LockOwner | undefined,
  processes: readonly SeenProcess[],
): string {
  const name = operation === undefined ? 'A caller' : `\`${operation}\``;
  return owner === undefined ? name : `${name} on ${nameOf(owner, processes)}`;
}

/** Keys with spaces or strange characters are quoted. */
function shown(key: string): string {
  return /^[\w:./@#-]{1,100}$/.test(key) ? key : quote(key);
}

function capital(text: string): string {
  return text.slice(0, 1).toUpperCase() + text.slice(1);
}

function count(number: number, one: string): string {
  return `${number.toLocaleString('en')} ${one}${number === 1 ? '' : 's'}`;
}
