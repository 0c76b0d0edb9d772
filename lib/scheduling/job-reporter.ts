import { INTERNALS } from '../core/internals.js';
import type { LockManager } from '../core/lock-manager.js';
import { parseOwner } from '../core/lock-owner.js';
import type { Runtime } from '../core/runtime.js';
import { isLockError } from '../errors/lock.error.js';
import { GRACE_PERIOD_MS, type JobRecord, type OutcomeEntry, type RunEntry } from '../job-records/job-record.js';
import {
  describeFutureCursor,
  describeOtherApplication,
  describeOtherSchedule,
  describeOutcome,
  describeOverdueTick,
} from '../job-records/job.messages.js';
import { formatTickName } from './cron-schedule.js';
import type { JobDefinition } from './job-definition.interface.js';
import type { Transition } from './job-transitions.js';
import { SkipMonitor } from './skip-monitor.js';

/** For this long, two schedules of one job count as a deploy. */
const MAX_DEPLOY_MS = 10 * 60_000;

/** Emits the events of one job and writes its log lines. It decides nothing. */
export class JobReporter {
  private readonly runtime: Runtime;
  private readonly skipMonitor: SkipMonitor;
  private readonly createdAt: number;
  private readonly loggedWarnings = new Set<'application' | 'schedule' | 'cursor'>();
  /** The schedule that another replica has written, and when this replica first saw it. */
  private otherSchedule: { readonly name: string; readonly since: number } | undefined;
  /** The first tick that has become due since the last successful update. */
  private pendingTick: { readonly time: number; readonly deadline: number } | undefined;
  private hasLoggedOutage = false;

  constructor(
    private readonly locks: LockManager,
    private readonly definition: JobDefinition,
  ) {
    this.runtime = locks[INTERNALS].runtime;
    this.skipMonitor = new SkipMonitor(locks, definition, definition.logger);
    this.createdAt = this.runtime.clock.wall();
  }

  /** Returns the name of a run in events: `<job>@<tick>`, and `#<attempt>` for a retry. */
  getRunName({ tick, attempt }: Pick<RunEntry, 'tick' | 'attempt'>): string {
    return `${this.definition.name}@${this.formatTick(tick)}${attempt > 1 ? `#${attempt}` : ''}`;
  }

  /** Reports the outcomes that this replica has written. */
  reportTransition({ record, toReport }: Transition): void {
    for (const entry of toReport) {
      if (entry.outcome !== 'skipped' || entry.gap !== undefined) this.reportOutcome(entry);
      else {
        const run = record.running.find(({ owner }) => owner === entry.owner) ?? record.running[0];
        const holder = run && {
          id: run.id,
          since: run.startedAt,
          ...(run.owner !== undefined && { owner: run.owner }),
        };
        void this.skipMonitor.reportSkip(new Date(entry.tick), holder);
      }
    }
  }

  /** Emits the `'tick'` event, and logs an error if the tick crashed, was missed or has an unknown outcome. */
  reportOutcome(entry: OutcomeEntry): void {
    const { outcome, ranMs, gap } = entry;
    this.emit(entry);
    // A failed run needs no log entry here, because the error of the method is logged by its caller.
    if (outcome === 'completed' || outcome === 'failed' || outcome === 'skipped') return;
    const owner = parseOwner(entry.owner);
    const texts = describeOutcome({
      job: this.definition.name,
      tick: this.formatTick(entry.tick),
      outcome,
      ranMs,
      replica: owner && `${owner.host} (pid ${owner.pid})`,
      gap: gap && { firstTick: formatTickName(gap.firstTick), count: gap.count },
    });
    this.definition.logger.error(texts.join(' '));
  }

  /** Emits the event for a tick that this replica gives up because of a configuration error. */
  reportUndecidedTick(tick: number): void {
    this.emit({ tick, attempt: 1, outcome: 'unknown' });
  }

  /** Notes that a tick is due, so that `reportError` can tell when it is overdue. */
  expectTick(time: number, deadline: number): void {
    this.pendingTick ??= { time, deadline };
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

  /** Warns if the record shows that the job loses ticks to another application, or to a wrong clock. */
  checkRecord(record: JobRecord, ownSchedule: string | null): void {
    const { name } = this.definition;
    const now = this.runtime.clock.wall();
    const own = this.locks[INTERNALS].owner?.application;
    const other = [...record.running, ...record.recent]
      .filter(({ startedAt }) => startedAt >= this.createdAt)
      .map(({ owner }) => parseOwner(owner)?.application)
      .find((application) => application !== undefined && application !== own);
    if (own !== undefined && other !== undefined)
      this.warnOnce('application', describeOtherApplication(name, own, other));
    // After a repair, the cursor may be one grace period ahead of a clock that is itself one grace period ahead.
    if (record.cursor > now + 2 * GRACE_PERIOD_MS)
      this.warnOnce('cursor', describeFutureCursor(name, formatTickName(record.cursor)));
    if (ownSchedule === null || record.schedule === null || record.schedule === ownSchedule) return;
    if (this.otherSchedule?.name !== record.schedule) this.otherSchedule = { name: record.schedule, since: now };
    else if (record.cursor > this.otherSchedule.since + MAX_DEPLOY_MS)
      this.warnOnce('schedule', describeOtherSchedule(name, ownSchedule, record.schedule));
  }

  private emit(entry: Omit<OutcomeEntry, 'id' | 'startedAt'>): void {
    const { outcome, ranMs, gap } = entry;
    this.runtime.events.emit({
      type: 'tick',
      key: this.getRunName(entry),
      operation: this.definition.operation,
      job: this.definition.name,
      plannedAt: new Date(entry.tick),
      firstPlannedAt: gap && new Date(gap.firstTick),
      count: gap?.count ?? 1,
      outcome,
      ranMs,
      owner: outcome === 'crashed' ? parseOwner(entry.owner) : undefined,
      isRepeatedSkip: false,
    });
  }

  private warnOnce(topic: 'application' | 'schedule' | 'cursor', message: string): void {
    if (this.loggedWarnings.has(topic)) return;
    this.loggedWarnings.add(topic);
    this.definition.logger.warn(message);
  }

  /** The tick of a `@Timeout` is named `'start'`, because its time differs between the replicas. */
  private formatTick(time: number): string {
    const { timing } = this.definition;
    return timing.kind === 'once' && timing.isTimeout ? 'start' : formatTickName(time);
  }
}

/** Returns whether an error is one that a retry cannot fix, such as a refused login. */
export function isConfigError(error: unknown): boolean {
  return isLockError(error) && error.code === 'LOCK_CONFIG';
}
