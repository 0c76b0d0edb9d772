import type { ReportedLoss } from '../../diagnostics/process-report.js';
import { SLOW_BACKEND_MS } from '../../diagnostics/process-reporter.js';
import { formatDuration } from '../../errors/messages.js';
import { capitalize, escapeText, formatAsCode, formatCount, formatProcessName } from '../format.js';
import { isInSameNamespace, isLivePeer } from '../report-queries.js';
import type { Snapshot } from '../snapshot.interface.js';
import type { Problem } from './rule.interface.js';

/**
 * A single process is reported as slow if its latency is at least this high. The value exceeds `SLOW_BACKEND_MS`,
 * because one process may just be busy, for example with renewing thousands of locks.
 */
const SLOW_SINGLE_PROCESS_MS = 1_000;

export function detectUnavailableBackend({ backend, backendError }: Snapshot): readonly Problem[] {
  if (backendError === undefined) return [];
  const sentence = `${capitalize(backend)} does not answer: ${escapeText(backendError)}.`;
  const remedy =
    'Until it answers, no lock is granted, and those that are held end with their leases. Check its server.';
  return [{ kind: 'backend-down', severity: 'critical', subject: backend, sentence, remedy }];
}

export function detectDataLoss({ backend, now, processes }: Snapshot): readonly Problem[] {
  const lost = processes
    .filter(isInSameNamespace)
    .flatMap(({ ageMs, losses }) =>
      losses.filter(isLostByBackend).map(({ agoMs, key }) => ({ key, at: now - ageMs - agoMs })),
    );
  const [first] = lost;
  if (first === undefined) return [];
  const sentence =
    `${capitalize(backend)} has forgotten ${formatCount(lost.length, 'lock')} ` +
    `that ${lost.length === 1 ? 'was' : 'were'} held, such as that on ${formatAsCode(first.key)}.`;
  const remedy =
    'It has restarted without its data, or deleted keys because its memory was full. Two callers may have worked ' +
    'at the same time, so check what they wrote. Let it save its data, and never evict keys.';
  const since = Math.min(...lost.map(({ at }) => at));
  return [{ kind: 'data-loss', severity: 'critical', subject: backend, since, sentence, remedy }];
}

/** Returns whether the backend no longer had a claim although its process was running and renewing it on time. */
function isLostByBackend({ reason, lateMs }: ReportedLoss): boolean {
  return reason === 'not-found' && lateMs < 1_000;
}

/** Finds processes that have lost locks, unless a pause, or a backend that is down, slow or reset explains that. */
export function detectUnexplainedLosses(snapshot: Snapshot): readonly Problem[] {
  const { backend, backendError, now, processes } = snapshot;
  if (backendError !== undefined) return [];
  const slowSubjects = new Set(detectSlowBackend(snapshot).map(({ subject }) => subject));
  return processes.filter(isLivePeer).flatMap(({ ageMs, id, lossCount, losses, owner, pauses }) => {
    if (lossCount === 0 || pauses.count > 0 || losses.some(isLostByBackend)) return [];
    if (slowSubjects.has(backend) || slowSubjects.has(id)) return [];
    // The list may lack the counted losses, because it has a size limit and also contains forced releases.
    const oldest = losses.findLast(({ reason }) => reason === 'lease-expired' || reason === 'not-found');
    const exampleText = oldest === undefined ? '' : `, such as that on ${formatAsCode(oldest.key)}`;
    const name = formatProcessName(owner, processes);
    const sentence = `${name} has lost ${formatCount(lossCount, 'lock')} in the last five minutes${exampleText}.`;
    const remedy =
      `Its leases were not renewed in time, so check its connection to ${backend}. ` +
      'Two callers may have worked at the same time, so check what they wrote.';
    const since = oldest && now - ageMs - oldest.agoMs;
    return { kind: 'lost-locks', severity: 'warning', subject: id, since, sentence, remedy };
  });
}

/**
 * Reports a slow backend if most processes measure a high latency. Otherwise, reports the slowest process if its
 * latency is at least `SLOW_SINGLE_PROCESS_MS`. A process with recent pauses never counts as slow.
 */
export function detectSlowBackend({ backend, processes }: Snapshot): readonly Problem[] {
  const measured = processes
    .filter(isLivePeer)
    .flatMap(({ id, latencyMs, owner, pauses }) => (latencyMs === undefined ? [] : { id, latencyMs, owner, pauses }));
  const slow = measured.filter(({ latencyMs, pauses }) => latencyMs >= SLOW_BACKEND_MS && pauses.count === 0);
  const [slowest] = slow.toSorted((a, b) => b.latencyMs - a.latencyMs);
  if (slowest === undefined) return [];
  const latency = formatDuration(slowest.latencyMs);
  if (slow.length * 2 > measured.length) {
    const sentence = `${capitalize(backend)} answers in ${latency}.`;
    const remedy =
      'Each lock takes as long, and locks are lost if it gets slower. Look for slow commands, and check its CPU time.';
    return [{ kind: 'slow-backend', severity: 'warning', subject: backend, sentence, remedy }];
  }
  if (slowest.latencyMs < SLOW_SINGLE_PROCESS_MS) return [];
  const sentence = `${formatProcessName(slowest.owner, processes)} waits ${latency} for an answer of ${backend}.`;
  const remedy = 'Other processes get their answers sooner. So check its network, and whether its event loop is busy.';
  return [{ kind: 'slow-process', severity: 'warning', subject: slowest.id, sentence, remedy }];
}
