import { inspect } from 'node:util';
import { isNativeError } from 'node:util/types';
import { INTERNALS } from '../../../core/api/internals.js';
import type { TaskRuntime } from '../../../core/api/lock-manager-internals.interface.js';
import { parseProcessInfo } from '../../../core/api/process-info.js';
import type { LockManager } from '../../../core/lock-manager.js';
import { isLockError } from '../../../errors/is-lock-error.js';
import { describeError } from '../records/describe-error.js';
import { isCursorInFuture, type JobRecord, type OutcomeEntry, type RunEntry } from '../records/job-record.js';
import {
  describeFutureCursor,
  describeHangingRuns,
  describeOtherApplication,
  describeOutcome,
  describeOverdueTick,
  describeScheduleConflict,
} from '../records/job.messages.js';
import { type CronSchedule, formatTickName } from '../schedules/cron-schedule.js';
import type { JobDefinition } from './job-definition.interface.js';
import { MAX_RUNNING, type StartWindow, type Transition } from './job-transitions.js';
import { SkipMonitor } from './skip-monitor.js';

type WarningTopic = 'application' | 'schedule' | 'cursor' | 'hanging-runs';

/** Emits the events of one job and writes its log lines. It decides nothing. */
export class JobReporter {
  private readonly runtime: TaskRuntime;
  private readonly skipMonitor: SkipMonitor;
  private readonly createdAt: number;
  private readonly loggedWarnings = new Set<WarningTopic>();
  /** The first tick that has become due since the last successful update. */
  private pendingTick: { readonly time: number; readonly deadline: number } | undefined;
  private hasLoggedOutage = false;

  constructor(
    private readonly locks: LockManager,
    private readonly definition: JobDefinition,
  ) {
    this.runtime = locks[INTERNALS].taskRuntime;
    this.skipMonitor = new SkipMonitor(locks, definition, definition.logger);
    this.createdAt = this.runtime.clock.wall();
  }

  /** Returns the name of a run in the key of its lock: `<job>@<tick>`. */
  getRunName({ tick }: RunEntry): string {
    return `${this.definition.name}@${this.formatTick(tick)}`;
  }

  /** Reports the outcomes that this replica has written. */
  reportTransition({ evicted, record, toReport }: Transition, schedule: CronSchedule | undefined): void {
    if (evicted !== undefined) this.warnOnce('hanging-runs', describeHangingRuns(this.definition.name, MAX_RUNNING));
    for (const entry of toReport) {
      if (entry.outcome !== 'skipped' || entry.isReplaced) this.reportOutcome(entry);
      else {
        const run = record.running[0];
        const holder = run && {
          id: run.id,
          since: run.startedAt,
          ...(run.process !== undefined && { process: run.process }),
        };
        const countTicksSince = (time: number): number => schedule?.countTicks(time, entry.tick) ?? 0;
        const tick = { key: this.definition.name, plannedAt: new Date(entry.tick) };
        this.skipMonitor.reportSkip({ ...tick, countTicksSince }, holder);
      }
    }
  }

  /**
   * Emits the `'tick'` event, and logs an error unless the tick has completed or was skipped.
   *
   * @param error What the method has thrown, if the run has failed.
   */
  reportOutcome(entry: OutcomeEntry, error?: unknown): void {
    const { outcome, ranMs, gap } = entry;
    this.emit(entry, error);
    if (outcome === 'completed' || outcome === 'skipped') return;
    const processInfo = parseProcessInfo(entry.process);
    const [message, remedy] = describeOutcome({
      job: this.definition.name,
      tick: this.formatTick(entry.tick),
      outcome,
      ranMs,
      replica: processInfo && `${processInfo.host} (pid ${processInfo.pid})`,
      gap: gap && { firstTick: formatTickName(gap.firstTick), count: gap.count },
    });
    const { logger } = this.definition;
    if (outcome !== 'failed') logger.error(`${message} ${remedy}`);
    else if (isNativeError(error)) logger.error(`${message} ${formatWithCauses(error)}`, error.stack);
    else logger.error(`${message} ${inspect(error)}`);
  }

  /** Emits the event for a tick that this replica gives up because of a configuration error. */
  reportUndecidedTick(tick: number): void {
    this.emit({ tick, outcome: 'unknown' });
  }

  /** Notes that a tick is due, so that `reportError` can tell when it is overdue. */
  expectTick(time: number, window: StartWindow): void {
    this.pendingTick ??= { time, deadline: Math.min(window.closesAt, window.dueAt + window.catchUpMs) };
  }

  /** Notes that all due ticks are accounted for. */
  endOutage(): void {
    this.pendingTick = undefined;
    this.hasLoggedOutage = false;
  }

  /** Logs one line for each outage: a configuration error at once, and otherwise that a tick is overdue. */
  reportError(error: unknown): void {
    const { pendingTick, definition } = this;
    if (this.hasLoggedOutage) return;
    if (isConfigError(error)) definition.logger.error(error);
    else if (pendingTick !== undefined && this.runtime.clock.wall() >= pendingTick.deadline)
      definition.logger.error(describeOverdueTick(definition.name, this.formatTick(pendingTick.time)));
    else return;
    this.hasLoggedOutage = true;
  }

  /** Warns if the record shows another application, a wrong clock or a second schedule. */
  checkRecord(record: JobRecord): void {
    const { name } = this.definition;
    const now = this.runtime.clock.wall();
    const own = this.locks[INTERNALS].process?.application;
    const other = [...record.running, ...record.recent]
      .filter(({ startedAt }) => startedAt >= this.createdAt)
      .map((entry) => parseProcessInfo(entry.process)?.application)
      .find((application) => application !== undefined && application !== own);
    if (own !== undefined && other !== undefined)
      this.warnOnce('application', describeOtherApplication(name, own, other));
    if (isCursorInFuture(record, now))
      this.warnOnce('cursor', describeFutureCursor(name, formatTickName(record.cursor)).join(' '));
    const { conflict } = record;
    if (conflict !== undefined && now < conflict.until)
      this.warnOnce('schedule', describeScheduleConflict(name, conflict.schedules).join(' '));
  }

  private emit(entry: Omit<OutcomeEntry, 'id' | 'startedAt'>, error?: unknown): void {
    const { outcome, ranMs, gap } = entry;
    this.runtime.emit({
      type: 'tick',
      key: this.definition.name,
      operation: this.definition.operation,
      plannedAt: new Date(entry.tick),
      firstPlannedAt: gap && new Date(gap.firstTick),
      count: gap?.count ?? 1,
      outcome,
      ranMs,
      process: outcome === 'crashed' ? parseProcessInfo(entry.process) : undefined,
      isRepeatedSkip: false,
      error,
    });
  }

  private warnOnce(topic: WarningTopic, message: string): void {
    if (this.loggedWarnings.has(topic)) return;
    this.loggedWarnings.add(topic);
    this.definition.logger.warn(message);
  }

  /** The tick of a `@Timeout` is named `'start'`, because its time differs between the replicas. */
  private formatTick(time: number): string {
    return this.definition.timing.kind === 'timeout' ? 'start' : formatTickName(time);
  }
}

/** Returns whether an error is one that a retry cannot fix, such as a refused login. */
export function isConfigError(error: unknown): boolean {
  return isLockError(error) && error.code === 'LOCK_CONFIG';
}

/** Formats an error and its causes. Their other properties are left out, because they may contain credentials. */
function formatWithCauses(error: Error): string {
  // The loop also visits what it adds, and the set ends a cycle.
  const chain = new Set<unknown>([error]);
  for (const link of chain) if (isNativeError(link) && link.cause !== undefined) chain.add(link.cause);
  return [...chain]
    .map((link) => (isNativeError(link) ? `${describeError(link)}: ${link.message}` : inspect(link, { depth: 0 })))
    .join('; caused by ');
}
