import { createProcessInfoEncoder, parseProcessInfo } from '../../../core/api/process-info.js';
import type { LockBackend } from '../../../core/contract/lock-backend.interface.js';
import { readReports, SILENT_AFTER_MS } from './process-report.js';

const thisProcess = parseProcessInfo(createProcessInfoEncoder()(undefined))!;

/** A key that a caller of this process holds while others wait for it. */
export interface ContendedHold {
  readonly operation: string | undefined;
  /** How long the caller has held the key, in milliseconds. */
  readonly heldMs: number;
}

/**
 * Returns the locks of this process that other callers are waiting for. The data comes from the process reports, so it
 * is a few seconds old. Leader candidates do not count as waiters, because they expect to wait.
 */
export async function findContendedHolds(backend: LockBackend): Promise<readonly ContendedHold[]> {
  const reports = (await readReports(backend.records)).filter(({ ageMs }) => ageMs < SILENT_AFTER_MS);
  const waiting = reports.flatMap((report) => report.waiting).filter(({ isLeaderCandidate }) => !isLeaderCandidate);
  const contendedKeys = new Set(waiting.map(({ key }) => key));
  return reports.flatMap(({ ageMs, holding, process: processInfo }) => {
    if (processInfo.pid !== thisProcess.pid || processInfo.host !== thisProcess.host) return [];
    return holding
      .filter(({ key }) => contendedKeys.has(key))
      .map(({ heldMs, operation }) => ({ operation, heldMs: heldMs + ageMs }));
  });
}
