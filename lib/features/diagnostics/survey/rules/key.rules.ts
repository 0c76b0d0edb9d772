import { formatDuration } from '../../../../errors/messages.js';
import { BLOCKING_WARNING_MS } from '../../../jobs/records/job-record.js';
import { formatAsCode, formatCaller, formatCount } from '../format.js';
import {
  countWaiters,
  FAILED_CALLS_WARNING_MS,
  findReportedHolder,
  hasOnlyLeaderCandidates,
  hasReportedAllHolds,
  isLivePeer,
  type Refusals,
  type ReportedHolder,
  sumRefusals,
} from '../report-queries.js';
import type { QueueSnapshot, Snapshot } from '../snapshot.interface.js';
import { LONG_HOLD_MS } from '../survey.constants.js';
import type { Problem } from './rule.interface.js';

interface LongHold {
  readonly queue: QueueSnapshot;
  readonly reported: ReportedHolder | undefined;
  readonly heldMs: number;
}

/**
 * Finds the keys that hold up callers. A key is a warning if calls have timed out on it. A long hold for which callers
 * only wait, or were refused at once as they had asked, is a notice until that has lasted `BLOCKING_WARNING_MS`.
 */
export function detectBlockedKeys(snapshot: Snapshot): readonly Problem[] {
  const { processes, queues } = snapshot;
  const refusalsByKey = sumRefusals(processes);
  const queuesByKey = new Map(queues.map((queue) => [queue.key, queue]));
  const problems = [...new Set([...queuesByKey.keys(), ...refusalsByKey.keys()])].flatMap((key): Problem | [] => {
    const [queue, refusals] = [queuesByKey.get(key), refusalsByKey.get(key)];
    const hasTimeouts = refusals !== undefined && refusals.lastTimeoutAgoMs < FAILED_CALLS_WARNING_MS;
    const hold = queue && findLongHold(snapshot, queue);
    const effect = hold && describeEffect(snapshot, hold, refusals);
    // Timeouts from before the hold are not its fault.
    if (hasTimeouts && (!hold || refusals.lastTimeoutAgoMs >= hold.heldMs))
      return describeTimeouts(key, refusals, queue);
    if (hold === undefined || effect === undefined) return [];
    const severity =
      hasTimeouts || getBlockingMs(snapshot, hold, refusals) >= BLOCKING_WARNING_MS ? 'warning' : 'notice';
    return { kind: 'long-hold', severity, ...describeLongHold(snapshot, hold, effect, severity === 'warning') };
  });
  return problems.toSorted((a, b) => (a.since ?? snapshot.now) - (b.since ?? snapshot.now));
}

/** The age of a hold comes from the report of its process if possible, because one claim can serve many short holds. */
function findLongHold({ processes }: Snapshot, queue: QueueSnapshot): LongHold | undefined {
  const { claim, holderProcesses, isReserved, key } = queue;
  if (claim === undefined || isReserved) return undefined;
  const reported = findReportedHolder(key, holderProcesses[0], processes);
  // If a complete report lacks the key, the hold is new, or the caller has ended and the claim stays for `minHoldMs`.
  if (reported === undefined && hasReportedAllHolds(holderProcesses[0], processes)) return undefined;
  const confirmedMs = reported?.heldMsAtReport ?? Math.min(queue.heldMs, Math.max(queue.observedMs, queue.waitingMs));
  return confirmedMs < LONG_HOLD_MS ? undefined : { queue, reported, heldMs: reported?.heldMs ?? queue.heldMs };
}

/** Returns the longest wait for a hold, or the age of the hold at its latest refusal if that is greater. */
function getBlockingMs({ processes }: Snapshot, { heldMs, queue }: LongHold, refusals: Refusals | undefined): number {
  const refusingMs = refusals === undefined ? 0 : heldMs - refusals.lastAgoMs;
  // A waiter in the holder's process may have no claim in the queue.
  const waits = processes
    .filter(isLivePeer)
    .flatMap(({ ageMs, waiting }) =>
      waiting.filter(({ key }) => key === queue.key).map(({ waitingMs }) => waitingMs + ageMs),
    );
  return Math.min(heldMs, Math.max(queue.waitingMs, refusingMs, ...waits));
}

/** Returns the end of a sentence that says what a hold does to other callers, or undefined if it does nothing. */
function describeEffect(
  { processes }: Snapshot,
  { heldMs, queue, reported }: LongHold,
  refusals: Refusals | undefined,
): string | undefined {
  if (refusals !== undefined && refusals.lastTimeoutAgoMs < heldMs) return `and ${formatTimeouts(refusals)}`;
  const waiterCount = countWaiters(queue.key, { processes, queues: [queue] });
  if (waiterCount > 0 && !hasOnlyLeaderCandidates(queue.key, processes))
    return `while ${formatCount(waiterCount, 'caller')} ${waiterCount === 1 ? 'waits' : 'wait'}`;
  if (refusals === undefined || reported?.isLeader || heldMs - refusals.lastAgoMs < LONG_HOLD_MS) return undefined;
  const { count, firstAgoMs } = refusals;
  // The count may include refusals from before this hold.
  const periodText = firstAgoMs > heldMs + 1_000 ? ` in the last ${formatDuration(firstAgoMs)}` : '';
  return `and ${formatCount(count, 'call')} ${count === 1 ? 'was' : 'were'} refused${periodText}`;
}

function formatTimeouts({ timeoutCount }: Refusals): string {
  return `${formatCount(timeoutCount, 'call')} timed out`;
}

function describeTimeouts(key: string, refusals: Refusals, queue: QueueSnapshot | undefined): Problem {
  const agoMs = refusals.lastTimeoutAgoMs;
  const sentence = `${formatTimeouts(refusals)} waiting for ${formatAsCode(key)}, the last ${formatDuration(agoMs)} ago.`;
  const remedy = queue?.isReserved
    ? 'The key is reserved, so no caller gets it before the reservation is released or has expired.'
    : 'Their locked code did not run. Do less under the lock, lock smaller parts with a key for each, or let ' +
      'several callers in with `mode: { limit: n }`.';
  return { kind: 'timeouts', severity: 'warning', agoMs, sentence, remedy, keys: [key] };
}

function describeLongHold(
  { now, processes }: Snapshot,
  { queue, reported, heldMs }: LongHold,
  effect: string,
  mayHang: boolean,
): Omit<Problem, 'kind' | 'severity'> {
  const [processInfo] = queue.holderProcesses;
  const holder = formatCaller(reported?.operation ?? processInfo?.operation, processInfo, processes);
  const [key, duration] = [formatAsCode(queue.key), formatDuration(heldMs)];
  const facts = { since: now - heldMs, keys: [queue.key], isHanging: mayHang && !reported?.isLeader };
  const sentence =
    reported?.hasBody === false
      ? `${holder} acquired ${key} ${duration} ago and has not released it, ${effect}.`
      : `${holder} has held ${key} for ${duration}, ${effect}.`;
  return { ...facts, sentence, remedy: getRemedy(reported, mayHang) };
}

function getRemedy(holder: ReportedHolder | undefined, mayHang: boolean): string {
  if (holder?.isLeader)
    return 'It is a leader, which keeps its key for as long as it runs. Give the other callers another key.';
  if (!mayHang) return 'No call is failing because of it. If the work takes this long, nothing needs to be done.';
  if (holder?.hasBody === false)
    return 'If its code has ended, a release is missing: use `run()` or `await using`. Free the key to let the next caller go on.';
  return (
    'Look for what it waits for, such as a request without a timeout. Free the key only if it hangs: the next caller ' +
    `gets it, but the code of this one is not stopped.${holder === undefined ? ' A leader may hold its key for ever.' : ''}`
  );
}
