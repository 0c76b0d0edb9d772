import { createProcessInfoEncoder, parseProcessInfo } from '../../../core/api/process-info.js';
import type { LockBackend } from '../../../core/contract/lock-backend.interface.js';
import { BLOCKING_WARNING_MS } from '../../jobs/records/job-record.js';
import { FAILED_CALLS_WARNING_MS, type KeyExample } from './operation-report.js';
import { type HoldingCaller, readReports, SILENT_AFTER_MS } from './process-report.js';

const thisProcess = parseProcessInfo(createProcessInfoEncoder()(undefined))!;

/**
 * Returns the holds of this process that block other callers. The data comes from the process reports, so it is a few
 * seconds old. Leader candidates do not count as waiters, because they expect to wait.
 */
export async function findContendedHolds(backend: LockBackend): Promise<readonly HoldingCaller[]> {
  const reports = await readReports(backend.records);
  const liveReports = reports.filter(({ ageMs }) => ageMs < SILENT_AFTER_MS);
  const waiting = liveReports.flatMap((report) => report.waiting).filter(({ isLeaderCandidate }) => !isLeaderCandidate);
  const awaitedKeys = new Set(waiting.map(({ key }) => key));
  // A caller that gives up within a second is never listed as waiting, and its process may have become idle since.
  const examples = reports.flatMap(({ ageMs, examples: own }) =>
    own.map((example) => ({ ...example, lastAgoMs: example.lastAgoMs + ageMs })),
  );
  return liveReports
    .filter(({ process: { host, pid } }) => pid === thisProcess.pid && host === thisProcess.host)
    .flatMap(({ ageMs, holding }) => holding.map((hold) => ({ ...hold, heldMs: hold.heldMs + ageMs })))
    .filter((hold) => awaitedKeys.has(hold.key) || examples.some((example) => isBlockedBy(example, hold)));
}

/**
 * Returns whether a hold has turned calls away that should have run. A recent timeout counts at once. A call that did
 * not want to wait counts only if the hold had lasted for `BLOCKING_WARNING_MS`. Both times must be relative to now.
 */
export function isBlockedBy(
  { isSkip, key, lastAgoMs, outcome }: KeyExample,
  hold: Pick<HoldingCaller, 'key' | 'heldMs'> & Partial<HoldingCaller>,
): boolean {
  if (key !== hold.key) return false;
  if (outcome === 'timedOut') return lastAgoMs < Math.min(hold.heldMs, FAILED_CALLS_WARNING_MS);
  // Jobs may take turns on a key, and a run that hangs has findings of its own. Any caller may test for a leader.
  const isIntended = isSkip ? hold.isInTick : hold.isLeader;
  return outcome === 'busy' && isIntended !== true && hold.heldMs - lastAgoMs >= BLOCKING_WARNING_MS;
}
