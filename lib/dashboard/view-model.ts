import type { ClaimInfo } from '../core/lock-info.js';
import { findReportedHolder, hasOnlyLeaderCandidates, countWaiters, formatProcessName } from './diagnosis.js';
import { formatTickTime } from './job-runs.js';
import type { LockScanner } from './lock-scanner.js';

const MAX_ROWS = 50;
const MAX_CLAIMS = 20;

/**
 * Builds the data that public/page.js renders. Each key comes with the name of its lock service, because two services
 * may use the same key. Durations are in milliseconds.
 *
 * @param prefix Only keys that start with this prefix are listed.
 * @param key The selected key, whose queue is included.
 * @param service The name of the lock service of the selected key.
 */
export function buildViewModel(
  scanners: readonly LockScanner[],
  prefix: string,
  key: string | undefined,
  service: string,
): object {
  const matches = scanners.map((scanner) => findMatchingKeys(scanner, prefix));
  const sum = (getCount: (scanner: LockScanner) => number): number =>
    scanners.reduce((total, scanner) => total + getCount(scanner), 0);
  const selectedScanner = scanners.find(({ name }) => name === service);
  return {
    services: scanners.map(({ name }) => name),
    findings: scanners.flatMap(({ findings, name }) => findings.map((finding) => ({ ...finding, service: name }))),
    processes: scanners.flatMap(buildProcessRows),
    runs: scanners.flatMap(buildRunRows),
    keys: {
      // `matching` counts the keys with the prefix, `total` all keys, and `checked` those whose queue has been read.
      matching: matches.reduce((total, { count }) => total + count, 0),
      total: sum(({ keys }) => keys.length),
      checked: sum(({ keys, queues }) => Math.min(keys.length, queues.size)),
      isTruncated: scanners.some(({ isTruncated }) => isTruncated),
      rows: scanners
        .flatMap((scanner, index) => matches[index]!.visibleKeys.map((rowKey) => buildKeyRow(scanner, rowKey)))
        .toSorted((a, b) => b.waiters - a.waiters)
        .slice(0, MAX_ROWS),
    },
    queue: key === undefined ? undefined : selectedScanner && buildQueueView(selectedScanner, key),
  };
}

/**
 * Returns the number of keys with the prefix, and up to `MAX_ROWS` of them: first the contended keys, then the others
 * in ascending order. Also marks the returned keys as visible in the scanner.
 */
function findMatchingKeys(scanner: LockScanner, prefix: string): { visibleKeys: readonly string[]; count: number } {
  const { keys, snapshot } = scanner;
  const queues = snapshot.queues.filter(({ key }) => key.startsWith(prefix));
  const contended = queues.toSorted((a, b) => b.waitingMs - a.waitingMs).map(({ key }) => key);
  const from = countWhile(keys, (key) => key < prefix);
  const to = countWhile(keys, (key) => key < prefix || key.startsWith(prefix));
  const otherKeys = keys.slice(from, Math.min(to, from + MAX_ROWS));
  const visibleKeys = [...new Set([...contended, ...otherKeys])].slice(0, MAX_ROWS);
  scanner.markVisible(visibleKeys);
  // Also count the contended keys that are missing from `keys`. That list may be a few seconds older than the queues.
  const unlistedKeys = contended.filter((key) => keys[countWhile(keys, (candidate) => candidate < key)] !== key);
  return { visibleKeys, count: to - from + unlistedKeys.length };
}

/**
 * Returns the number of leading keys that satisfy the predicate, by binary search. The predicate must be false for all
 * remaining keys.
 */
function countWhile(keys: readonly string[], predicate: (key: string) => boolean): number {
  let [low, high] = [0, keys.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (predicate(keys[middle]!)) low = middle + 1;
    else high = middle;
  }
  return low;
}

function buildProcessRows({ name: service, snapshot: { processes } }: LockScanner): readonly object[] {
  return processes.map((process) => {
    const { ageMs, latencyMs, lossCount, owner, pauses, namespace, lastRenewalAgoMs, version } = process;
    const name = formatProcessName(owner, processes);
    const { application } = owner;
    // Hide the lost keys of processes in other namespaces, because those keys may belong to an application that the
    // viewer has no access to.
    const losses = namespace === undefined ? process.losses.slice(0, 1) : [];
    return {
      service,
      name,
      application,
      version,
      namespace,
      ageMs,
      lastRenewalAgoMs,
      latencyMs,
      pauses,
      lossCount,
      losses,
    };
  });
}

function buildRunRows({ name: service, snapshot: { processes, runs } }: LockScanner): readonly object[] {
  return runs.map((run) => {
    const { job, attempt, gap, outcome, owner, ranMs } = run;
    const tick = formatTickTime(run.tick);
    return {
      service,
      job,
      tick: gap === undefined ? tick : `${formatTickTime(gap.firstTick)} to ${tick} (${gap.count} ticks)`,
      attemptNumber: attempt,
      outcome,
      ranMs,
      process: owner && formatProcessName(owner, processes),
    };
  });
}

function buildKeyRow(
  scanner: LockScanner,
  key: string,
): { readonly waiters: number; readonly [field: string]: unknown } {
  // The holder is undefined if the key has not been read yet, or is free.
  const holder = scanner.queues.get(key)?.holders[0];
  const { name: service, snapshot } = scanner;
  const waiters = countWaiters(key, snapshot);
  return {
    service,
    key,
    waiters,
    isHanging: hasHangingHolder(scanner, key),
    holder: holder && buildCallerView(scanner, key, holder),
  };
}

/**
 * Builds the detail view of a key, with its first `MAX_CLAIMS` claims. Returns undefined if the key has not been read.
 */
function buildQueueView(scanner: LockScanner, key: string): object | undefined {
  const queue = scanner.queues.get(key);
  if (queue === undefined) return undefined;
  const claims = [...queue.holders, ...queue.waiters].slice(0, MAX_CLAIMS).map((claimInfo, index) => ({
    ...buildCallerView(scanner, key, claimInfo),
    claim: claimInfo.claim,
    isHolder: index < queue.holders.length,
    leaseLeftMs: claimInfo.leaseLeftMs === Infinity ? null : claimInfo.leaseLeftMs,
    token: claimInfo.fencingToken?.toString(),
  }));
  return { ...buildKeyRow(scanner, key), claims };
}

/** Returns whether the holder of a key appears to hang. The page offers to force-release a lock only in that case. */
function hasHangingHolder({ findings }: LockScanner, key: string): boolean {
  return findings.some(({ isHanging, keys }) => isHanging && keys.includes(key));
}

/**
 * Returns the process and the operation of a claim, and how long the claim has held the key or waited for it. For a
 * reservation, also returns its owner and expiry.
 */
function buildCallerView({ queues, snapshot: { processes } }: LockScanner, key: string, claim: ClaimInfo): object {
  const { owner, reservation, since } = claim;
  const { heldSince, holders, waiters } = queues.get(key)!;
  const process = owner && formatProcessName(owner, processes);
  if (claim !== holders[0] || reservation !== undefined)
    return { process, operation: owner?.operation, reservation, durationMs: since && Math.max(0, Date.now() - since) };
  // Prefer the process report, which names the current holder. The claim names only the caller that created it, but the
  // lock may have been handed off to another caller since then.
  const reported = findReportedHolder(key, owner, processes);
  return {
    process,
    operation: reported?.operation ?? owner?.operation,
    durationMs: reported?.heldMs ?? Math.round(performance.now() - heldSince),
    isLeader: reported?.hasNoDeadline === true && (waiters.length === 0 || hasOnlyLeaderCandidates(key, processes)),
  };
}
