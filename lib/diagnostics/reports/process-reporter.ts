import { clearInterval, setInterval } from 'node:timers';
import { INTERNAL_KEY_PREFIX } from '../../core/api/keys.js';
import type { ProcessInfo } from '../../core/api/process-info.js';
import type { LockBackend } from '../../core/contract/lock-backend.interface.js';
import { overwriteRecord } from '../../core/contract/overwrite-record.js';
import type { LockContext } from '../../core/handles/lock-context.js';
import type { LockManagerInternals } from '../../core/lock-manager.js';
import type { ShutdownListener } from '../../core/queue/lifecycle.js';
import type { LocalWaiter } from '../../core/queue/local-claim.js';
import type { FailedCalls, Loss, RecordedLoss } from '../../core/runtime/runtime.js';
import { describeLeaseExpiry, LockLostError, wasPaused } from '../../errors/lock-lost.error.js';
import { getMessageWithoutDocsLink, maskUserInfo, quote, withDocsLink } from '../../errors/messages.js';
import { describeError } from '../../jobs/records/describe-error.js';
import { isSameProvider } from '../../utils/provider-map.js';
import { VERSION } from '../../utils/version.js';
import { ActivityHistory } from './activity-history.js';
import {
  countOrdinaryWaiters,
  HISTORY_WINDOW_MS,
  type HoldingCaller,
  type ProcessReport,
  type ProcessSnapshot,
  type ProcessState,
  REPORT_LIFETIME_MS,
  REPORT_PREFIX,
  type WaitingCaller,
  serializeReport,
} from './process-report.js';
import { RefusalHistory } from './refusal-history.js';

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
const MAX_MESSAGE_LENGTH = 600;
/** How many keys a warning about the shutdown names. */
const MAX_LOGGED_KEYS = 20;
const ACQUIRE_ADVICE = 'If a lock from acquire() lasts as long as the application, release it in a shutdown hook.';

/** The fields and methods of a lock service that the reporter uses. */
interface ReportSource extends LockManagerInternals {
  /** Returns whether the operation belongs to a job. A job whose lock is taken is skipped, which is normal. */
  isJobOperation(operation: string): boolean;
  /** Logs a warning. */
  warn(text: string): void;
}

/** The callers of a lock service at one moment. */
interface Callers {
  /** All waiters that are worth reporting, in the order of the report. */
  readonly waiting: readonly WaitingCaller[];
  /** The first `MAX_ENTRIES` holders, in the order of the report. */
  readonly holding: readonly HoldingCaller[];
  /** The number of all held keys. */
  readonly holdCount: number;
  /** The number of held keys without the internal ones, and the number of waiters without the leader candidates. */
  readonly figures: { readonly held: number; readonly waiting: number };
}

/**
 * Polls the state of a lock service twice a second. The reporter logs lost locks, and writes a process report every
 * three seconds while the service is in use. The reporter only reads state that the core keeps anyway, so it adds no
 * cost to acquiring or releasing a lock.
 *
 * When the service goes idle or stops, the reporter writes a last report that says so, and then sends nothing.
 */
export class ProcessReporter implements ShutdownListener {
  private interval: NodeJS.Timeout | undefined = undefined;
  private lastPollAt: number;
  /** The most recent loss that a poll has processed. */
  private lastSeenLoss: RecordedLoss | undefined = undefined;
  private pollsUntilReport = POLLS_PER_REPORT;
  private reportId: string | undefined = undefined;
  /** Whether the backend may have a report that calls this process working, so that its silence would be an alarm. */
  private owesLastReport = false;
  private hasLastWriteFailed = false;
  /** Whether the shutdown has ended the regular reports. */
  private isStopped = false;
  /** The most recent loss at the time of the last report. */
  private lastReportedLoss: RecordedLoss | undefined = undefined;
  /** The version of the report's record after the last successful write. */
  private recordVersion: string | undefined = undefined;
  /** The value of `runtime.responseCount` at the time of the last report. */
  private lastResponseCount = 0;
  /** Whether a call has failed or was refused, or a lock was lost, since the last report. */
  private hasNewEvents = false;
  /** The latest period in which the backend has responded at least once for each report. */
  private activePeriod = { since: 0, until: 0, responseCount: 0 };
  /** The number of failed calls that the polls have counted. */
  private failedCallCount = 0;
  /** How long the backend took to store each of the last two reports. */
  private latenciesMs: readonly number[] = [];
  private pauses: { readonly endedAt: number; readonly ms: number }[] = [];
  private readonly refusals = new RefusalHistory();
  private readonly activity: ActivityHistory;
  private writeInFlight: Promise<void> | undefined = undefined;
  private lastReportSent: Promise<void> | undefined = undefined;

  constructor(private readonly source: ReportSource) {
    this.lastPollAt = source.runtime.clock.now();
    this.activity = new ActivityHistory(this.lastPollAt);
  }

  /**
   * Starts polling. Polling ends when the lock service closes. It also ends when the service is garbage collected,
   * because tests often discard a service without closing it.
   */
  start(): this {
    this.source.setShutdownListener(this);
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

  onOverdue(keys: readonly string[]): void {
    this.source.warn(
      `drainMs is over, and the shutdown continues while these locks are held: ${formatKeys(keys)}. They are renewed ` +
        `until their code releases them, or until the last shutdown hook has run. ${ACQUIRE_ADVICE}`,
    );
  }

  onLocksAbandoned(): void {
    clearInterval(this.interval);
    this.sendLastReport();
  }

  /**
   * Logs new losses, ends the regular reports, and reports that the process has stopped. The shutdown waits for that
   * write. A second call writes only if a lock was lost meanwhile.
   */
  sendLastReport(): void {
    const { clock, pendingWrites } = this.source.runtime;
    this.recordActivity(clock.now(), this.logNewLosses());
    const isDue = (this.owesLastReport && !this.isStopped) || this.lastSeenLoss !== this.lastReportedLoss;
    this.isStopped = true;
    if (!isDue) return;
    pendingWrites.add();
    this.lastReportSent = Promise.all([this.lastReportSent, this.writeInFlight])
      .then(() => this.sendReport('stopped'))
      .then(() => pendingWrites.done());
  }

  /** Returns the current report if the backend has refused the last one, so that this process can still show it. */
  getUnsentReport(): ProcessSnapshot | undefined {
    const { reportId: id } = this;
    const { process: processInfo } = this.source;
    if (!this.hasLastWriteFailed || id === undefined || processInfo === undefined) return undefined;
    const report = this.createReport(processInfo, 'working');
    return { ...report, id, recordVersion: 'unsent', ageMs: 0, isAgeUnknown: false, namespace: undefined };
  }

  /** Records new losses and refusals, detects a pause of the process, and updates the report if it is due. */
  poll(): void {
    const newLosses = this.logNewLosses();
    const now = this.source.runtime.clock.now();
    this.recordActivity(now, newLosses);
    const pausedMs = now - this.lastPollAt - POLL_INTERVAL_MS;
    this.lastPollAt = now;
    this.pollsUntilReport -= 1;
    if (
      (pausedMs >= MIN_REPORTED_PAUSE_MS && this.isWorking) ||
      newLosses.some((loss) => loss.reason === 'lease-expired' && wasPaused(loss))
    ) {
      this.pauses.push({ endedAt: now, ms: pausedMs });
      this.pollsUntilReport = 0;
    }
    if (this.pollsUntilReport <= 0 && this.writeInFlight === undefined && !this.isStopped) this.updateReport();
  }

  /**
   * Whether the service has had a lock, a response or an event since its last report. The key of a finished tick does
   * not count, because a job keeps it locked for minutes. Other keys that `minHoldMs` keeps locked do count:
   * without a report, a reader could not tell them from keys whose holder hangs.
   */
  private get isWorking(): boolean {
    const { queues, runtime } = this.source;
    if (this.hasNewEvents || runtime.responseCount !== this.lastResponseCount) return true;
    return queues.values().some((queue) => !(queue.key.startsWith(INTERNAL_KEY_PREFIX) && queue.isIdle));
  }

  private recordActivity(now: number, newLosses: readonly RecordedLoss[]): void {
    const { count = 0 } = this.source.runtime.failedCalls ?? {};
    this.activity.advanceTo(now);
    this.activity.count('lost', newLosses.length);
    this.activity.count('failed', count - this.failedCallCount);
    if (count > this.failedCallCount || newLosses.length > 0) this.hasNewEvents = true;
    this.failedCallCount = count;
    this.recordRefusals(now);
    const { responseCount } = this.source.runtime;
    const { since, until, responseCount: previousCount } = this.activePeriod;
    if (responseCount === previousCount) return;
    const continues = previousCount > 0 && now - until <= POLLS_PER_REPORT * POLL_INTERVAL_MS;
    this.activePeriod = { since: continues ? since : now, until: now, responseCount };
  }

  /** Logs and returns the losses since the last call. */
  private logNewLosses(): readonly RecordedLoss[] {
    const { runtime, warn } = this.source;
    // Run the overdue timers first, so that leases which expired during a pause are recorded as lost.
    runtime.timers.runOverdue();
    const { losses } = runtime;
    const newLosses = losses.slice(losses.findIndex((loss) => loss === this.lastSeenLoss) + 1);
    this.lastSeenLoss = losses.at(-1);
    const abandoned = newLosses.filter(({ reason }) => reason === 'closed');
    const others = newLosses.filter(({ reason }) => reason !== 'closed');
    if (others.length > 0) warn(formatLossWarning(others, runtime.backend.leaseOption));
    if (abandoned.length > 0) warn(formatShutdownWarning(abandoned));
    return newLosses;
  }

  /** Moves the refusals that the core has counted into the history, except those of jobs and of internal keys. */
  private recordRefusals(now: number): void {
    const batch = this.source.runtime.refusals.take();
    if (batch === undefined) return;
    this.hasNewEvents = true;
    for (const [key, { operation, count }] of batch.byKey) {
      const isSkippedJob = operation !== undefined && this.source.isJobOperation(operation);
      if (isSkippedJob || key.startsWith(INTERNAL_KEY_PREFIX)) batch.byKey.delete(key);
      else this.activity.count('refused', count);
    }
    this.activity.count('refused', batch.overflowCount);
    this.refusals.add(batch, now);
  }

  private updateReport(): void {
    const { isWorking } = this;
    this.pollsUntilReport = POLLS_PER_REPORT;
    this.hasNewEvents = false;
    this.lastResponseCount = this.source.runtime.responseCount;
    this.refusals.removeExpired(this.lastPollAt);
    if (isWorking || this.owesLastReport) void this.sendReport(isWorking ? 'working' : 'idle');
  }

  /**
   * Stores a report in the backend, and measures the latency of the backend. A last report without history deletes the
   * stored one instead.
   */
  private async sendReport(state: ProcessState): Promise<void> {
    const { process: processInfo, runtime } = this.source;
    if (processInfo === undefined) return;
    const report = this.createReport(processInfo, state);
    const isWorthStoring = state === 'working' || hasHistory(report);
    const content = isWorthStoring ? { value: serializeReport(report), ttlMs: REPORT_LIFETIME_MS[state] } : undefined;
    const name = REPORT_PREFIX + (this.reportId ??= runtime.random.id());
    const sentAt = runtime.clock.now();
    this.owesLastReport = true;
    this.lastReportedLoss = runtime.losses.at(-1);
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
    const { clock, failedCalls, leaderFailures, losses } = this.source.runtime;
    const now = clock.now();
    this.pauses = this.pauses.filter(({ endedAt }) => now - endedAt < HISTORY_WINDOW_MS);
    const recentLosses = losses.filter(({ at }) => now - at < HISTORY_WINDOW_MS).toReversed();
    const { waiting, holding, holdCount, figures } = this.collectCallers(now);
    const refusals = this.refusals.list(now, MAX_ENTRIES);
    const lastPause = this.pauses.at(-1);
    this.activity.sample(figures);
    return {
      version: VERSION,
      process: processInfo,
      state,
      writtenAt: Math.round(clock.wall()),
      waiting: waiting.slice(0, MAX_ENTRIES),
      holding,
      refusals,
      omitted: {
        waiting: countOrdinaryWaiters(waiting.slice(MAX_ENTRIES)),
        holding: holdCount - holding.length,
        refusals: this.refusals.size - refusals.length,
      },
      activity: this.activity.toActivity(now),
      activeMs: Math.round(this.activePeriod.until - this.activePeriod.since),
      losses: recentLosses.slice(0, MAX_ENTRIES).map(({ at, ...loss }) => ({ ...loss, agoMs: Math.round(now - at) })),
      lossCount: recentLosses.filter(({ reason }) => reason !== 'forced').length,
      pauses: {
        count: this.pauses.length,
        longestMs: Math.round(Math.max(0, ...this.pauses.map(({ ms }) => ms))),
        lastAgoMs: lastPause && Math.round(now - lastPause.endedAt),
      },
      lastFailure: failedCalls && describeLastFailure(failedCalls, now),
      leaderFailures: leaderFailures
        .filter(({ at }) => now - at < HISTORY_WINDOW_MS)
        .map(({ at, error, key, ledMs, operation }) => ({
          key,
          operation,
          error: describeError(error),
          ledMs: Math.round(ledMs),
          agoMs: Math.round(now - at),
        })),
      latencyMs: this.latencyMs,
    };
  }

  private collectCallers(now: number): Callers {
    const waiting: WaitingCaller[] = [];
    const contended: HoldingCaller[] = [];
    const leaders: HoldingCaller[] = [];
    const others: HoldingCaller[] = [];
    const figures = { held: 0, waiting: 0 };
    let holdCount = 0;
    // The map iterates in insertion order, so the oldest queues come first.
    for (const queue of this.source.queues.values()) {
      const { key } = queue;
      if (queue.size > 0) {
        const waiters = queue.getWaiters();
        waiting.push(...this.collectWaiters(key, waiters, now));
        for (const { request } of waiters) if (!request.isLeader) figures.waiting += 1;
      }
      const lock = queue.holders.claims.first?.locks.first;
      if (lock === undefined || lock.isReleased) continue;
      holdCount += 1;
      if (!key.startsWith(INTERNAL_KEY_PREFIX)) figures.held += 1;
      const { operation, hasBody, isLeader } = lock.request;
      const list = queue.size > 0 || this.refusals.has(key) ? contended : isLeader ? leaders : others;
      if (list !== contended && list.length === MAX_ENTRIES) continue;
      list.push({ key, operation, heldMs: Math.round(now - lock.acquiredAt), hasBody, isLeader });
    }
    const getPriority = ({ heldKeys, isLeaderCandidate }: WaitingCaller): number =>
      heldKeys.length > 0 ? 2 : Number(!isLeaderCandidate);
    return {
      waiting: waiting.toSorted((a, b) => getPriority(b) - getPriority(a) || b.waitingMs - a.waitingMs),
      holding: [...contended.toSorted((a, b) => b.heldMs - a.heldMs), ...leaders, ...others].slice(0, MAX_ENTRIES),
      holdCount,
      figures,
    };
  }

  /**
   * Returns the waiters of a key that are worth reporting: the first one, and all that hold other keys. Only callers
   * that have waited for at least `MIN_REPORTED_WAIT_MS` are considered.
   */
  private collectWaiters(key: string, waiters: readonly LocalWaiter[], now: number): WaitingCaller[] {
    const longWaiters = waiters.filter(({ startedAt }) => now - startedAt >= MIN_REPORTED_WAIT_MS);
    return longWaiters.flatMap(({ context, startedAt, request }, index) => {
      const heldKeys = context === undefined ? [] : getHeldKeys(context, this.source.runtime.backend);
      if (index > 0 && heldKeys.length === 0) return [];
      const { operation, isLeader: isLeaderCandidate } = request;
      const waitingMs = Math.round(now - startedAt);
      return [{ key, operation, waitingMs, waiterCount: waiters.length, heldKeys, isLeaderCandidate }];
    });
  }
}

/** Returns whether a report tells of something that has happened, and is worth keeping after its process has gone. */
function hasHistory({ lastFailure, leaderFailures, losses, pauses, refusals }: ProcessReport): boolean {
  return lastFailure !== undefined || leaderFailures.length + losses.length + pauses.count + refusals.length > 0;
}

function describeLastFailure({ lastAt, lastError }: FailedCalls, now: number): ProcessReport['lastFailure'] {
  if (now - lastAt >= HISTORY_WINDOW_MS) return undefined;
  const message = maskUserInfo(getMessageWithoutDocsLink(lastError)).slice(0, MAX_MESSAGE_LENGTH);
  return { message, agoMs: Math.round(now - lastAt) };
}

/**
 * Returns one log message that explains the first loss and counts the others, because a process may lose thousands of
 * locks at once after a pause.
 */
function formatLossWarning([first, ...others]: readonly Loss[], leaseOption: string | undefined): string {
  const { key, reason, operation } = first!;
  const description = reason === 'lease-expired' ? describeLeaseExpiry(first!, leaseOption) : undefined;
  const { message } = new LockLostError(key, reason, description);
  const suffix = others.length === 0 ? '' : ` Other locks that were lost at the same time: ${others.length}.`;
  return `${operation === undefined ? '' : `${operation}: `}${message}${suffix}`;
}

function formatShutdownWarning(losses: readonly Loss[]): string {
  const text =
    `The application has closed while these locks were held, so they are lost: ${formatKeys(losses.map(({ key }) => key))}. ` +
    'On a shared backend, their keys stay locked until their leases end. To let a method finish, increase drainMs. ' +
    ACQUIRE_ADVICE;
  return withDocsLink(text, 'closed');
}

function formatKeys(keys: readonly string[]): string {
  const distinct = [...new Set(keys)];
  const list = distinct.slice(0, MAX_LOGGED_KEYS).map(quote).join(', ');
  return distinct.length > MAX_LOGGED_KEYS ? `${list} and ${distinct.length - MAX_LOGGED_KEYS} more` : list;
}

/**
 * Returns the keys that a context and its outer contexts hold on this backend. Lost locks are left out. So are keys
 * that are held with a finite `limit` above 1, because they may still have room for a waiter.
 */
function getHeldKeys(context: LockContext, backend: LockBackend): readonly string[] {
  const keys: string[] = [];
  for (const ancestor of context.walkOutward()) {
    const { lock } = ancestor;
    if (lock === undefined || lock.loss !== undefined || !isSameProvider(ancestor.backend, backend)) continue;
    keys.push(...lock.keys.filter((key) => [1, Infinity].includes(lock.getMaxHolders(key))));
  }
  return [...new Set(keys)];
}
