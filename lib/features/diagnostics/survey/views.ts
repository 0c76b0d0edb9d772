import type { TickOutcome } from '../../../core/api/lock-event.interface.js';
import type { ClaimInfo } from '../../../core/api/lock-info.js';
import { TRAIL_LETTERS } from '../../jobs/records/job-record.js';
import {
  addBuckets,
  BUCKET_COUNT,
  compareOperations,
  FAILURE_OUTCOMES,
  mapOutcomes,
  sum,
  TICK_SUFFIX,
} from '../reports/operation-report.js';
import { type ProcessSnapshot, UNSENT_VERSION } from '../reports/process-report.js';
import { type CachedQueue, summarizeHolders, isFree } from './cached-queue.js';
import { compareFindings, compareSeverity } from './diagnosis.js';
import { capitalize, formatAsCode, formatCount, formatHolderCount, formatProcessName } from './format.js';
import { isOverdue, type JobSnapshot } from './job-runs.js';
import { findByPrefix } from './key-list.js';
import type { LockScanner } from './lock-scanner.js';
import { countWaiters, findReportedHolder, findReportedWaiter, isSameProcess, isSilent } from './report-queries.js';
import { getOperationSeverity } from './rules/operation.rules.js';
import { LONG_HOLD_MS } from './survey.constants.js';
import type {
  CallerView,
  JobRow,
  KeyRow,
  OperationRow,
  ProcessRow,
  QueueView,
  RunView,
  Verdict,
  ViewModel,
} from './survey.interface.js';

const MAX_CLAIMS = 20;
const MAX_RUNS = 20;
const TICK_DESCRIPTION = 'the lock that keeps each scheduled run on one replica';
const OUTCOMES = Object.keys(TRAIL_LETTERS) as readonly TickOutcome[];

/** Sums up the findings and the gaps of all lock services. */
export function buildVerdict(scanners: readonly LockScanner[]): Verdict {
  const findings = scanners
    .flatMap(({ findings: ownFindings, name }) => ownFindings.map((finding) => ({ ...finding, service: name })))
    .toSorted(compareFindings);
  const gaps = scanners.flatMap(({ gaps: ownGaps, name }) =>
    ownGaps.map((gap) => (scanners.length > 1 ? { ...gap, sentence: `Service ${name}: ${gap.sentence}` } : gap)),
  );
  const [worst, ...others] = findings.filter(({ severity }) => severity !== 'notice');
  if (worst !== undefined) {
    const state = worst.severity === 'critical' ? 'critical' : 'warning';
    const subject = worst.job ?? worst.operation ?? worst.keys[0];
    const title = `${worst.kind.replaceAll('-', ' ')}${subject === undefined ? '' : ` (${formatAsCode(subject)})`}`;
    const othersText = others.length === 0 ? '' : `, and ${others.length} more`;
    return { state, headline: `${formatCount(others.length + 1, 'problem')}: ${title}${othersText}.`, findings, gaps };
  }
  // A notice may count refused calls, and a forced release counts as a lost lock. The headline must not deny either.
  const isCalm = findings.length === 0 && !scanners.some(hasFailedCalls);
  if (gaps.length > 0) {
    return {
      state: 'incomplete',
      headline: `No ${isCalm ? '' : 'urgent '}problem found so far, but not everything was checked.`,
      findings,
      gaps,
    };
  }
  if (scanners.some(({ isNamespaceInDoubt }) => isNamespaceInDoubt)) {
    // The state is 'ok', because an idle application must not fail a probe.
    const headline = 'Nothing is stored here. The application is idle, or it uses another prefix or table.';
    return { state: 'ok', headline, findings, gaps };
  }
  const keyCount = sum(scanners.map((scanner) => findLockedKeys(scanner, '').count));
  const noticesText = findings.length === 0 ? '' : ` ${formatCount(findings.length, 'notice')}.`;
  const summary = isCalm ? 'Nothing is wrong.' : `No urgent problem.${noticesText}`;
  const prefix = scanners.some(({ keyList }) => keyList.isTruncated) ? 'More than ' : '';
  return {
    state: 'ok',
    headline: `${summary} ${prefix}${formatCount(keyCount, 'key')} locked.`,
    findings,
    gaps,
  };
}

/** A busy key is normal, unless it has refused all calls of an operation. */
function hasFailedCalls({ snapshot }: LockScanner): boolean {
  return snapshot.operations.some(
    ({ totals }) => (totals.busy > 0 && totals.ran === 0) || FAILURE_OUTCOMES.some((outcome) => totals[outcome] > 0),
  );
}

/** Returns one row for each operation, the worst first. */
export function buildOperationRows(scanners: readonly LockScanner[]): OperationRow[] {
  return scanners
    .flatMap((scanner) =>
      scanner.snapshot.operations.map((summary) => ({ ...summary, scanner, severity: getOperationSeverity(summary) })),
    )
    .toSorted((a, b) => compareSeverity(a, b) || compareOperations(a, b))
    .map(({ name, scanner, severity, totals }) => ({
      service: scanner.name,
      operation: name,
      description: name.endsWith(TICK_SUFFIX) ? TICK_DESCRIPTION : undefined,
      severity,
      totals,
      staleMs: scanner.getStaleMs(),
    }));
}

/** Adds up the calls of all operations. */
export function buildFigures(scanners: readonly LockScanner[]): ViewModel['figures'] {
  const operations = scanners.flatMap(({ snapshot }) => snapshot.operations);
  const ages = scanners.flatMap((scanner) => scanner.getStaleMs() ?? []);
  const staleMs = ages.length === 0 ? undefined : Math.max(...ages);
  return mapOutcomes((outcome) => {
    const buckets = addBuckets(operations.map(({ counts }) => counts[outcome]));
    const points = Array.from({ length: BUCKET_COUNT }, (_, index) => buckets[BUCKET_COUNT - 1 - index] ?? 0);
    return { value: sum(points), points, staleMs };
  });
}

export function buildProcessRows(scanner: LockScanner): ProcessRow[] {
  const { processes, unreadMs } = scanner.snapshot;
  return processes.map((report) => {
    const { ageMs, latencyMs, process: processInfo, pauses, namespace, version } = report;
    return {
      id: report.id,
      service: scanner.name,
      name: formatProcessName(processInfo, processes),
      application: processInfo.application,
      version,
      namespace,
      ageMs,
      // A process is not silent only because nobody can read its reports.
      state: isSilent({ ...report, ageMs: ageMs - unreadMs }) ? 'silent' : report.state,
      latencyMs,
      pauses,
      // The report of this process is live, even if the backend has not stored it.
      staleMs: report.recordVersion === UNSENT_VERSION ? undefined : scanner.getStaleMs(),
    };
  });
}

/** Sorts the live processes before those that are silent or have stopped. */
export function compareProcessRows(a: ProcessRow, b: ProcessRow): number {
  const isGone = ({ state }: ProcessRow): boolean => state === 'silent' || state === 'stopped';
  return Number(isGone(a)) - Number(isGone(b));
}

/** Returns one row for each job, sorted by severity and name. */
export function buildJobRows(scanner: LockScanner): JobRow[] {
  const {
    findings,
    name: service,
    snapshot: { jobs, now, processes },
  } = scanner;
  const staleMs = scanner.getJobsStaleMs();
  const findingsByJob = new Map(findings.toReversed().map((finding) => [finding.job, finding]));
  const rows = jobs.map((jobSnapshot): JobRow => {
    const { job, lastError, runs, schedule } = jobSnapshot;
    const finding = findingsByJob.get(job);
    const failedRun = runs.find(({ id }) => id === lastError?.id);
    return {
      service,
      job,
      severity: finding?.severity,
      schedule,
      nextRunAt: jobSnapshot.nextTick,
      isOverdue: isOverdue(jobSnapshot, now - (staleMs ?? 0)),
      runs: buildRunViews(jobSnapshot, processes),
      error: lastError && failedRun && { text: lastError.text, tick: failedRun.tick },
      blockedKey: finding?.keys[0],
      staleMs,
    };
  });
  return rows.toSorted(compareSeverity);
}

function buildRunViews({ runs, trail = '' }: JobSnapshot, processes: readonly ProcessSnapshot[]): RunView[] {
  const latest = runs
    .filter(({ isInTrail }) => !isInTrail)
    .map(({ gap, outcome, process: processInfo, ranMs, tick }) => ({
      outcome,
      tick,
      count: gap?.count,
      ranMs,
      process: processInfo && formatProcessName(processInfo, processes),
    }));
  const older = Array.from(trail, (letter) => ({
    outcome: OUTCOMES.find((outcome) => TRAIL_LETTERS[outcome] === letter) ?? 'unknown',
  }));
  return [...latest, ...older].slice(0, MAX_RUNS).toReversed();
}

/**
 * Returns the number of locked keys with the prefix, and up to `limit` of them: first the keys in trouble, and then the
 * others in ascending order.
 */
export function buildKeyRows(
  scanner: LockScanner,
  prefix: string,
  limit: number,
): { rows: KeyRow[]; matching: number } {
  const { count, listedKeys, watchedKeys } = findLockedKeys(scanner, prefix);
  const rows = [...new Set([...watchedKeys, ...listedKeys.slice(0, limit)])].map((key) => buildKeyRow(scanner, key));
  return { rows: rows.toSorted(compareKeyRows).slice(0, limit), matching: count };
}

/** Returns the locked keys with the prefix that are listed, those that are watched, and the number of distinct ones. */
function findLockedKeys(
  { lockedKeys, snapshot }: LockScanner,
  prefix: string,
): { listedKeys: readonly string[]; watchedKeys: readonly string[]; count: number } {
  const watchedKeys = snapshot.queues
    .filter(({ claim, key, waiters }) => key.startsWith(prefix) && (claim !== undefined || waiters > 0))
    .map(({ key }) => key);
  // The list of keys may lack a watched key, because it may be a few seconds older than the queues.
  const unlistedKeys = watchedKeys.filter((key) => findByPrefix(lockedKeys, key)[0] !== key);
  const listedKeys = findByPrefix(lockedKeys, prefix);
  return { listedKeys, watchedKeys, count: listedKeys.length + unlistedKeys.length };
}

/** Sorts keys by severity, by the number of waiting and refused callers, and by name. */
export function compareKeyRows(a: KeyRow, b: KeyRow): number {
  return compareSeverity(a, b) || b.waiters + b.refused - a.waiters - a.refused || (a.key < b.key ? -1 : 1);
}

function buildKeyRow(scanner: LockScanner, key: string, queue = scanner.queues.get(key)): KeyRow {
  const finding = scanner.findingsByKey.get(key);
  return {
    service: scanner.name,
    key,
    severity: finding?.severity,
    isHanging: finding?.isHanging ?? false,
    ...summarizeHolders(queue?.holders ?? []),
    // The queue of a selected key is newer than the snapshot.
    waiters: isFree(queue) ? 0 : Math.max(countWaiters(key, scanner.snapshot), queue?.waiters.length ?? 0),
    refused: scanner.refusalsByKey.get(key)?.count ?? 0,
    timedOut: scanner.refusalsByKey.get(key)?.timeoutCount ?? 0,
    holder: queue?.holders[0] && buildCallerView(scanner, queue, queue.holders[0]),
    staleMs: scanner.getStaleMs(queue?.readAt),
  };
}

/** Returns a key with its first `MAX_CLAIMS` claims, or undefined if the key has not been read. */
export function buildQueueView(scanner: LockScanner, key: string): QueueView | undefined {
  const queue = scanner.queues.get(key);
  return queue && toQueueView(scanner, queue, MAX_CLAIMS);
}

/** Describes a queue with its first `maxClaims` claims. */
export function toQueueView(scanner: LockScanner, queue: CachedQueue, maxClaims: number): QueueView {
  const row = buildKeyRow(scanner, queue.key, queue);
  const claims = [...queue.holders, ...queue.waiters];
  const holdersText = row.holderCount > 1 || row.isShared ? `${capitalize(formatHolderCount(row))}, ` : '';
  const sentences = [`${holdersText}${formatCount(row.waiters, 'caller')} waiting.`];
  if (row.isShared || row.waiters > queue.waiters.length) sentences.push('Callers of one process can share a row.');
  if (claims.length > maxClaims)
    sentences.push(`The first ${maxClaims} of ${formatCount(claims.length, 'row')} are shown.`);
  return {
    ...row,
    summary: isFree(queue) ? 'The key is free.' : sentences.join(' '),
    claims: claims.slice(0, maxClaims).map((claim) => buildCallerView(scanner, queue, claim)),
  };
}

/** Describes a claim of the queue, with the help of the process reports. */
function buildCallerView(scanner: LockScanner, queue: CachedQueue, claim: ClaimInfo): CallerView {
  // If the queue could not be read again, the hold may have ended, so its duration stays as it was.
  const staleMs = scanner.getStaleMs(queue.readAt);
  const processes = staleMs === undefined ? scanner.snapshot.processes : scanner.processes;
  const { heldSince, holders, key, waiters } = queue;
  const { leaseLeftMs, process: processInfo, reservation, since } = claim;
  const isHolder = holders.includes(claim);
  const isLock = isHolder && reservation === undefined;
  const claimAgeMs = since && Date.now() - since.getTime();
  const ageMs = isLock && claim === holders[0] ? Math.round(performance.now() - heldSince) : claimAgeMs;
  const ageAtReadMs = ageMs && Math.max(0, ageMs - (staleMs ?? 0));
  // Prefer the process report, which names the current caller. A claim passes from one caller of its process to the
  // next, even while it waits. So it names only its first caller, and its age is not the wait of its current one.
  const firstHolder = isLock ? findReportedHolder(key, processInfo, processes) : undefined;
  const isFirstOfProcess = (claims: readonly ClaimInfo[]): boolean =>
    processInfo !== undefined && claim === claims.find((other) => isSameProcess(processInfo, other.process));
  const holder = isFirstOfProcess(holders) ? firstHolder : undefined;
  const waiter = isFirstOfProcess(waiters) ? findReportedWaiter(key, processInfo, ageAtReadMs, processes) : undefined;
  // A report names only the first holder of a key. The others of its process cannot have held the key for longer.
  const heldMs = holder?.heldMs ?? (ageAtReadMs && Math.min(ageAtReadMs, firstHolder?.heldMs ?? Infinity));
  const durationMs = isHolder ? heldMs : waiter?.waitingMs;
  const isLeader = holder?.isLeader ?? false;
  const mayHang = (durationMs ?? 0) >= LONG_HOLD_MS || scanner.findingsByKey.get(key)?.isHanging === true;
  return {
    claim: claim.claim,
    process: processInfo && formatProcessName(processInfo, processes),
    operation: (holder ?? waiter ?? processInfo)?.operation,
    durationMs,
    isHolder,
    isLeader,
    canRelease: isLock && !isLeader && mayHang && staleMs === undefined,
    leaseLeftMs: leaseLeftMs === Infinity ? null : leaseLeftMs,
    token: claim.fencingToken,
    reservation: reservation && { owner: reservation.owner, expiresAt: reservation.expiresAt.getTime() },
  };
}
