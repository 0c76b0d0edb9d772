import { formatDuration } from '../../../../errors/messages.js';
import type { HoldingCaller, ProcessSnapshot } from '../../reports/process-report.js';
import { escapeText, formatAsCode, formatCaller, formatCount, formatProcessName } from '../format.js';
import {
  findLiveReports,
  findSilentReports,
  hasLostLocks,
  isInSameNamespace,
  isLive,
  isLivePeer,
  isSameProcess,
} from '../report-queries.js';
import type { QueueSnapshot, Snapshot } from '../snapshot.interface.js';
import { LONG_HOLD_MS } from '../survey.constants.js';
import type { Problem } from './rule.interface.js';

/** A leader counts as healthy this long after the last failure, even if that came later in its predecessor's term. */
const STABLE_TERM_MS = 30_000;
/** A process that has made calls for this long is likely to get more of them. */
const BUSY_AFTER_MS = 2_000;
export const PAUSE_REMEDY =
  'Look for code that blocks its event loop, such as a large `JSON.parse` or a synchronous call. If there is none, ' +
  'the machine was paused or has too little CPU time.';

/** Finds processes that were working, and have stopped reporting without a last report. */
export function detectSilentProcesses(snapshot: Snapshot): readonly Problem[] {
  const { now, processes, queues } = snapshot;
  return findSilentReports(snapshot).map((report): Problem => {
    const { ageMs, id, process: processInfo } = report;
    const problem = { kind: 'silent-process', subject: id, since: now - ageMs };
    const name = formatProcessName(processInfo, processes);
    const silenceText = `${name} has been silent for ${formatDuration(ageMs)}`;
    // A restarted container may have the same host name and process ID. The claims are then those of the new process.
    const wasReplaced = findLiveReports(processInfo, processes).length > 0;
    const keys = wasReplaced ? [] : queues.filter((queue) => isHeldBy(queue, report)).map(({ key }) => key);
    const [firstKey] = keys;
    if (firstKey === undefined) {
      const title = wasReplaced ? `${name} ended without a shutdown` : `${name} is silent`;
      const sentence = wasReplaced
        ? `${name} ended without a shutdown ${formatDuration(ageMs)} ago, and has been restarted.`
        : `${silenceText}, although it was using locks.`;
      const remedy =
        'It was killed, is paused, or cannot reach the backend, in which case all its locked calls fail. Check its ' +
        'log, and what its callers have left half done. If a deploy has stopped it, call `enableShutdownHooks()`.';
      if (wasBusy(report)) return { ...problem, severity: 'warning', agoMs: ageMs, title, sentence, remedy };
      const idleRemedy = 'That is normal for a script that has ended, or for a serverless instance between requests.';
      return {
        ...problem,
        severity: 'notice',
        title: `${name} is silent`,
        sentence: `${silenceText}. It held no lock.`,
        remedy: idleRemedy,
      };
    }
    const title = `${name} is silent, and holds ${formatCount(keys.length, 'key')}`;
    const otherKeysText = keys.length > 1 ? ` and ${formatCount(keys.length - 1, 'other key')}` : '';
    const sentence = `${silenceText}, and holds ${formatAsCode(firstKey)}${otherKeysText}.`;
    const remedy =
      'It is paused, it has died, or its event loop is blocked. Its keys become free when their leases end, ' +
      'and a process that runs again is told of the loss. Restart it if it does not come back.';
    return { ...problem, severity: 'critical', title, sentence, remedy, keys };
  });
}

/**
 * Returns whether a silent process holds a key. A key that its last report lacks counts only if the hold is long and
 * callers wait, because it may belong to a restarted container that has not reported yet, or be kept by `minHoldMs`.
 */
function isHeldBy(queue: QueueSnapshot, { holding, process: processInfo }: ProcessSnapshot): boolean {
  const position = queue.holderProcesses.findIndex((holder) => isSameProcess(processInfo, holder));
  if (queue.isReserved || position === -1) return false;
  const isBlocking = position === 0 && queue.heldMs >= LONG_HOLD_MS && queue.waiters > 0;
  return isBlocking || holding.some(({ key }) => key === queue.key);
}

/** Returns whether the silence after this report is likely to fail calls. */
function wasBusy({ activeMs, holding, waiting }: ProcessSnapshot): boolean {
  return holding.length + waiting.length > 0 || activeMs >= BUSY_AFTER_MS;
}

/** Finds processes that were paused or had a blocked event loop within the last five minutes, and lost no lock. */
export function detectPauses({ processes }: Snapshot): readonly Problem[] {
  const paused = processes.filter(
    (report) => isInSameNamespace(report) && report.pauses.count > 0 && !hasLostLocks(report),
  );
  return paused.map(({ ageMs, id, process: processInfo, pauses }) => {
    const { count: times, lastAgoMs = 0, longestMs } = pauses;
    const frequencyText = times === 1 ? '' : `, ${times === 2 ? 'twice' : `${times} times`} in five minutes`;
    const name = formatProcessName(processInfo, processes);
    const title = `${name} did not run for ${formatDuration(longestMs)}`;
    const sentence = `${title}${frequencyText}.`;
    const agoMs = ageMs + lastAgoMs;
    return { kind: 'pause', severity: 'notice', subject: id, agoMs, title, sentence, remedy: PAUSE_REMEDY };
  });
}

/** Finds keys whose last leader has failed. It is only a notice once a leader has outlasted that one. */
export function detectFailedLeaders({ processes }: Snapshot): readonly Problem[] {
  const failures = processes
    .filter(isInSameNamespace)
    .flatMap(({ ageMs, leaderFailures, process: processInfo }) =>
      leaderFailures.map((failure) => ({ ...failure, agoMs: failure.agoMs + ageMs, process: processInfo })),
    );
  const latestByKey = new Map(failures.toSorted((a, b) => b.agoMs - a.agoMs).map((each) => [each.key, each]));
  return [...latestByKey.values()].map(({ agoMs, error, key, ledMs, operation, process: processInfo }) => {
    // A deployment may have replaced the successor, so the time without a failure counts too.
    const hasRecovered = findLeaders(key, processes).some(
      ({ heldMs }) => heldMs >= ledMs + LONG_HOLD_MS || agoMs >= STABLE_TERM_MS,
    );
    const sentence =
      `${formatCaller(operation, processInfo, processes)} failed as the leader of ${formatAsCode(key)} ` +
      `${formatDuration(agoMs)} ago, with ${escapeText(error)}.`;
    const remedy = hasRecovered
      ? 'The key has a leader again. The log of the process that failed has the error.'
      : 'The log of that process has the error. This warning ends when a leader has lasted for a while.';
    return {
      kind: 'failed-leader',
      severity: hasRecovered ? 'notice' : 'warning',
      subject: key,
      agoMs,
      title: `A leader of ${formatAsCode(key)} has failed`,
      sentence,
      remedy,
    };
  });
}

/** Finds processes that do not compete, because the code of their last term has not returned. */
export function detectOverdueLeaders({ now, processes }: Snapshot): readonly Problem[] {
  return processes.filter(isLivePeer).flatMap(({ ageMs, id, overdueLeaders = [], process: processInfo }) =>
    overdueLeaders.map(({ agoMs, key, operation }): Problem => {
      const hasLeader = findLeaders(key, processes).length > 0;
      const sentence =
        `${formatCaller(operation, processInfo, processes)} has not returned, although its term as the leader of ` +
        `${formatAsCode(key)} ended ${formatDuration(agoMs + ageMs)} ago. Until it returns, that replica does not ` +
        `compete. The key has ${hasLeader ? 'another' : 'no other'} leader.`;
      return {
        kind: 'overdue-leader',
        severity: hasLeader ? 'notice' : 'warning',
        subject: `${id}:${key}`,
        since: now - ageMs - agoMs,
        title: `A former leader of ${formatAsCode(key)} has not returned`,
        sentence,
        remedy: 'If it hangs, restart that replica. The hooks or the callback must return when `lock.signal` aborts.',
      };
    }),
  );
}

/** Returns the current leaders of a key. An overdue leader does not count, although it may still have the key. */
function findLeaders(key: string, processes: readonly ProcessSnapshot[]): readonly HoldingCaller[] {
  return processes
    .filter(isLivePeer)
    .flatMap(({ holding, overdueLeaders = [] }) =>
      holding.filter(
        (holder) =>
          holder.key === key &&
          holder.isLeader &&
          !overdueLeaders.some((overdue) => overdue.key === key && overdue.agoMs <= holder.heldMs),
      ),
    );
}

/** Finds replicas of one application that use different namespaces, so that their locks do not exclude each other. */
export function detectNamespaceMismatch({ processes, self }: Snapshot): readonly Problem[] {
  const peers = [
    ...processes.filter(isLivePeer).map((report) => report.process),
    ...(self === undefined ? [] : [self]),
  ];
  // An application may have several lock modules with different namespaces. So a namespace other than the dashboard's
  // is not a mismatch if some process uses both namespaces.
  const peerReports = processes.filter((report) => peers.some((peer) => isSameProcess(peer, report.process)));
  const knownNamespaces = new Set(peerReports.map(({ namespace }) => namespace));
  return processes.flatMap((report) => {
    const { id, namespace, process: processInfo } = report;
    if (namespace === undefined || knownNamespaces.has(namespace) || !isLive(report)) return [];
    const { application } = processInfo;
    if (application === undefined || !peers.some((peer) => peer.application === application)) return [];
    const name = formatProcessName(processInfo, processes);
    const location = escapeText(namespace);
    const title = `${name} keeps its locks elsewhere`;
    const sentence = `${name} runs ${escapeText(application)}, too, but keeps its locks elsewhere (${location}).`;
    const remedy =
      'So it does not exclude the others: both may work on the same thing at once. Give all replicas the same ' +
      'settings, or another application or environment a name of its own with the option `application`.';
    return { kind: 'other-namespace', severity: 'critical', subject: id, title, sentence, remedy };
  });
}

/**
 * Finds incompatible versions of this package that share a namespace. Versions are incompatible if their major versions
 * differ, or, for 0.x, if their minor versions differ.
 */
export function detectVersionMismatch({ processes }: Snapshot): readonly Problem[] {
  const byVersion = new Map<string | undefined, ProcessSnapshot>();
  for (const report of processes.filter(isLivePeer)) {
    const [major, minor] = report.version.split('.');
    byVersion.set(major === '0' ? `0.${minor}` : major, report);
  }
  if (byVersion.size < 2) return [];
  const versions = [...byVersion.values()].map(
    ({ process: processInfo, version }) => `${escapeText(version)} on ${formatProcessName(processInfo, processes)}`,
  );
  const title = 'Several versions of nestjs-locked share these locks';
  const sentence = `${title}: ${versions.join(', ')}.`;
  const remedy = 'They may not understand each other. Finish the deployment, or give one application another prefix.';
  return [{ kind: 'mixed-versions', severity: 'warning', title, sentence, remedy }];
}
