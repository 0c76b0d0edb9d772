import { formatDuration } from '../../../../errors/messages.js';
import { SLOW_BACKEND_MS } from '../../reports/process-reporter.js';
import { capitalize, formatAsCode, formatCount, formatProcessName, formatReason } from '../format.js';
import { FAILED_CALLS_WARNING_MS, isInSameNamespace, isLivePeer, isLostByBackend } from '../report-queries.js';
import type { Snapshot } from '../snapshot.interface.js';
import type { Problem } from './rule.interface.js';

/** Finds a backend that does not answer, or that answers reads and grants no locks. */
export function detectUnavailableBackend({ backend, backendError, probeError }: Snapshot): readonly Problem[] {
  const problem = { severity: 'critical', subject: backend } as const;
  if (backendError !== undefined) {
    const sentence = `${capitalize(backend)} does not answer: ${formatReason(backendError)}.`;
    const remedy =
      'Until it answers, no lock is granted, and those that are held end with their leases. Check its server.';
    return [{ ...problem, kind: 'backend-down', sentence, remedy }];
  }
  if (probeError === undefined) return [];
  const sentence = `${capitalize(backend)} answers reads, but a test lock has failed: ${formatReason(probeError)}.`;
  const remedy =
    'The calls of the application fail in the same way. Check whether the server is full, or is read-only after a ' +
    'failover.';
  return [{ ...problem, kind: 'backend-refuses-locks', sentence, remedy }];
}

/** Sums up the calls that have failed because of the backend or their transaction. The cause is that of the latest. */
export function detectFailedCalls({ backend, processes }: Snapshot): readonly Problem[] {
  const failures = processes
    .filter(isInSameNamespace)
    .flatMap(({ activity, ageMs, lastFailure, process: processInfo }) => {
      const count = activity.failed.reduce((sum, point) => sum + point, 0);
      return lastFailure && count > 0
        ? { ...lastFailure, agoMs: lastFailure.agoMs + ageMs, count, process: processInfo }
        : [];
    })
    .toSorted((a, b) => a.agoMs - b.agoMs);
  const [latest] = failures;
  if (latest === undefined) return [];
  const { agoMs, message, process: processInfo } = latest;
  const count = failures.reduce((sum, failure) => sum + failure.count, 0);
  const sentence =
    `${formatCount(count, 'call')} failed, the last ${formatDuration(agoMs)} ago on ` +
    `${formatProcessName(processInfo, processes)}: ${formatReason(message)}.`;
  const remedy = `Check ${backend} and the connection to it, unless the message is about the database of a transaction.`;
  const severity = agoMs < FAILED_CALLS_WARNING_MS ? 'warning' : 'notice';
  return [{ kind: 'failed-calls', severity, subject: backend, agoMs, sentence, remedy }];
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
  const agoMs = now - Math.max(...lost.map(({ at }) => at));
  return [{ kind: 'data-loss', severity: 'critical', subject: backend, since, agoMs, sentence, remedy }];
}

/** Finds the slowest process. If its calls fail, that is a finding of its own. */
export function detectSlowBackend({ backend, processes }: Snapshot): readonly Problem[] {
  // A pause makes any request look slow.
  const peers = processes.filter((report) => isLivePeer(report) && report.pauses.count === 0);
  const [slowest] = peers.toSorted((a, b) => (b.latencyMs ?? 0) - (a.latencyMs ?? 0));
  if (slowest?.latencyMs === undefined || slowest.latencyMs < SLOW_BACKEND_MS) return [];
  const name = formatProcessName(slowest.process, processes);
  const sentence = `${capitalize(backend)} answers ${name} in ${formatDuration(slowest.latencyMs)}.`;
  const remedy = 'Each lock takes as long, and locks are lost if it gets slower. Check the server and the network.';
  return [{ kind: 'slow-backend', severity: 'notice', subject: backend, sentence, remedy }];
}
