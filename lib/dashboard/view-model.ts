import type { ClaimInfo } from '../core/inspection.js';
import { holderOf, isLed, lengthOf, nameOf } from './diagnosis.js';
import { timeOf } from './job-runs.js';
import type { Survey } from './lock-scanner.js';

const MAX_ROWS = 50;
const MAX_CLAIMS = 20;

/**
 * Returns everything that the page shows to a viewer: the keys that begin with `prefix`, and the queue of a selected key.
 * Each key comes with its lock service, because two services may use the same key. Durations are in milliseconds.
 */
export function pageState(
  surveys: readonly Survey[],
  prefix: string,
  key: string | undefined,
  service: string,
): object {
  const matches = surveys.map((survey) => matchingKeys(survey, prefix));
  const sum = (size: (survey: Survey) => number): number => surveys.reduce((total, survey) => total + size(survey), 0);
  const chosen = surveys.find(({ name }) => name === service);
  return {
    services: surveys.map(({ name }) => name),
    findings: surveys.flatMap(({ findings, name }) => findings.map((finding) => ({ ...finding, service: name }))),
    processes: surveys.flatMap(processRows),
    runs: surveys.flatMap(runRows),
    keys: {
      // How many keys begin with the prefix, how many all are, and how many of them have been read so far.
      matching: matches.reduce((total, { count }) => total + count, 0),
      total: sum(({ keys }) => keys.length),
      checked: sum(({ keys, queues }) => Math.min(keys.length, queues.size)),
      isTruncated: surveys.some(({ isTruncated }) => isTruncated),
      rows: surveys
        .flatMap((survey, index) => matches[index]!.first.map((each) => keyRow(survey, each)))
        .toSorted((a, b) => b.waiters - a.waiters)
        .slice(0, MAX_ROWS),
    },
    queue: key === undefined ? undefined : chosen && queueView(chosen, key),
  };
}

/** Returns the keys with waiting callers, and then the others from A to Z, as far as there is room for them. */
function matchingKeys(survey: Survey, prefix: string): { first: readonly string[]; count: number } {
  const { keys, situation } = survey;
  const queues = situation.queues.filter(({ key }) => key.startsWith(prefix));
  const contended = queues.toSorted((a, b) => b.waitingMs - a.waitingMs).map(({ key }) => key);
  const from = countWhile(keys, (key) => key < prefix);
  const to = countWhile(keys, (key) => key < prefix || key.startsWith(prefix));
  const others = keys.slice(from, Math.min(to, from + MAX_ROWS));
  const first = [...new Set([...contended, ...others])].slice(0, MAX_ROWS);
  survey.want(first);
  // The list of keys may be some seconds older than the queues.
  const unlisted = contended.filter((key) => keys[countWhile(keys, (each) => each < key)] !== key);
  return { first, count: to - from + unlisted.length };
}

/** Returns how many keys at the front pass a test that all later ones fail, by binary search. */
function countWhile(keys: readonly string[], passes: (key: string) => boolean): number {
  let [low, high] = [0, keys.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (passes(keys[middle]!)) low = middle + 1;
    else high = middle;
  }
  return low;
}

function processRows({ name: service, situation: { processes } }: Survey): readonly object[] {
  return processes.map((process) => {
    const { ageMs, latencyMs, lossCount, owner, pauses, place, renewedMs, version } = process;
    const name = nameOf(owner, processes);
    const { application } = owner;
    // Those who may see this page need not know the keys of other applications.
    const losses = place === undefined ? process.losses.slice(0, 1) : [];
    return { service, name, application, version, place, ageMs, renewedMs, latencyMs, pauses, lossCount, losses };
  });
}

function runRows({ name: service, situation: { processes, runs } }: Survey): readonly object[] {
  return runs.map((run) => {
    const { job, number, outcome, owner, ranMs } = run;
    return { service, job, tick: timeOf(run), number, outcome, ranMs, process: owner && nameOf(owner, processes) };
  });
}

function keyRow(survey: Survey, key: string): { readonly waiters: number; readonly [fact: string]: unknown } {
  // undefined: the key has not been read yet, or no caller holds it.
  const holder = survey.queues.get(key)?.holders[0];
  const { name: service, situation } = survey;
  const waiters = lengthOf(key, situation);
  return {
    service,
    key,
    waiters,
    isHanging: isHangingIn(survey, key),
    holder: holder && callerOf(survey, key, holder),
  };
}

/** Returns the claims from the front, as far as there is room for them. Returns undefined if the queue is not known. */
function queueView(survey: Survey, key: string): object | undefined {
  const queue = survey.queues.get(key);
  if (queue === undefined) return undefined;
  const claims = [...queue.holders, ...queue.waiters].slice(0, MAX_CLAIMS).map((report, rank) => ({
    ...callerOf(survey, key, report),
    claim: report.claim,
    isHolder: rank < queue.holders.length,
    leaseLeftMs: report.leaseLeftMs === Infinity ? null : report.leaseLeftMs,
    token: report.fencingToken?.toString(),
  }));
  return { ...keyRow(survey, key), claims };
}

/** Returns whether the holder hangs. Only then it helps to free the key. */
function isHangingIn({ findings }: Survey, key: string): boolean {
  return findings.some(({ isHanging, keys }) => isHanging && keys.includes(key));
}

/** Returns who is behind a claim, and for how long it has held the key or waited for it. */
function callerOf({ queues, situation: { processes } }: Survey, key: string, claim: ClaimInfo): object {
  const { owner, since } = claim;
  const { heldSince, holders, waiters } = queues.get(key)!;
  const process = owner && nameOf(owner, processes);
  if (claim !== holders[0])
    return { process, operation: owner?.operation, forMs: since && Math.max(0, Date.now() - since) };
  // A claim names the first caller of its process. A report knows the present one.
  const reported = holderOf(key, owner, processes);
  return {
    process,
    operation: reported?.operation ?? owner?.operation,
    forMs: reported?.forMs ?? Math.round(performance.now() - heldSince),
    isLeader: reported?.isPatient === true && (waiters.length === 0 || isLed(key, processes)),
  };
}
