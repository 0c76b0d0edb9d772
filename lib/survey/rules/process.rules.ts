import type { ProcessSnapshot } from '../../diagnostics/process-report.js';
import { formatDuration } from '../../errors/messages.js';
import { escapeText, formatAsCode, formatCount, formatProcessName } from '../format.js';
import { findLiveReports, isInSameNamespace, isLivePeer, isSameProcess, isSilent } from '../report-queries.js';
import type { ProcessIdentity, Snapshot } from '../snapshot.interface.js';
import type { Problem } from './rule.interface.js';

/** Returns whether several processes exist and none of them reports. The cause is then more likely the backend. */
export function areAllSilent(processes: readonly ProcessSnapshot[]): boolean {
  return processes.length > 1 && processes.every(isSilent);
}

/** Finds processes that have stopped reporting while they held keys. It is only a notice once those keys are free. */
export function detectSilentProcesses({ now, processes, queues }: Snapshot): readonly Problem[] {
  if (areAllSilent(processes)) return [];
  const silent = processes.filter((process) => isInSameNamespace(process) && isSilent(process));
  return silent.flatMap(({ ageMs, holding, id, owner }): Problem | [] => {
    if (holding.length === 0) return [];
    const problem = { kind: 'silent-process', subject: id, since: now - ageMs };
    const silenceText = `${formatProcessName(owner, processes)} has been silent for ${formatDuration(ageMs)}`;
    // A restarted container may have the same host name and process ID. The claims are then those of the new process.
    const wasReplaced = findLiveReports(owner, processes).length > 0;
    const keys = queues
      .filter(({ key }) => !wasReplaced && holding.some((caller) => caller.key === key))
      .filter(({ isReserved, owners }) => !isReserved && owners.some((holder) => isSameProcess(owner, holder)))
      .map(({ key }) => key);
    const [firstKey] = keys;
    if (firstKey === undefined) {
      const remedy = 'If it has died, check what its callers have left half done.';
      return { ...problem, severity: 'notice', sentence: `${silenceText}, and no longer holds its keys.`, remedy };
    }
    const otherKeysText = keys.length > 1 ? ` and ${formatCount(keys.length - 1, 'other key')}` : '';
    const sentence = `${silenceText}, and holds ${formatAsCode(firstKey)}${otherKeysText}.`;
    const remedy =
      'It is paused, it has died, or its event loop is blocked. Its keys become free when their leases end, ' +
      'and a process that runs again is told of the loss. Restart it if it does not come back.';
    return { ...problem, severity: 'critical', sentence, remedy, keys };
  });
}

/** Finds processes that were paused or had a blocked event loop within the last five minutes. */
export function detectPauses({ processes }: Snapshot): readonly Problem[] {
  const paused = processes.filter((process) => isLivePeer(process) && process.pauses.count > 0);
  return paused.map(({ id, lossCount, owner, pauses: { count: times, longestMs } }) => {
    const frequencyText = times === 1 ? '' : `, ${times === 2 ? 'twice' : `${times} times`} in five minutes`;
    const lossText = lossCount === 0 ? '' : `${frequencyText && ','} and lost ${formatCount(lossCount, 'lock')}`;
    const name = formatProcessName(owner, processes);
    const sentence = `${name} did not run for ${formatDuration(longestMs)}${frequencyText}${lossText}.`;
    const remedy =
      'Look for code that blocks its event loop, such as a large `JSON.parse` or a synchronous call, and move it to ' +
      'a worker thread. If there is none, the machine was paused or has too little CPU time.';
    return { kind: 'pause', severity: 'warning', subject: id, sentence, remedy };
  });
}

/** Finds replicas of one application that use different namespaces, so that their locks do not exclude each other. */
export function detectNamespaceMismatch({ processes, self }: Snapshot): readonly Problem[] {
  const peers = [...processes.filter(isInSameNamespace), ...(self === undefined ? [] : [self])];
  // An application may have several lock modules with different namespaces. So a namespace other than the dashboard's
  // is not a mismatch if some process uses both namespaces.
  const peerReports = processes.filter(({ owner }) => peers.some((peer) => isSameProcess(peer.owner, owner)));
  const knownNamespaces = new Set(peerReports.map(({ namespace }) => namespace));
  return processes.flatMap((process) => {
    const { id, namespace, owner } = process;
    if (namespace === undefined || knownNamespaces.has(namespace) || isSilent(process)) return [];
    const { application } = owner;
    const hasSameName = application !== undefined && peers.some((peer) => peer.owner.application === application);
    if (!hasSameName && !peers.some((peer) => mayBeSameApplication(peer, process))) return [];
    const identityText = hasSameName ? `runs ${escapeText(application)}, too` : 'may be a replica of this application';
    const name = formatProcessName(owner, processes);
    const sentence = `${name} ${identityText}, but keeps its locks elsewhere (${escapeText(namespace)}).`;
    const remedy =
      'So it does not exclude the others: both may work on the same thing at once. Give all replicas the same ' +
      'settings, or another application or environment a name of its own with `owner: { application }`.';
    const severity = hasSameName ? 'critical' : 'warning';
    return { kind: 'other-namespace', severity, subject: id, sentence, remedy };
  });
}

/** Compares the fingerprints if a name is missing. A match is no proof, because applications can share those files. */
function mayBeSameApplication(a: ProcessIdentity, b: ProcessIdentity): boolean {
  const areNamed = a.owner.application !== undefined && b.owner.application !== undefined;
  return !areNamed && a.fingerprint !== undefined && a.fingerprint === b.fingerprint;
}

/**
 * Finds incompatible versions of this package that share a namespace. Versions are incompatible if their major versions
 * differ, or, for 0.x, if their minor versions differ.
 */
export function detectVersionMismatch({ processes }: Snapshot): readonly Problem[] {
  const byVersion = new Map<string | undefined, ProcessSnapshot>();
  for (const process of processes.filter(isLivePeer)) {
    const [major, minor] = process.version.split('.');
    byVersion.set(major === '0' ? `0.${minor}` : major, process);
  }
  if (byVersion.size < 2) return [];
  const versions = [...byVersion.values()].map(
    ({ owner, version }) => `${escapeText(version)} on ${formatProcessName(owner, processes)}`,
  );
  const sentence = `Several versions of nestjs-locked share these locks: ${versions.join(', ')}.`;
  const remedy = 'They may not understand each other. Finish the deployment, or give one application another prefix.';
  return [{ kind: 'mixed-versions', severity: 'warning', sentence, remedy }];
}
