import type { LockManager } from '../../../core/lock-manager.js';
import { systemClock } from '../../../utils/clock.js';
import { waitWithTimeout } from '../../../utils/wait-with-timeout.js';
import { LockScanner } from './lock-scanner.js';
import { findReportedHolder, hasReportedAllHolds, isLive } from './report-queries.js';
import type { Snapshot } from './snapshot.interface.js';
import { LONG_HOLD_MS } from './survey.constants.js';

const WATCH_INTERVAL_MS = 1_000;
/** A report counts as silent after 7 seconds, so watching for longer shows nothing new. */
const MAX_WATCH_MS = 9_000;
const MAX_LIST_WAIT_MS = 25_000;
/** The default of `SurveyOptions.limit`. */
export const DEFAULT_KEY_LIMIT = 1_000;

export interface SurveyOptions {
  /** When to stop reading, by `performance.now()`. What is left to do then is reported as a gap. */
  readonly deadline?: number | undefined;
  /**
   * Whether to take a test lock, and to keep reading for a few seconds, until it is clear which processes are alive and
   * which holds are long. Without it, the survey writes nothing.
   */
  readonly needsVerdict?: boolean | undefined;
  /** The only key of interest. Keys and jobs are then not listed. */
  readonly key?: string | undefined;
  /** Only the keys that start with this prefix are listed. */
  readonly prefix?: string | undefined;
  /** How many of the listed keys to read, besides those that the reports name. */
  readonly limit?: number | undefined;
}

/**
 * Reads and diagnoses the state of a backend from outside of the application. If the backend does not answer, the
 * scanner has `snapshot.backendError` and a finding about it.
 */
export async function surveyOnce(locks: LockManager, options: SurveyOptions = {}): Promise<LockScanner> {
  const { deadline = Infinity, key, limit = DEFAULT_KEY_LIMIT, needsVerdict = false, prefix = '' } = options;
  const scanner = new LockScanner('default', locks, { prefix });
  const scope = key === undefined ? { page: { prefixes: [prefix], size: limit } } : { keys: [key] };
  // A slow listing must leave time for the queues.
  const waitMs = Math.min(MAX_LIST_WAIT_MS, 0.75 * (deadline - performance.now()));
  await scanner.scan({ ...scope, needsVerdict, waitMs, deadline });
  if (!needsVerdict) return scanner;
  const first = scanner.snapshot;
  while (scanner.snapshot.at - first.at < MAX_WATCH_MS && needsWatching(scanner.snapshot, first)) {
    if (performance.now() + WATCH_INTERVAL_MS >= deadline) {
      const sentence =
        'There was not enough time to see whether all processes are alive and all holds end. Raise `--timeout`.';
      scanner.gaps = [...scanner.gaps, { kind: 'unwatched', sentence }];
      break;
    }
    await new Promise((resolve) => setTimeout(resolve, WATCH_INTERVAL_MS));
    const scan = scanner.scan({ needsVerdict, waitMs: WATCH_INTERVAL_MS });
    await (deadline === Infinity ? scan : waitWithTimeout(systemClock, deadline - performance.now(), scan));
  }
  return scanner;
}

function needsWatching({ backendError, probeError, processes, queues }: Snapshot, first: Snapshot): boolean {
  if (backendError !== undefined || probeError !== undefined) return false;
  const mayHaveDied = processes.some(
    (process) =>
      isLive(process) &&
      first.processes.some(({ id, recordVersion }) => id === process.id && recordVersion === process.recordVersion),
  );
  const hasHoldOfUnknownAge = queues.some(
    ({ claim, isReserved, key, observedMs, holderProcesses: [processInfo] }) =>
      claim !== undefined &&
      !isReserved &&
      observedMs < LONG_HOLD_MS &&
      !hasReportedAllHolds(processInfo, processes) &&
      findReportedHolder(key, processInfo, processes) === undefined,
  );
  return mayHaveDied || hasHoldOfUnknownAge;
}
