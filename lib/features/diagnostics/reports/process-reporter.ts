import { clearInterval, setInterval } from 'node:timers';
import { INTERNAL_KEY_PREFIX } from '../../../core/api/keys.js';
import type { LocalKey, LockManagerInternals } from '../../../core/api/lock-manager-internals.interface.js';
import type { LeaderFailure, LeaderTerm, LockObserver, Loss } from '../../../core/api/lock-observer.interface.js';
import type { ProcessInfo } from '../../../core/api/process-info.js';
import { overwriteRecord } from '../../../core/contract/overwrite-record.js';
import { getLeaderStopTimeoutMs } from '../../../core/run-as-leader.js';
import { wasPaused } from '../../../errors/lock-lost.error.js';
import { VERSION } from '../../../utils/version.js';
import { describeError } from '../../jobs/records/describe-error.js';
import { BLOCKING_WARNING_MS } from '../../jobs/records/job-record.js';
import { CallCounter } from './call-counter.js';
import { HISTORY_WINDOW_MS } from './operation-report.js';
import {
  countOrdinaryWaiters,
  type HoldingCaller,
  type OverdueLeader,
  type ProcessReport,
  type ProcessSnapshot,
  type ProcessState,
  REPORT_LIFETIME_MS,
  REPORT_PREFIX,
  UNSENT_VERSION,
  type WaitingCaller,
  serializeReport,
} from './process-report.js';

/** The time between two polls. It is short, so that a late poll shows how long the event loop was blocked. */
export const POLL_INTERVAL_MS = 500;
const POLLS_PER_REPORT = 6;
/** A waiter is reported after it has waited this long. Shorter waits are normal. */
const MIN_REPORTED_WAIT_MS = 1_000;
/**
 * A pause of at least this length (half of the default lease duration) is always reported. A shorter pause is reported
 * only if it caused the loss of a lock.
 */
const MIN_REPORTED_PAUSE_MS = 5_000;
/** The backend counts as slow if it takes this long to store a report. */
export const SLOW_BACKEND_MS = 300;
/**
 * The maximum length of each list before serialization. A stored report has room for fewer entries than this, so
 * collecting more would be wasted work.
 */
const MAX_ENTRIES = 40;
/** The number of keys whose last failed leader is kept. */
const MAX_LEADER_FAILURES = 10;

/** The callers of a lock service at one moment. */
interface Callers {
  /** All waiters that are worth reporting, in the order of the report. */
  readonly waiting: readonly WaitingCaller[];
  /** The first `MAX_ENTRIES` holders, in the order of the report. */
  readonly holding: readonly HoldingCaller[];
  /** The number of all held keys. */
  readonly holdCount: number;
}

/**
 * Polls the state of a lock service twice a second, and writes a process report every three seconds while the service
 * is in use.
 *
 * When the service goes idle or stops, the reporter writes a last report that says so, and then sends nothing. A
 * service that shuts down counts as stopped only while it holds no lock, so that a kill does not go unnoticed.
 */
export class ProcessReporter implements LockObserver {
  private interval: NodeJS.Timeout | undefined = undefined;
  private lastPollAt: number;
  private pollsUntilReport = POLLS_PER_REPORT;
  private reportId: string | undefined = undefined;
  /** Whether the backend may have a report that calls this process working, so that its silence would be an alarm. */
  private owesLastReport = false;
  private hasLastWriteFailed = false;
  /** During a shutdown, the process is `stopping` while it holds locks, and otherwise `stopped`. */
  private stage: 'open' | 'stopping' | 'stopped' = 'open';
  /** The value of `CallCounter.failureCount` at the time of the last report. */
  private reportedFailureCount = 0;
  /** The version of the report's record after the last successful write. */
  private recordVersion: string | undefined = undefined;
  /** The value of `LocalState.responseCount` at the time of the last report. */
  private lastResponseCount = 0;
  /** The value of `CallCounter.callCount` at the time of the last report. */
  private lastCallCount = 0;
  /** Whether a pause has cost a lock since the last poll. */
  private hasLostLockInPause = false;
  /** The latest period in which the backend has responded at least once for each report. */
  private activePeriod = { since: 0, until: 0, responseCount: 0 };
  /** How long the backend took to store each of the last two reports. */
  private latenciesMs: readonly number[] = [];
  private pauses: { readonly endedAt: number; readonly ms: number }[] = [];
  /** The last failure of each key, the latest first. */
  private leaderFailures: readonly (LeaderFailure & { readonly at: number })[] = [];
  /** The terms that have ended while their code is still running, each with the time of its end. */
  private readonly stoppingTerms = new Map<LeaderTerm, number>();
  private readonly calls: CallCounter;
  private writeInFlight: Promise<void> | undefined = undefined;
  private lastReportSent: Promise<void> | undefined = undefined;

  constructor(private readonly source: LockManagerInternals) {
    const { clock } = source.taskRuntime;
    this.calls = new CallCounter(clock);
    source.addObserver(this.calls);
    source.addObserver(this);
    this.lastPollAt = clock.now();
  }

  /**
   * Starts polling. Polling ends when the lock service closes. It also ends when the service is garbage collected,
   * because tests often discard a service without closing it.
   */
  start(): this {
    const weakReporter = new WeakRef(this);
    // Use the real `setInterval` from `node:timers`. With a fake interval, a test that runs all of its fake timers
    // would never finish.
    const interval = setInterval(() => {
      const reporter = weakReporter.deref();
      if (reporter === undefined) clearInterval(interval);
      else reporter.poll();
    }, POLL_INTERVAL_MS);
    this.interval = interval.unref();
    return this;
  }

  onLost(loss: Loss): void {
    this.hasLostLockInPause ||= loss.error.reason === 'lease-expired' && wasPaused(loss);
  }

  onLeaderFailed(failure: LeaderFailure): void {
    const others = this.leaderFailures.filter(({ key }) => key !== failure.key);
    const at = this.source.taskRuntime.clock.now();
    this.leaderFailures = [{ ...failure, at }, ...others].slice(0, MAX_LEADER_FAILURES);
  }

  onLeaderStopping(term: LeaderTerm): void {
    this.stoppingTerms.set(term, this.source.taskRuntime.clock.now());
  }

  onLeaderStopped(term: LeaderTerm): void {
    this.stoppingTerms.delete(term);
  }

  onStopping(): void {
    this.recordActivity();
    if (this.stage === 'open') this.stage = 'stopping';
    if (!this.holdsLocks) this.reportStop();
  }

  /** The report is sent beside the release, because the hook that awaits the release may close the client next. */
  onReleasedInShutdown(): void {
    if (this.stage === 'stopping' && !this.holdsLocks) this.reportStop();
  }

  onClosing(): void {
    clearInterval(this.interval);
    this.recordActivity();
    this.reportStop();
  }

  /** Returns the current report if the backend has refused the last one, so that this process can still show it. */
  getUnsentReport(): ProcessSnapshot | undefined {
    const { reportId: id } = this;
    const { process: processInfo } = this.source;
    if (!this.hasLastWriteFailed || id === undefined || processInfo === undefined) return undefined;
    const report = this.createReport(processInfo, 'working');
    return { ...report, id, recordVersion: UNSENT_VERSION, ageMs: 0, isAgeUnknown: false, namespace: undefined };
  }

  /** Detects a pause of the process, and updates the report if it is due. */
  poll(): void {
    this.recordActivity();
    const now = this.source.taskRuntime.clock.now();
    const pausedMs = now - this.lastPollAt - POLL_INTERVAL_MS;
    this.lastPollAt = now;
    this.pollsUntilReport -= 1;
    if ((pausedMs >= MIN_REPORTED_PAUSE_MS && this.isWorking) || this.hasLostLockInPause) {
      this.pauses.push({ endedAt: now, ms: pausedMs });
      this.pollsUntilReport = 0;
      this.hasLostLockInPause = false;
    }
    if (this.writeInFlight !== undefined) return;
    if (this.stage !== 'open') this.updateReportInShutdown();
    else if (this.pollsUntilReport <= 0) this.updateReport();
  }

  private get holdsLocks(): boolean {
    for (const { holder } of this.source.localState.listKeys()) if (holder !== undefined) return true;
    return false;
  }

  /**
   * Whether the service has had a lock, a leader, a response or a call since its last report. The key of a finished
   * tick does not count, because a job keeps it locked for minutes. Other keys that `minHoldMs` keeps locked do count:
   * without a report, a reader could not tell them from keys whose holder hangs.
   */
  private get isWorking(): boolean {
    const { localState } = this.source;
    if (this.stoppingTerms.size > 0) return true;
    if (this.calls.callCount !== this.lastCallCount || localState.responseCount !== this.lastResponseCount) return true;
    for (const { key, isIdle } of localState.listKeys())
      if (!(key.startsWith(INTERNAL_KEY_PREFIX) && isIdle)) return true;
    return false;
  }

  private recordActivity(): void {
    // This comes first, so that the leases that have expired during a pause count as lost.
    this.source.localState.checkLeases();
    this.calls.advance();
    const now = this.source.taskRuntime.clock.now();
    const { responseCount } = this.source.localState;
    const { since, until, responseCount: previousCount } = this.activePeriod;
    if (responseCount === previousCount) return;
    const continues = previousCount > 0 && now - until <= POLLS_PER_REPORT * POLL_INTERVAL_MS;
    this.activePeriod = { since: continues ? since : now, until: now, responseCount };
  }

  private updateReport(): void {
    const { isWorking } = this;
    this.pollsUntilReport = POLLS_PER_REPORT;
    this.lastCallCount = this.calls.callCount;
    this.lastResponseCount = this.source.localState.responseCount;
    if (isWorking || this.owesLastReport) void this.sendReport(isWorking ? 'working' : 'idle');
  }

  private updateReportInShutdown(): void {
    if (!this.holdsLocks) {
      if (this.stage === 'stopping') this.reportStop();
    } else if (this.stage === 'stopped' || this.pollsUntilReport <= 0) {
      this.stage = 'stopping';
      this.updateReport();
    }
  }

  /**
   * Reports that the process has stopped. The shutdown waits for that write. A process that has not reported so far, or
   * has already stopped, writes only if it has a new failure to tell.
   */
  private reportStop(): void {
    const hasNewFailure = this.calls.failureCount !== this.reportedFailureCount;
    const isDue = (this.owesLastReport && this.stage !== 'stopped') || hasNewFailure;
    this.stage = 'stopped';
    if (!isDue) return;
    const pendingWrite = this.source.taskRuntime.addPendingWrite();
    this.lastReportSent = Promise.all([this.lastReportSent, this.writeInFlight])
      .then(() => this.sendReport('stopped'))
      .then(() => pendingWrite.done());
  }

  /**
   * Stores a report in the backend, and measures the latency of the backend. A last report without history deletes the
   * stored one instead.
   */
  private async sendReport(state: ProcessState): Promise<void> {
    const { process: processInfo, taskRuntime: runtime } = this.source;
    if (processInfo === undefined) return;
    const report = this.createReport(processInfo, state);
    const isWorthStoring = state === 'working' || hasHistory(report);
    const content = isWorthStoring ? { value: serializeReport(report), ttlMs: REPORT_LIFETIME_MS[state] } : undefined;
    const name = REPORT_PREFIX + (this.reportId ??= runtime.random.id());
    const sentAt = runtime.clock.now();
    this.owesLastReport = true;
    this.reportedFailureCount = this.calls.failureCount;
    const send = async (): Promise<void> => {
      try {
        this.recordVersion = await overwriteRecord(runtime.backend.records, name, content, this.recordVersion);
        this.owesLastReport = state === 'working';
        this.hasLastWriteFailed = false;
        const { latencyMs: previousLatencyMs = 0 } = this;
        const latencyMs = runtime.clock.now() - sentAt;
        this.latenciesMs = [...this.latenciesMs.slice(-1), latencyMs];
        // If the backend has just become slow, write the next report early, so that other processes find out soon.
        if (previousLatencyMs < SLOW_BACKEND_MS && latencyMs >= SLOW_BACKEND_MS) this.pollsUntilReport = 0;
      } catch {
        // Reports are only diagnostics, so a failed write must not affect any lock. The readers notice the silence.
        this.hasLastWriteFailed = true;
        this.latenciesMs = [];
      }
      this.writeInFlight = undefined;
    };
    await (this.writeInFlight = send());
  }

  /**
   * The lower of the last two latencies. One slow write does not prove that the backend is slow, because the write may
   * have waited behind the renewals of thousands of locks.
   */
  private get latencyMs(): number | undefined {
    return this.latenciesMs.length < 2 ? undefined : Math.round(Math.min(...this.latenciesMs));
  }

  private createReport(processInfo: ProcessInfo, state: ProcessState): ProcessReport {
    const { clock } = this.source.taskRuntime;
    const now = clock.now();
    this.pauses = this.pauses.filter(({ endedAt }) => now - endedAt < HISTORY_WINDOW_MS);
    const { bucketAgeMs, examples, operations } = this.calls.toReport();
    const { waiting, holding, holdCount } = this.collectCallers(now, new Set(examples.map(({ key }) => key)));
    const lastPause = this.pauses.at(-1);
    return {
      version: VERSION,
      process: processInfo,
      state,
      writtenAt: Math.round(clock.wall()),
      waiting: waiting.slice(0, MAX_ENTRIES),
      holding,
      operations,
      bucketAgeMs,
      examples: examples.slice(0, MAX_ENTRIES),
      omitted: { waiting: countOrdinaryWaiters(waiting.slice(MAX_ENTRIES)), holding: holdCount - holding.length },
      activeMs: Math.round(this.activePeriod.until - this.activePeriod.since),
      pauses: {
        count: this.pauses.length,
        longestMs: Math.round(Math.max(0, ...this.pauses.map(({ ms }) => ms))),
        lastAgoMs: lastPause && Math.round(now - lastPause.endedAt),
      },
      leaderFailures: this.leaderFailures
        .filter(({ at }) => now - at < HISTORY_WINDOW_MS)
        .map(({ at, error, key, ledMs, operation }) => ({
          key,
          operation,
          error: describeError(error),
          ledMs: Math.round(ledMs),
          agoMs: Math.round(now - at),
        })),
      overdueLeaders: this.collectOverdueLeaders(now),
      latencyMs: this.latencyMs,
    };
  }

  private collectOverdueLeaders(now: number): OverdueLeader[] {
    // `drainMs` may be infinite.
    const timeoutMs = Math.min(getLeaderStopTimeoutMs(this.source.drainMs), BLOCKING_WARNING_MS);
    return [...this.stoppingTerms]
      .map(([term, since]) => ({ ...term, agoMs: Math.round(now - since) }))
      .filter(({ agoMs }) => agoMs >= timeoutMs);
  }

  private collectCallers(now: number, refusedKeys: ReadonlySet<string>): Callers {
    const waiting: WaitingCaller[] = [];
    const contended: HoldingCaller[] = [];
    const leaders: HoldingCaller[] = [];
    const others: HoldingCaller[] = [];
    let holdCount = 0;
    for (const { key, holder, waiters } of this.source.localState.listKeys()) {
      waiting.push(...collectWaiters(key, waiters, now));
      if (holder === undefined) continue;
      holdCount += 1;
      const { operation, hasBody, isLeader } = holder.request;
      const list = waiters.length > 0 || refusedKeys.has(key) ? contended : isLeader ? leaders : others;
      if (list !== contended && list.length === MAX_ENTRIES) continue;
      const heldMs = Math.round(now - holder.since);
      const { isInTick, isLost } = holder;
      list.push({
        key,
        operation,
        heldMs,
        hasBody,
        isLeader,
        ...(isLost && { isLost }),
        ...(isInTick && { isInTick }),
      });
    }
    const getPriority = ({ heldKeys, isLeaderCandidate }: WaitingCaller): number =>
      heldKeys.length > 0 ? 2 : Number(!isLeaderCandidate);
    return {
      waiting: waiting.toSorted((a, b) => getPriority(b) - getPriority(a) || b.waitingMs - a.waitingMs),
      holding: [...contended.toSorted((a, b) => b.heldMs - a.heldMs), ...leaders, ...others].slice(0, MAX_ENTRIES),
      holdCount,
    };
  }
}

/**
 * Returns the waiters of a key that are worth reporting: the first one, and all that hold other keys. Only callers that
 * have waited for at least `MIN_REPORTED_WAIT_MS` are considered.
 */
function collectWaiters(key: string, waiters: LocalKey['waiters'], now: number): WaitingCaller[] {
  const longWaiters = waiters.filter(({ since }) => now - since >= MIN_REPORTED_WAIT_MS);
  return longWaiters.flatMap(({ getHeldKeys, since, request }, index) => {
    // A key that is held with a finite `limit` above 1 may still have room for a waiter.
    const blocking = getHeldKeys().filter(({ maxHolders }) => maxHolders === 1 || maxHolders === Infinity);
    const heldKeys = [...new Set(blocking.map((held) => held.key))];
    if (index > 0 && heldKeys.length === 0) return [];
    const { operation, isLeader: isLeaderCandidate } = request;
    const waitingMs = Math.round(now - since);
    return [{ key, operation, waitingMs, waiterCount: waiters.length, heldKeys, isLeaderCandidate }];
  });
}

/** Returns whether a report tells of something that has happened, and is worth keeping after its process has gone. */
function hasHistory({ leaderFailures, operations, pauses }: ProcessReport): boolean {
  return leaderFailures.length + operations.length + pauses.count > 0;
}
