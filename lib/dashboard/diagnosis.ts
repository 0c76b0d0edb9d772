import { formatDuration, quote } from '../errors/messages.js';
import type { LockOwner } from '../core/lock-event.interface.js';
import { describeOutcome, SHARED_NAME_REMEDY } from '../scheduling/job.messages.js';
import { HANGING_RUN_REMEDY } from '../scheduling/skip-monitor.js';
import type { HoldingCaller, ProcessReport, ProcessSnapshot, WaitingCaller } from '../diagnostics/process-report.js';
import { SLOW_BACKEND_MS } from '../diagnostics/process-reporter.js';
import { formatTickTime, type JobsSnapshot } from './job-runs.js';

/** A problem that the dashboard shows to an operator. Also published on the channel `nestjs-locked:finding`. */
export interface Finding {
  /** The description of the problem. */
  readonly sentence: string;
  /** What the operator can do about the problem. */
  readonly remedy: string;
  /** The affected keys. Empty if the problem is not about specific keys. */
  readonly keys: readonly string[];
  /** Whether a holder of the keys appears to hang, so that force-releasing one of the keys may help. */
  readonly isHanging: boolean;
  /**
   * The affected job. A finding about a job is not logged, because a replica that runs the job has already logged the
   * problem.
   */
  readonly job?: string;
}

/** The queue of a key that has waiting claims. */
export interface QueueSnapshot {
  readonly key: string;
  /** The owner of the claim that holds the key, or undefined if it is not known. */
  readonly owner: LockOwner | undefined;
  /** Whether a reservation holds the key, with no run in progress. No code runs under it, so it cannot hang. */
  readonly isReserved: boolean;
  /** For how long the scanner has observed the same claim as the holder. */
  readonly heldMs: number;
  /** The number of waiting claims. */
  readonly waiters: number;
  /** How long the first waiting claim has waited. */
  readonly waitingMs: number;
}

/** The known state of one lock service at one point in time. */
export interface Snapshot extends JobsSnapshot {
  /** When the snapshot was taken, in milliseconds. Only the difference between two snapshots is meaningful. */
  readonly at: number;
  readonly backend: string;
  /** The reason why the backend could not be read, or undefined if it was read successfully. */
  readonly backendError: string | undefined;
  readonly processes: readonly ProcessSnapshot[];
  readonly queues: readonly QueueSnapshot[];
}

/**
 * A process counts as unresponsive if its latest report is this old. Reports are due every 3 seconds, so two reports
 * are missing by then.
 */
const UNRESPONSIVE_AFTER_MS = 7_000;
/**
 * A single process is reported as slow if its latency is at least this high. The value exceeds `SLOW_BACKEND_MS`,
 * because one process may just be busy, for example with renewing thousands of locks.
 */
const SLOW_SINGLE_PROCESS_MS = 1_000;
/** A holder counts as hanging if it has held its key for this long, and another claim has waited for this long. */
const HANGING_AFTER_MS = 5_000;
/** The maximum number of findings about hanging holders. A longer list would go unread and slow the process. */
const MAX_HANGING_FINDINGS = 50;
/** A `waiting` list with fewer entries than this cannot have been truncated, because a report has room for more. */
const MIN_TRUNCATED_LIST_LENGTH = 10;
/** A queue is reported as long if at least this many callers wait. */
const LONG_QUEUE_LENGTH = 100;
/** A queue counts as not draining if its length has not fallen within this window. */
const DRAIN_WINDOW_MS = 5_000;
/** An unsuccessful run is reported for this long after its end, even if a later tick of the job has completed. */
const RECENT_FAILURE_MS = 300_000;

type Rule = (current: Snapshot, history: readonly Snapshot[]) => readonly Finding[];

/** The rules, most urgent first. A finding is omitted if earlier findings already cover all of its keys. */
const RULES: readonly Rule[] = [
  detectUnavailableBackend,
  detectDataLoss,
  detectDeadlocks,
  detectUnresponsiveProcesses,
  detectPauses,
  detectSlowBackend,
  detectHangingHolders,
  detectLongQueues,
  detectRepeatedSkips,
  detectUnsuccessfulRuns,
  detectSharedJobs,
  detectNamespaceMismatch,
  detectVersionMismatch,
];

/**
 * Returns the problems of a lock service, most urgent first.
 *
 * @param history The snapshots of the last few seconds, oldest first. They show how fast a queue drains.
 */
export function diagnose(current: Snapshot, history: readonly Snapshot[] = []): readonly Finding[] {
  const coveredKeys = new Set<string>();
  return RULES.flatMap((rule) => rule(current, history)).filter(({ keys }) => {
    const isNew = keys.length === 0 || keys.some((key) => !coveredKeys.has(key));
    for (const key of keys) coveredKeys.add(key);
    return isNew;
  });
}

function createFinding(sentence: string, remedy: string, keys: readonly string[] = [], isHanging = false): Finding {
  return { sentence, remedy, keys, isHanging };
}

function detectUnavailableBackend({ backend, backendError }: Snapshot): readonly Finding[] {
  if (backendError === undefined) return [];
  const remedy =
    'Until it answers, no lock is granted, and those that are held end with their leases. Check its server.';
  return [createFinding(`${capitalize(backend)} does not answer: ${backendError}.`, remedy)];
}

function detectDataLoss({ backend, processes }: Snapshot): readonly Finding[] {
  const lost = processes
    .flatMap((process) => (isInSameNamespace(process) ? process.losses : []))
    .filter(isLostByBackend);
  const [first] = lost;
  if (first === undefined) return [];
  return [
    createFinding(
      `${capitalize(backend)} has forgotten ${formatCount(lost.length, 'lock')} ` +
        `that ${lost.length === 1 ? 'was' : 'were'} held, such as that on ${formatKey(first.key)}.`,
      'It has restarted without its data, or deleted keys because its memory was full. Two callers may have worked ' +
        'at the same time, so check what they wrote. Let it save its data, and never evict keys.',
    ),
  ];
}

/** Returns whether the backend no longer had a claim although its process was running and renewing it on time. */
function isLostByBackend({ reason, lateMs }: ProcessReport['losses'][number]): boolean {
  return reason === 'not-found' && lateMs < 1_000;
}

/** A caller that waits for a key while it holds other keys. */
interface BlockedCaller extends WaitingCaller {
  readonly process: ProcessSnapshot;
  /** How many milliseconds ago the caller started to wait. */
  readonly startedAgoMs: number;
  /** How many milliseconds ago the caller was last known to be waiting. */
  readonly observedAgoMs: number;
}

/** Finds cycles of callers in which each caller waits for a key that the next one holds, all at the same time. */
function detectDeadlocks({ processes }: Snapshot): readonly Finding[] {
  const blockedCallers = processes.flatMap((process): BlockedCaller[] => {
    const { ageMs, namespace, waiting } = process;
    if (namespace !== undefined) return [];
    const blocked = waiting.filter(({ heldKeys }) => heldKeys.length > 0);
    return blocked.map((caller) => ({
      ...caller,
      process,
      startedAgoMs: ageMs + caller.waitingMs,
      observedAgoMs: ageMs,
    }));
  });
  return blockedCallers.flatMap((blockedCaller) => {
    const cycle = findCycle([blockedCaller], blockedCallers, new Set());
    if (cycle === undefined) return [];
    const descriptions = cycle.map(({ key, process, operation }, index) => {
      const heldKey = cycle.at(index - 1)!.key;
      const caller = formatCaller(operation, process.owner, processes);
      return `${caller} holds ${formatKey(heldKey)} and waits for ${formatKey(key)}`;
    });
    const keys = cycle.map(({ key }) => key);
    const quotedKeys = keys.toSorted().map((key) => `'${formatKey(key)}'`);
    const remedy =
      'None of them can go on until the waitMs of one is over. Free one of the keys to end it now. To prevent it, ' +
      `lock all keys in one call, such as run([${quotedKeys.join(', ')}], …), or always in the same order.`;
    return [createFinding(`Deadlock: ${descriptions.join(', ')}.`, remedy, keys, true)];
  });
}

/** Extends `path` by depth-first search until it leads back to `path[0]`. Returns undefined if there is no cycle. */
function findCycle(
  path: readonly BlockedCaller[],
  blockedCallers: readonly BlockedCaller[],
  visited: Set<BlockedCaller>,
): readonly BlockedCaller[] | undefined {
  const last = path.at(-1)!;
  for (const next of blockedCallers) {
    if (!next.heldKeys.includes(last.key)) continue;
    // The reports were written at different times. A caller holds its keys for as long as it waits, so the cycle is a
    // real deadlock only if all waits overlap in time.
    if (next === path[0]) {
      const areSimultaneous =
        Math.min(...path.map(({ startedAgoMs }) => startedAgoMs)) >
        Math.max(...path.map(({ observedAgoMs }) => observedAgoMs));
      if (areSimultaneous) return path;
    }
    if (visited.has(next)) continue;
    visited.add(next);
    const cycle = findCycle([...path, next], blockedCallers, visited);
    if (cycle !== undefined) return cycle;
  }
  return undefined;
}

function detectUnresponsiveProcesses({ processes }: Snapshot): readonly Finding[] {
  const unresponsive = processes.filter(isUnresponsive);
  // If several processes exist and none of them reports, the cause is the backend and not the processes.
  if (unresponsive.length === processes.length && unresponsive.length > 1) return [];
  return unresponsive.flatMap((process) => {
    const { ageMs, holding, owner, namespace } = process;
    const [first] = holding;
    if (first === undefined || namespace !== undefined) return [];
    const otherKeysText = holding.length > 1 ? ` and ${formatCount(holding.length - 1, 'other key')}` : '';
    return [
      createFinding(
        `${formatProcessName(owner, processes)} has been silent for ${formatDuration(ageMs)}, ` +
          `and holds ${formatKey(first.key)}${otherKeysText}.`,
        'It is paused, it has died, or its event loop is blocked. Its keys become free when their leases end, ' +
          'and a process that runs again is told of the loss. Restart it if it does not come back.',
        holding.map(({ key }) => key),
      ),
    ];
  });
}

function isUnresponsive({ ageMs }: ProcessSnapshot): boolean {
  return ageMs >= UNRESPONSIVE_AFTER_MS;
}

/**
 * Returns whether a process stores its locks in the same namespace as this process. Problems in other namespaces are
 * left to their own dashboards.
 */
export function isInSameNamespace({ namespace }: ProcessSnapshot): boolean {
  return namespace === undefined;
}

/** Finds processes that were paused or had a blocked event loop within the last five minutes. */
function detectPauses({ processes }: Snapshot): readonly Finding[] {
  const paused = processes.filter(
    (process) => isInSameNamespace(process) && process.pauses.count > 0 && !isUnresponsive(process),
  );
  return paused.map(({ lossCount, owner, pauses: { count: times, longestMs } }) => {
    const frequencyText = times === 1 ? '' : `, ${times === 2 ? 'twice' : `${times} times`} in five minutes`;
    const lossText = lossCount === 0 ? '' : `${frequencyText && ','} and lost ${formatCount(lossCount, 'lock')}`;
    return createFinding(
      `${formatProcessName(owner, processes)} did not run for ${formatDuration(longestMs)}${frequencyText}${lossText}.`,
      'Look for code that blocks its event loop, such as a large JSON.parse or a synchronous call, and move it to ' +
        'a worker thread. If there is none, the machine was paused or has too little CPU time.',
    );
  });
}

/**
 * Reports a slow backend if most processes measure a high latency. Otherwise, reports the slowest process if its
 * latency is at least `SLOW_SINGLE_PROCESS_MS`. A process with recent pauses never counts as slow.
 */
function detectSlowBackend({ backend, processes }: Snapshot): readonly Finding[] {
  const measured = processes.filter(({ latencyMs, namespace }) => latencyMs !== undefined && namespace === undefined);
  const slow = measured.filter((process) => process.latencyMs! >= SLOW_BACKEND_MS && process.pauses.count === 0);
  const [first] = slow.toSorted((a, b) => b.latencyMs! - a.latencyMs!);
  if (first === undefined) return [];
  const latency = formatDuration(first.latencyMs!);
  if (slow.length * 2 > measured.length) {
    const remedy =
      'Each lock takes as long, and locks are lost if it gets slower. Look for slow commands, and check its CPU time.';
    return [createFinding(`${capitalize(backend)} answers in ${latency}.`, remedy)];
  }
  if (first.latencyMs! < SLOW_SINGLE_PROCESS_MS) return [];
  const remedy = 'Other processes get their answers sooner. So check its network, and whether its event loop is busy.';
  return [
    createFinding(`${formatProcessName(first.owner, processes)} waits ${latency} for an answer of ${backend}.`, remedy),
  ];
}

function detectHangingHolders({ processes, queues }: Snapshot): readonly Finding[] {
  const hanging = queues.filter(
    ({ isReserved, key, waitingMs }) =>
      !isReserved && waitingMs >= HANGING_AFTER_MS && !hasOnlyLeaderCandidates(key, processes),
  );
  return hanging
    .toSorted((a, b) => b.waitingMs - a.waitingMs)
    .flatMap((queue) => {
      const { key, owner } = queue;
      const reportedHolder = findReportedHolder(key, owner, processes);
      const heldMs = Math.max(queue.heldMs, reportedHolder?.heldMs ?? 0);
      if (heldMs < HANGING_AFTER_MS) return [];
      const holder = formatCaller(reportedHolder?.operation ?? owner?.operation, owner, processes);
      const waiterCount = countWaiters(key, { processes, queues: [queue] });
      const waitersText = `while ${formatCount(waiterCount, 'caller')} ${waiterCount === 1 ? 'waits' : 'wait'}`;
      if (reportedHolder?.hasBody === false) {
        const remedy =
          'If its code has ended, a release is missing: use run() or await using. ' +
          'Free the key to let the next caller go on.';
        return createFinding(
          `${holder} acquired ${formatKey(key)} ${formatDuration(heldMs)} ago and has not released it, ${waitersText}.`,
          remedy,
          [key],
          true,
        );
      }
      const remedy =
        'Look for what it waits for, such as a request without a timeout. If it hangs, free the key: ' +
        'the next caller gets it, but the code of this one is not stopped.' +
        (reportedHolder === undefined ? ' A leader may hold its key for ever.' : '');
      return createFinding(
        `${holder} has held ${formatKey(key)} for ${formatDuration(heldMs)}, ${waitersText}.`,
        remedy,
        [key],
        true,
      );
    })
    .slice(0, MAX_HANGING_FINDINGS);
}

/** Returns whether all callers that wait for the key are leader candidates, for which a long wait is normal. */
export function hasOnlyLeaderCandidates(key: string, processes: readonly ProcessSnapshot[]): boolean {
  const peers = processes.filter(isInSameNamespace);
  const callers = peers.flatMap(({ waiting }) => waiting).filter((caller) => caller.key === key);
  if (callers.length > 0) return callers.every(({ isLeaderCandidate }) => isLeaderCandidate);
  // No report lists a waiter for the key. Leader candidates come last in a `waiting` list. If a long list ends with a
  // candidate, the candidates for this key may have been cut off.
  return peers.some(({ waiting }) => waiting.length >= MIN_TRUNCATED_LIST_LENGTH && waiting.at(-1)!.isLeaderCandidate);
}

function isSameProcess(a: LockOwner, b: LockOwner | undefined): boolean {
  return a.host === b?.host && a.pid === b?.pid;
}

/**
 * Returns the caller that holds the key according to the report of the owner's process, or undefined if there is none.
 */
export function findReportedHolder(
  key: string,
  owner: LockOwner | undefined,
  processes: readonly ProcessSnapshot[],
): HoldingCaller | undefined {
  // Check all reports of the process, because it writes one for each of its lock services.
  for (const process of processes) {
    if (!isInSameNamespace(process) || !isSameProcess(process.owner, owner)) continue;
    const holding = process.holding.find((caller) => caller.key === key);
    if (holding !== undefined) return { ...holding, heldMs: holding.heldMs + process.ageMs };
  }
  return undefined;
}

function detectLongQueues(current: Snapshot, history: readonly Snapshot[]): readonly Finding[] {
  const { processes, queues } = current;
  const longQueues = queues.filter(({ waiters }) => waiters >= LONG_QUEUE_LENGTH);
  const keys = new Set([...longQueues, ...processes.flatMap(({ waiting }) => waiting)].map(({ key }) => key));
  return [...keys].flatMap((key) => {
    const length = countWaiters(key, current);
    if (length < LONG_QUEUE_LENGTH || hasOnlyLeaderCandidates(key, processes)) return [];
    const earliest = history.find((snapshot) => countWaiters(key, snapshot) > 0) ?? current;
    const elapsedMs = getCountTime(key, current) - getCountTime(key, earliest);
    const drained = countWaiters(key, earliest) - length;
    const isStuck = drained <= 0 && elapsedMs >= DRAIN_WINDOW_MS;
    const estimateText =
      drained > 0 ? ` At this pace, its queue will be empty in ${formatDuration((length / drained) * elapsedMs)}.` : '';
    const advice = queues.some((queue) => queue.key === key && queue.isReserved)
      ? 'The key is reserved, so none of them gets it before the reservation is released or has expired.'
      : 'Do less under the lock, lock smaller parts with a key for each, ' +
        'or let several callers in with mode: { limit: n }.';
    const remedy = `Callers fail when their waitMs is over. ${advice}`;
    const trendText = isStuck ? ' They do not get fewer.' : estimateText;
    const sentence = `${formatCount(length, 'caller')} wait for ${formatKey(key)}.${trendText}`;
    return [createFinding(sentence, remedy, [key])];
  });
}

/**
 * Returns the time at which the waiters of a key were counted. If the count comes from a process report, that time is
 * earlier than the time of the snapshot.
 */
function getCountTime(key: string, { at, processes }: Snapshot): number {
  return at - (processes.find(({ waiting }) => waiting.some((caller) => caller.key === key))?.ageMs ?? 0);
}

/**
 * Returns the number of callers that wait for a key. The process reports are needed for this, because the backend does
 * not know the callers that wait in the local queue of their process without a claim.
 */
export function countWaiters(key: string, { processes, queues }: Pick<Snapshot, 'processes' | 'queues'>): number {
  const peers = processes.filter(isInSameNamespace);
  const waiterCounts = peers.map(({ waiting }) => waiting.find((caller) => caller.key === key)?.waiterCount ?? 0);
  const reportedCount = waiterCounts.reduce((sum, value) => sum + value, 0);
  return Math.max(reportedCount, queues.find((queue) => queue.key === key)?.waiters ?? 0);
}

/** Finds runs that may hang, because they keep making their job skip its ticks. */
function detectRepeatedSkips({ processes, skips }: Snapshot): readonly Finding[] {
  return skips.map(({ count, job, owner, since }) => {
    const startText = since === undefined ? 'an earlier run' : `the run of ${formatTickTime(since - (since % 1_000))}`;
    const locationText = owner === undefined ? '' : ` at ${formatProcessName(owner, processes)}`;
    const sentence = `\`${job}\` was skipped ${count} times, because ${startText} is still going on${locationText}.`;
    return { ...createFinding(sentence, HANGING_RUN_REMEDY), job };
  });
}

/**
 * Finds the latest unsuccessful run of each job. A run is ignored if it was retried. It is also ignored if it ended
 * more than `RECENT_FAILURE_MS` ago and a later tick has completed.
 */
function detectUnsuccessfulRuns({ processes, runs }: Snapshot): readonly Finding[] {
  return [...new Set(runs.map(({ job }) => job))].flatMap((job) => {
    const jobRuns = runs.filter((run) => run.job === job);
    const latestCompleted = jobRuns.find(({ outcome }) => outcome === 'completed');
    const run = jobRuns.find(({ startedAt, attempt, outcome, ranMs = 0, tick }) => {
      const wasRetried = jobRuns.some((other) => other.tick === tick && other.attempt > attempt);
      const isOutdated =
        latestCompleted !== undefined &&
        latestCompleted.tick > tick &&
        Date.now() - startedAt - ranMs > RECENT_FAILURE_MS;
      return !['running', 'completed', 'skipped'].includes(outcome) && !wasRetried && !isOutdated;
    });
    if (run === undefined || run.outcome === 'running') return [];
    const replica = run.owner && formatProcessName(run.owner, processes);
    const { outcome, ranMs } = run;
    const gap = run.gap && { firstTick: formatTickTime(run.gap.firstTick), count: run.gap.count };
    const texts = describeOutcome({ job, tick: formatTickTime(run.tick), outcome, ranMs, replica, gap });
    return { ...createFinding(...texts), job };
  });
}

/**
 * Finds jobs whose runs alternate between applications, so that each of them gets only some ticks. A single change is
 * no problem, because an application may have been renamed.
 */
function detectSharedJobs({ runs }: Snapshot): readonly Finding[] {
  return [...new Set(runs.map(({ job }) => job))].flatMap((job) => {
    const turns = runs
      .flatMap((run) => (run.job === job ? (run.owner?.application ?? []) : []))
      .filter((application, index, all) => application !== all[index - 1]);
    const applications = [...new Set(turns)].toSorted();
    if (applications.length === turns.length) return [];
    const sentence = `The applications ${applications.join(' and ')} share the ticks of \`${job}\`.`;
    const remedy = `Each tick runs in only one of them. ${SHARED_NAME_REMEDY}`;
    return { ...createFinding(sentence, remedy), job };
  });
}

/** Finds replicas of one application that use different namespaces, so that their locks do not exclude each other. */
function detectNamespaceMismatch({ processes }: Snapshot): readonly Finding[] {
  const peers = processes.filter(isInSameNamespace);
  const isSameApplication = ({ owner }: ProcessSnapshot): boolean =>
    owner.application !== undefined && peers.some((peer) => peer.owner.application === owner.application);
  // An application may have several lock modules with different namespaces. So a namespace other than the dashboard's
  // is not a mismatch if some process uses both namespaces.
  const peerReports = processes.filter(({ owner }) => peers.some((peer) => isSameProcess(peer.owner, owner)));
  const knownNamespaces = new Set(peerReports.map(({ namespace }) => namespace));
  return processes
    .filter((process) => !knownNamespaces.has(process.namespace) && isSameApplication(process))
    .map(({ owner, namespace }) =>
      createFinding(
        `${formatProcessName(owner, processes)} runs ${owner.application}, too, ` +
          `but keeps its locks elsewhere (${namespace}).`,
        'So it does not exclude the others: both may work on the same thing at once. Give all replicas the same ' +
          'settings, or another environment a name of its own with owner: { application }.',
      ),
    );
}

/**
 * Finds incompatible versions of this package that share a namespace. Versions are incompatible if their major versions
 * differ, or, for 0.x, if their minor versions differ.
 */
function detectVersionMismatch({ processes }: Snapshot): readonly Finding[] {
  const byVersion = new Map<string, ProcessSnapshot>();
  for (const process of processes) {
    const [major, minor] = process.version.split('.');
    if (process.namespace === undefined) byVersion.set(major === '0' ? `0.${minor}` : major!, process);
  }
  if (byVersion.size < 2) return [];
  const versions = [...byVersion.values()].map(
    ({ owner, version }) => `${version} on ${formatProcessName(owner, processes)}`,
  );
  const remedy = 'They may not understand each other. Finish the deployment, or give one application another prefix.';
  return [createFinding(`Several versions of nestjs-locked share these locks: ${versions.join(', ')}.`, remedy)];
}

/** Returns the display name of a process: its host, with its process ID if other processes run on the same host. */
export function formatProcessName(
  { application, host, pid }: LockOwner,
  processes: readonly ProcessSnapshot[],
): string {
  if (host === undefined) return application ?? `process ${pid}`;
  const isOnlyProcessOnHost = processes.every(({ owner }) => owner.host !== host || owner.pid === pid);
  return isOnlyProcessOnHost ? host : `${host} (pid ${pid})`;
}

function formatCaller(
  operation: string | undefined,
  owner: LockOwner | undefined,
  processes: readonly ProcessSnapshot[],
): string {
  const name = operation === undefined ? 'A caller' : `\`${operation}\``;
  return owner === undefined ? name : `${name} on ${formatProcessName(owner, processes)}`;
}

/** Formats a key for the text of a finding. Quotes the key if it is long, or contains spaces or unusual characters. */
function formatKey(key: string): string {
  return /^[\w:./@#-]{1,100}$/.test(key) ? key : quote(key);
}

function capitalize(text: string): string {
  return text.slice(0, 1).toUpperCase() + text.slice(1);
}

function formatCount(value: number, noun: string): string {
  return `${value.toLocaleString('en')} ${noun}${value === 1 ? '' : 's'}`;
}
