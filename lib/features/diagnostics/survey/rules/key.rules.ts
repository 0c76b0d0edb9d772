import { formatDuration } from '../../../../errors/messages.js';
import { BLOCKING_WARNING_MS } from '../../../jobs/records/job-record.js';
import { isBlockedBy } from '../../reports/contended-holds.js';
import { FAILED_CALLS_WARNING_MS, sum } from '../../reports/operation-report.js';
import { formatAsCode, formatCaller, formatCount, formatHolderCount } from '../format.js';
import {
  countWaiters,
  findLiveReports,
  findReportedHolder,
  findSilentReports,
  hasOnlyLeaderCandidates,
  hasReportedAllHolds,
  isLivePeer,
  isSameProcess,
  type ReportedHolder,
} from '../report-queries.js';
import type { QueueSnapshot, Snapshot } from '../snapshot.interface.js';
import { type Refusals, sumRefusals } from '../sum-operations.js';
import { LONG_HOLD_MS } from '../survey.constants.js';
import type { Problem } from './rule.interface.js';

interface LongHold {
  readonly queue: QueueSnapshot;
  readonly reported: ReportedHolder | undefined;
  readonly heldMs: number;
}

/** A long hold that affects other callers. */
interface BlockingHold extends LongHold {
  readonly effect: string;
  readonly hasTimeouts: boolean;
  readonly mayHang: boolean;
}

/**
 * Finds the long holds that hold up callers, and names the worst one of each operation. A hold is a warning if its lock
 * is lost, if it is the main cause of timeouts, or if it has blocked callers or a job for `BLOCKING_WARNING_MS`.
 * Otherwise it is a notice.
 */
export function detectLongHolds(snapshot: Snapshot): readonly Problem[] {
  const refusalsByKey = sumRefusals(snapshot.operations);
  const skips = snapshot.operations.flatMap(({ examples }) => examples.filter(({ isSkip }) => isSkip));
  const holdsByOperation = new Map<string | undefined, BlockingHold[]>();
  for (const queue of snapshot.queues) {
    if (hasSilentHolder(snapshot, queue)) continue;
    const refusals = refusalsByKey.get(queue.key);
    const hold = findLongHold(snapshot, queue);
    if (hold === undefined) continue;
    // A process that has shut down no longer renews the key, and its loss has a finding of its own.
    const isLost =
      hold.reported?.isLost === true && findLiveReports(queue.holderProcesses[0], snapshot.processes).length > 0;
    const skip = skips.find((each) => isBlockedBy(each, { ...hold.reported, key: queue.key, heldMs: hold.heldMs }));
    const effect =
      (skip && `and ${formatAsCode(skip.operation)} skips its ticks`) ??
      describeEffect(snapshot, hold, refusals) ??
      (isLost ? 'and blocks it' : undefined);
    if (effect === undefined) continue;
    // Timeouts from before the hold are not its fault.
    const hasTimeouts = (refusals?.lastTimeoutAgoMs ?? Infinity) < Math.min(hold.heldMs, FAILED_CALLS_WARNING_MS);
    const mayHang =
      isLost ||
      skip !== undefined ||
      (hasTimeouts && isMainCauseOfTimeouts(snapshot, queue.key)) ||
      getBlockingMs(snapshot, hold, refusals) >= BLOCKING_WARNING_MS;
    const holds = holdsByOperation.get(getOperation(hold)) ?? [];
    holdsByOperation.set(getOperation(hold), holds);
    holds.push({ ...hold, effect, hasTimeouts, mayHang });
  }
  const problems = [...holdsByOperation.values()].flatMap((holds) => {
    const [worst, ...others] = holds.toSorted((a, b) => Number(b.mayHang) - Number(a.mayHang) || b.heldMs - a.heldMs);
    return worst === undefined ? [] : describeLongHold(snapshot, worst, others.length);
  });
  return problems.toSorted((a, b) => (a.since ?? snapshot.now) - (b.since ?? snapshot.now));
}

/** A silent process is not slow, and has a finding of its own. */
function hasSilentHolder(snapshot: Snapshot, { holderProcesses: [holder] }: QueueSnapshot): boolean {
  const isSilent = findSilentReports(snapshot).some((report) => isSameProcess(report.process, holder));
  return isSilent && findLiveReports(holder, snapshot.processes).length === 0;
}

/**
 * Returns whether an operation times out mainly on this key, or on this and one other. If it times out on many keys,
 * its holders are slow, and none of them hangs.
 */
function isMainCauseOfTimeouts({ operations }: Snapshot, key: string): boolean {
  return operations.some(({ examples }) => {
    const counts = new Map<string, number>();
    for (const example of examples) {
      if (example.outcome === 'timedOut' && example.lastAgoMs < FAILED_CALLS_WARNING_MS)
        counts.set(example.key, (counts.get(example.key) ?? 0) + example.count);
    }
    const ownCount = counts.get(key) ?? 0;
    return ownCount > 0 && sum([...counts.values()].map((count) => Math.min(count, ownCount))) <= 2 * ownCount;
  });
}

function getOperation({ queue, reported }: LongHold): string | undefined {
  return reported?.operation ?? queue.holderProcesses[0]?.operation;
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
  const { count, firstAgoMs, timeoutCount } = refusals;
  // The count may include refusals from before this hold.
  const periodText = firstAgoMs > heldMs + 1_000 ? ` in the last ${formatDuration(firstAgoMs)}` : '';
  return `and ${formatCount(count - timeoutCount, 'call')} found it busy${periodText}`;
}

function formatTimeouts({ timeoutCount }: Refusals): string {
  return `${formatCount(timeoutCount, 'call')} timed out`;
}

function describeLongHold({ now, processes }: Snapshot, hold: BlockingHold, otherCount: number): Problem {
  const { effect, hasTimeouts, heldMs, mayHang, queue, reported } = hold;
  const holder = formatCaller(getOperation(hold), queue.holderProcesses[0], processes);
  const [key, duration] = [formatAsCode(queue.key), formatDuration(heldMs)];
  const facts = { since: now - heldMs, keys: [queue.key], isHanging: mayHang && !isLeading(reported) };
  const sentence =
    reported?.hasBody === false
      ? `${holder} acquired ${key} ${duration} ago and has not released it, ${effect}.`
      : `${holder} has held ${key} for ${duration}, ${effect}.`;
  const lossText = reported?.isLost ? ' It has lost the lock, but the server keeps the key for it.' : '';
  const holdersText = queue.holderCount > 1 ? ` The key has ${formatHolderCount(queue)}.` : '';
  const othersText = otherCount === 0 ? '' : ` Its operation has ${formatCount(otherCount, 'other long hold')}.`;
  const remedy = getRemedy(hold, hasTimeouts || otherCount > 0);
  return {
    kind: 'long-hold',
    severity: mayHang ? 'warning' : 'notice',
    ...facts,
    title: `${formatCaller(getOperation(hold), undefined, processes)} has held ${key} for ${duration}`,
    sentence: sentence + lossText + othersText + holdersText,
    remedy,
  };
}

function isLeading(holder: ReportedHolder | undefined): boolean {
  return holder?.isLeader === true && holder.isLost !== true;
}

function getRemedy({ mayHang, queue, reported: holder }: BlockingHold, isSlow: boolean): string {
  if (isLeading(holder))
    return 'It is a leader, which keeps its key for as long as it runs. Give the other callers another key.';
  if (!mayHang && isSlow) return 'Look for what these calls wait for, such as a slow service or query.';
  if (!mayHang) return 'If the work should not take this long, look for what it waits for.';
  if (holder?.hasBody === false)
    return 'If its code has ended, a release is missing: use `run()` or `await using`. Free the key to let the next caller go on.';
  const leaderText = holder === undefined ? ' A leader may hold its key for ever.' : '';
  const result =
    queue.isShared && queue.holderCount > 1 ? 'the other holders keep it, and' : 'the next caller gets it, but';
  return (
    'Look for what it waits for, such as a request without a timeout. Free the key only if it hangs: ' +
    `${result} the code of this one is not stopped.${leaderText}`
  );
}
