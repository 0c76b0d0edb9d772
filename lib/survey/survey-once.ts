import type { LockManager } from '../core/lock-manager.js';
import { LockScanner, waitAtMost } from './lock-scanner.js';
import { findReportedHolder, hasReportedAllHolds, isSilent, LONG_HOLD_MS } from './report-queries.js';
import type { Snapshot } from './snapshot.interface.js';

const WATCH_INTERVAL_MS = 1_000;
/** A report counts as silent after 7 seconds, so watching for longer shows nothing new. */
const MAX_WATCH_MS = 9_000;

export interface SurveyOptions {
  /** When to stop reading, by `performance.now()`. What is left to do then is reported as a gap. */
  readonly deadline?: number | undefined;
  /**
   * Whether to keep reading for a few seconds, until it is clear which processes are alive and which holds are long.
   * Some backends cannot tell a new reader how old a report is.
   */
  readonly watch?: boolean | undefined;
  /** The only key of interest. Keys and jobs are then not listed. */
  readonly key?: string | undefined;
  /** Only the keys that start with this prefix are listed. */
  readonly prefix?: string | undefined;
}

/**
 * Reads and diagnoses the state of a backend from outside of the application. If the backend does not answer, the
 * scanner has `snapshot.backendError` and a finding about it.
 */
export async function surveyOnce(
  locks: LockManager,
  { deadline = Infinity, key, prefix, watch }: SurveyOptions = {},
): Promise<LockScanner> {
  const scanner = new LockScanner('default', locks, { mayUseWrongNamespace: true, prefix });
  await (key === undefined ? scanner.scanEverything(deadline) : scanner.scanSuspects([key]));
  if (!watch) return scanner;
  const first = scanner.snapshot;
  while (scanner.snapshot.at - first.at < MAX_WATCH_MS && needsWatching(scanner.snapshot, first)) {
    if (performance.now() + WATCH_INTERVAL_MS >= deadline) {
      const sentence =
        'There was not enough time to see whether all processes are alive and all holds end. Raise `--timeout`.';
      scanner.gaps = [...scanner.gaps, { kind: 'unwatched', sentence }];
      break;
    }
    await new Promise((resolve) => setTimeout(resolve, WATCH_INTERVAL_MS));
    const scan = scanner.scanSuspects();
    await (deadline === Infinity ? scan : waitAtMost(scan, Math.max(0, deadline - performance.now())));
  }
  return scanner;
}

function needsWatching({ backendError, processes, queues }: Snapshot, first: Snapshot): boolean {
  if (backendError !== undefined) return false;
  const mayHaveDied = processes.some(
    (process) =>
      !isSilent(process) &&
      first.processes.some(({ id, recordVersion }) => id === process.id && recordVersion === process.recordVersion),
  );
  const hasHoldOfUnknownAge = queues.some(
    ({ claim, isReserved, key, observedMs, owners: [owner] }) =>
      claim !== undefined &&
      !isReserved &&
      observedMs < LONG_HOLD_MS &&
      !hasReportedAllHolds(owner, processes) &&
      findReportedHolder(key, owner, processes) === undefined,
  );
  return mayHaveDied || hasHoldOfUnknownAge;
}
