import { clearInterval, setInterval } from 'node:timers';
import type { LockBackend } from '../core/lock-backend.interface.js';
import type { LockContext } from '../core/lock-context.js';
import { describeLeaseExpiry, LockLostError, wasPaused } from '../errors/lock-lost.error.js';
import type { LockOwner } from '../core/lock-event.interface.js';
import type { LocalQueue } from '../core/local-queue.js';
import type { LockManagerInternals } from '../core/lock-manager.js';
import type { Loss, RecordedLoss } from '../core/runtime.js';
import { type HoldingCaller, type ProcessReport, VERSION, type WaitingCaller, writeReport } from './process-report.js';

/** Often enough to notice how long the event loop was blocked. */
export const LOOK_MS = 500;
const LOOKS_PER_REPORT = 6;
/** Shorter waits are normal. */
const WAITING_MS = 1_000;
/** Half of the usual lease. Shorter pauses count only if they have cost a lock. */
const PAUSE_MS = 5_000;
export const SLOW_MS = 300;
/** How far back pauses and losses go. */
const WINDOW_MS = 300_000;
/** More than fit into a report. */
const MAX_ENTRIES = 40;

/** What a reporter reads of a lock service. */
interface Subject extends LockManagerInternals {
  /** Writes a line to the log. */
  warn(text: string): void;
}

/**
 * Looks at a lock service twice a second. It logs lost locks, and writes the report of the process every three seconds, as
 * long as there are callers. It reads what the core remembers anyway, so a lock costs nothing more.
 */
export class Reporter {
  private interval: NodeJS.Timeout | undefined = undefined;
  private lookedAt: number;
  /** The latest loss in the log. */
  private latestLoss: RecordedLoss | undefined = undefined;
  /** How many looks are left until the next report. */
  private looksLeft = LOOKS_PER_REPORT;
  /** Names the report, as long as there is one. */
  private id: string | undefined = undefined;
  /** How many calls the backend had answered at the latest report. */
  private answers = 0;
  /** How long the backend took to store the latest two reports. */
  private latenciesMs: readonly number[] = [];
  private pauses: { readonly endedAt: number; readonly ms: number }[] = [];
  /** The call that is under way. */
  private publishing: Promise<void> | undefined = undefined;

  constructor(private readonly subject: Subject) {
    this.lookedAt = subject.runtime.clock.now();
  }

  /** Looks regularly from now on, until `end`, or until the application has forgotten the lock service, as tests do. */
  start(): this {
    const reporter = new WeakRef(this);
    // The timers are those of Node, because a test that runs all of its own must come to an end.
    const interval = setInterval(() => {
      const present = reporter.deref();
      if (present === undefined) clearInterval(interval);
      else present.look();
    }, LOOK_MS);
    this.interval = interval.unref();
    return this;
  }

  /** Deletes the report. `close` of the lock service waits for that, as it does for its claims. */
  end(): void {
    const { pendingWork: unfinished } = this.subject.runtime;
    this.look();
    clearInterval(this.interval);
    if (this.id === undefined) return;
    unfinished.add();
    void Promise.resolve(this.publishing)
      .then(() => this.publish(undefined))
      .then(() => unfinished.done());
  }

  look(): void {
    const { runtime, warn } = this.subject;
    // After a pause, overdue timers tell first which locks it has cost.
    runtime.timers.runOverdue();
    const now = runtime.clock.now();
    const { losses } = runtime;
    const lost = losses
      .slice(losses.findIndex((loss) => loss === this.latestLoss) + 1)
      .filter(({ reason }) => reason !== 'closed');
    this.latestLoss = losses.at(-1);
    if (lost.length > 0) warn(textOf(lost));
    const pausedMs = now - this.lookedAt - LOOK_MS;
    this.lookedAt = now;
    this.looksLeft -= 1;
    if (pausedMs >= PAUSE_MS || lost.some((loss) => loss.reason === 'lease-expired' && wasPaused(loss))) {
      this.pauses.push({ endedAt: now, ms: pausedMs });
      this.looksLeft = 0;
    }
    if (this.looksLeft <= 0 && this.publishing === undefined) this.write(now);
  }

  /** Writes the report, or deletes it if there is nothing to say. */
  private write(now: number): void {
    const { owner, queues, runtime } = this.subject;
    this.looksLeft = LOOKS_PER_REPORT;
    if (owner === undefined || runtime.backend.writeReport === undefined) return;
    const report = this.report(now, owner);
    const { losses, pauses } = report;
    const isActive = queues.size > 0 || runtime.responseCount !== this.answers;
    this.answers = runtime.responseCount;
    if (isActive || losses.length + pauses.count > 0) void this.publish(writeReport(report));
    else if (this.id !== undefined) void this.publish(undefined);
  }

  private publish(report: string | undefined): Promise<void> {
    const { backend, clock, random } = this.subject.runtime;
    const id = (this.id ??= random.id());
    const sentAt = clock.now();
    const call = async (): Promise<void> => {
      try {
        await backend.writeReport?.(id, report);
        if (report === undefined) this.id = undefined;
        const { latencyMs = 0 } = this;
        this.latenciesMs = [...this.latenciesMs.slice(-1), clock.now() - sentAt];
        // The others learn soon whether the backend has become slow.
        if (latencyMs < SLOW_MS && this.latenciesMs.at(-1)! >= SLOW_MS) this.looksLeft = 0;
      } catch {
        // A report is for people. Its loss must not disturb a lock.
        this.latenciesMs = [];
      }
      this.publishing = undefined;
    };
    return (this.publishing = call());
  }

  /** One answer alone may have waited for the renewals of thousands of locks. So it takes two to call a backend slow. */
  private get latencyMs(): number | undefined {
    return this.latenciesMs.length < 2 ? undefined : Math.round(Math.min(...this.latenciesMs));
  }

  private report(now: number, owner: LockOwner): ProcessReport {
    const { losses, lastRenewalAt: renewedAt } = this.subject.runtime;
    this.pauses = this.pauses.filter(({ endedAt }) => now - endedAt < WINDOW_MS);
    const recent = losses.filter(({ at, reason }) => reason !== 'closed' && now - at < WINDOW_MS).toReversed();
    return {
      version: VERSION,
      owner,
      ...this.callers(now),
      losses: recent.slice(0, MAX_ENTRIES).map(({ at, ...loss }) => ({ ...loss, agoMs: Math.round(now - at) })),
      lossCount: recent.filter(({ reason }) => reason === 'lease-expired' || reason === 'not-found').length,
      pauses: { count: this.pauses.length, longestMs: Math.round(Math.max(0, ...this.pauses.map(({ ms }) => ms))) },
      latencyMs: this.latencyMs,
      renewedMs: renewedAt && Math.round(now - renewedAt),
    };
  }

  private callers(now: number): Pick<ProcessReport, 'waiting' | 'holding'> {
    const waiting: WaitingCaller[] = [];
    const contended: HoldingCaller[] = [];
    const others: HoldingCaller[] = [];
    // The queues that have existed longest come first.
    for (const queue of this.subject.queues.values()) {
      if (queue.size > 0) waiting.push(...this.waitingFor(queue, now));
      else if (others.length === MAX_ENTRIES) continue;
      const lock = queue.holders.claims.first?.locks.first;
      if (lock === undefined || lock.isReleased) continue;
      const { operation, hasBody, waitMs } = lock.request;
      const forMs = Math.round(now - lock.acquiredAt);
      const list = queue.size > 0 ? contended : others;
      list.push({ key: queue.key, operation, forMs, hasBody, isPatient: waitMs === Infinity });
    }
    const urgency = ({ holds, isPatient }: WaitingCaller): number => (holds.length > 0 ? 2 : Number(!isPatient));
    return {
      waiting: waiting.toSorted((a, b) => urgency(b) - urgency(a) || b.forMs - a.forMs).slice(0, MAX_ENTRIES),
      holding: [...contended.toSorted((a, b) => b.forMs - a.forMs), ...others].slice(0, MAX_ENTRIES),
    };
  }

  /** Returns the caller that has waited longest, and those that hold other keys meanwhile. */
  private waitingFor(queue: LocalQueue, now: number): WaitingCaller[] {
    const callers = queue.getWaiters().filter(({ startedAt: joinedAt }) => now - joinedAt >= WAITING_MS);
    return callers.flatMap(({ context: callChain, startedAt: joinedAt, request }, rank) => {
      const holds = callChain === undefined ? [] : keysOf(callChain, this.subject.runtime.backend);
      if (rank > 0 && holds.length === 0) return [];
      const { onLost, operation, waitMs } = request;
      const forMs = Math.round(now - joinedAt);
      // As `runAsLeader` waits. Other callers may wait without a limit, too, and still suffer.
      const isPatient = waitMs === Infinity && onLost === 'ignore';
      return [{ key: queue.key, operation, forMs, callers: queue.size, holds, isPatient }];
    });
  }
}

/** Returns a line for the log, with the cause. After a pause, a process may lose thousands of locks at once. */
function textOf([first, ...others]: readonly Loss[]): string {
  const { key, reason, operation } = first!;
  const problem = reason === 'lease-expired' ? describeLeaseExpiry(first!) : undefined;
  const { message } = new LockLostError(key, reason, problem);
  const more = others.length === 0 ? '' : ` Other locks that were lost at the same time: ${others.length}.`;
  return `${operation === undefined ? '' : `${operation}: `}${message}${more}`;
}

/** Returns the keys that a call chain keeps locked for others. A key with a limit may have room for them. */
function keysOf(callChain: LockContext, backend: LockBackend): readonly string[] {
  const keys: string[] = [];
  for (const link of callChain.walkOutward()) {
    const { lock } = link;
    if (lock === undefined || lock.loss !== undefined || link.backend !== backend) continue;
    keys.push(...lock.keys.filter((key) => [1, Infinity].includes(lock.getMaxHolders(key))));
  }
  return [...new Set(keys)];
}
