import { formatDuration } from '../../../../errors/messages.js';
import { SLOW_BACKEND_MS } from '../../reports/process-reporter.js';
import { capitalize, formatAsCode, formatProcessName, formatReason } from '../format.js';
import { isLivePeer } from '../report-queries.js';
import type { Snapshot } from '../snapshot.interface.js';
import type { Problem } from './rule.interface.js';

/** Finds a backend that does not answer, or that answers reads and grants no locks. */
export function detectUnavailableBackend({ backend, backendError, probeError }: Snapshot): readonly Problem[] {
  const problem = { severity: 'critical', subject: backend } as const;
  // A Redis that is a replica refuses a write together with the reads that share its command or its connection.
  if (backendError?.includes("READONLY You can't write") === true) {
    const title = `${capitalize(backend)} is read-only`;
    const sentence = `${title}: ${formatReason(backendError)}`;
    const remedy = 'No lock is granted meanwhile. After a failover, check that the address leads to the new primary.';
    return [{ ...problem, kind: 'backend-refuses-locks', title, sentence, remedy }];
  }
  if (backendError !== undefined) {
    const title = `${capitalize(backend)} does not answer`;
    const sentence = `${title}: ${formatReason(backendError)}`;
    const remedy =
      'Until it answers, no lock is granted, and those that are held end with their leases. Check its server.';
    return [{ ...problem, kind: 'backend-down', title, sentence, remedy }];
  }
  if (probeError === undefined) return [];
  const title = `${capitalize(backend)} answers reads, but a test lock has failed`;
  const sentence = `${title}: ${formatReason(probeError)}`;
  const remedy =
    'The calls of the application fail in the same way. Check whether the server is full, or is read-only after a ' +
    'failover.';
  return [{ ...problem, kind: 'backend-refuses-locks', title, sentence, remedy }];
}

export function detectDataLoss({ backend, now, operations }: Snapshot): readonly Problem[] {
  const losses = operations.flatMap(({ failures }) => failures).filter(({ reason }) => reason === 'forgotten');
  if (losses.length === 0) return [];
  const examples = operations.flatMap((operation) => operation.examples).filter(({ reason }) => reason === 'forgotten');
  const [example] = examples;
  const exampleText = example === undefined ? '' : `, such as that on ${formatAsCode(example.key)}`;
  const title = `${capitalize(backend)} has forgotten locks that were held`;
  const sentence = `${title}${exampleText}.`;
  const remedy =
    'It has restarted without its data, or deleted keys because its memory was full. Two callers may have worked ' +
    'at the same time, so check what they wrote. Let it save its data, and never evict keys.';
  const agoMs = Math.min(...losses.map((loss) => loss.agoMs));
  const since = now - examples.reduce((longestMs, { firstAgoMs }) => Math.max(longestMs, firstAgoMs), agoMs);
  return [{ kind: 'data-loss', severity: 'critical', subject: backend, since, agoMs, title, sentence, remedy }];
}

/** Finds the slowest process. If its calls fail, that is a finding of its own. */
export function detectSlowBackend({ backend, processes }: Snapshot): readonly Problem[] {
  // A pause makes any request look slow.
  const peers = processes.filter((report) => isLivePeer(report) && report.pauses.count === 0);
  const [slowest] = peers.toSorted((a, b) => (b.latencyMs ?? 0) - (a.latencyMs ?? 0));
  if (slowest?.latencyMs === undefined || slowest.latencyMs < SLOW_BACKEND_MS) return [];
  const name = formatProcessName(slowest.process, processes);
  const title = `${capitalize(backend)} answers slowly`;
  const sentence = `${capitalize(backend)} answers ${name} in ${formatDuration(slowest.latencyMs)}.`;
  const remedy = 'Each lock takes as long, and locks are lost if it gets slower. Check the server and the network.';
  return [{ kind: 'slow-backend', severity: 'notice', subject: backend, title, sentence, remedy }];
}
