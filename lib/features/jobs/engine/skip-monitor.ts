import { INTERNALS } from '../../../core/api/internals.js';
import { parseProcessInfo } from '../../../core/api/process-info.js';
import type { QueueEntry } from '../../../core/contract/lock-backend.interface.js';
import type { LockManager } from '../../../core/lock-manager.js';
import { formatDuration } from '../../../errors/messages.js';
import { BLOCKING_WARNING_MS } from '../records/job-record.js';
import { HANGING_RUN_REMEDY } from '../records/job.messages.js';

/** A tick that only this replica has skipped. */
interface SkippedTick {
  /** The key of the job. The key of its `@WithoutOverlapping` may be another one. */
  readonly key: string;
  readonly plannedAt: Date;
  /** Counts the ticks of the job after `time`, up to and including this one. */
  countTicksSince(time: number): number;
}

/**
 * The run that causes a skip. For `@WithoutOverlapping`, it is the claim that holds the key. For a job at its limit of
 * runs, it has the `id`, `startedAt` and `process` of the run's entry in the job record.
 */
export type BlockingRun = Pick<QueueEntry, 'id' | 'since' | 'process'>;

/**
 * Reports the skipped ticks of one job. A single skip is normal, but a run that hangs makes the job skip for ever. So
 * the monitor counts the skips that each run causes, and warns once the run is older than
 * `BLOCKING_WARNING_MS`, at the counts 1, 2, 4, 8 and so on.
 */
export class SkipMonitor {
  /** The last run that caused a skip in this process, and its count. */
  private lastSkips: { readonly blockingRunId: string; readonly count: number } | undefined;

  constructor(
    private readonly locks: LockManager,
    private readonly job: { readonly name: string; readonly operation: string },
    private readonly logger: { log(message: string): void; warn(message: string): void },
  ) {}

  /**
   * Counts a skip, emits its `'tick'` event and logs it.
   *
   * @param tick The skipped tick, or undefined if the job has no `@OnOneInstance`.
   * @param holder The run that is still in progress. If it is not known, the skip is not counted.
   */
  reportSkip(tick: SkippedTick | undefined, holder: BlockingRun | undefined): void {
    const plannedAt = tick?.plannedAt;
    const { clock, emit } = this.locks[INTERNALS].taskRuntime;
    const { name: job, operation } = this.job;
    const processInfo = parseProcessInfo(holder?.process);
    const since = holder?.since;
    const ranMs = since && Math.max(0, clock.wall() - since);
    const count = holder === undefined ? 0 : this.countSkip(holder, tick);
    const isRepeatedSkip = (ranMs ?? 0) >= BLOCKING_WARNING_MS;
    emit({
      type: 'tick',
      key: tick?.key ?? job,
      operation,
      plannedAt,
      outcome: 'skipped',
      ranMs,
      process: processInfo,
      count: 1,
      firstPlannedAt: undefined,
      isRepeatedSkip,
      error: undefined,
    });
    const tickText = plannedAt === undefined ? '' : ` of ${plannedAt.toISOString()}`;
    const applicationText = processInfo?.application === undefined ? '' : ` in ${processInfo.application}`;
    const locationText = processInfo === undefined ? '' : ` at ${processInfo.host} (pid ${processInfo.pid})`;
    const durationText = ranMs ? `, for ${formatDuration(ranMs)} now` : '';
    const reason = `an earlier run is still going on${locationText}${applicationText}${durationText}`;
    const message = `Skipped \`${job}\`${tickText}, because ${reason}.`;
    const countText = `That run has caused ${count} ${count === 1 ? 'skip' : 'skips'}.`;
    if (isRepeatedSkip && isWarningDue(count)) this.logger.warn(`${message} ${countText} ${HANGING_RUN_REMEDY}`);
    else this.logger.log(message);
  }

  /** Returns how many skips the run has caused, including this one. */
  private countSkip({ id, since }: BlockingRun, tick: SkippedTick | undefined): number {
    const count = (this.lastSkips?.blockingRunId === id ? this.lastSkips.count : 0) + 1;
    this.lastSkips = { blockingRunId: id, count };
    // Other replicas may have skipped the earlier ticks. A job without `@OnOneInstance` gets each tick on each replica.
    return Math.max(count, (since === undefined ? undefined : tick?.countTicksSince(since)) ?? 0);
  }
}

/** Returns whether the count is 1, 2, 4, 8 and so on, so that a frequent job does not flood the log. */
function isWarningDue(count: number): boolean {
  return Number.isInteger(Math.log2(count));
}
