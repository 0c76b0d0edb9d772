import { GRACE_PERIOD_MS, type JobRecord } from '../../records/job-record.js';
import type { CronSchedule } from '../../schedules/cron-schedule.js';
import type { CronTiming } from '../job-definition.interface.js';
import {
  createRecord,
  createStartWindow,
  type CronPlan,
  repairRecord,
  startDueTicks,
  type Transition,
  type Writer,
} from '../job-transitions.js';
import { MAX_SLEEP_MS, READ_AHEAD_MS, SCHEDULER_DELAY_MS } from './tick-source.constants.js';
import type { JobContext, TickSource } from './tick-source.interface.js';

/** The ticks of a cron expression. While the job is stopped on this replica, the source leaves the record alone. */
export class CronTickSource implements TickSource {
  /** Undefined while the job is stopped. */
  private plan: CronPlan | undefined;
  private wasStopped = false;
  /** When this replica last began to check for due ticks. */
  private lastCheckStartedAt = 0;

  constructor(
    private readonly job: JobContext,
    private readonly timing: CronTiming,
  ) {
    this.refreshPlan(job.now);
  }

  get schedule(): CronSchedule | undefined {
    return this.plan?.schedule;
  }

  get scheduleName(): string | null {
    return this.schedule?.name ?? null;
  }

  /** Competes when the job gets a schedule, `READ_AHEAD_MS` before each tick, and at each tick. */
  async run(): Promise<void> {
    const { job } = this;
    const { isCalledByScheduler } = this.timing;
    const delayMs = isCalledByScheduler ? SCHEDULER_DELAY_MS : 0;
    const getWakeTime = (tick: number): number =>
      this.lastCheckStartedAt < tick - READ_AHEAD_MS ? tick - READ_AHEAD_MS : tick + delayMs;
    let knownName: string | undefined;
    let idleMs = 0;
    let sleepMs: number;
    do {
      const { now } = job;
      // If the clock was set back, the last check is in the future, and the next one would have to wait for it.
      this.lastCheckStartedAt = Math.min(this.lastCheckStartedAt, now);
      const schedule = this.refreshPlan(now)?.schedule;
      if (schedule?.name !== knownName) void this.competeForDueTicks();
      knownName = schedule?.name;
      if (schedule === undefined) {
        sleepMs = idleMs = Math.min(Math.max(100, 2 * idleMs), GRACE_PERIOD_MS);
        continue;
      }
      const tick = schedule.getNextTick(this.lastCheckStartedAt);
      if (now >= getWakeTime(tick)) void this.competeForDueTicks(now >= tick ? now : undefined);
      sleepMs = Math.min(getWakeTime(schedule.getNextTick(this.lastCheckStartedAt)) - job.now, MAX_SLEEP_MS);
    } while (await job.sleep(sleepMs, !isCalledByScheduler));
  }

  acceptCall(): () => Promise<void> {
    const { now } = this.job;
    const plan = this.refreshPlan(now);
    // The scheduler has called for the latest tick, so that tick counts even if this replica has only just noticed the
    // schedule.
    if (plan) this.plan = { ...plan, activeSince: Math.min(plan.activeSince, plan.schedule.getLatestTick(now) - 1) };
    return () => this.competeForDueTicks(now);
  }

  recheckSchedule(): Promise<void> {
    this.refreshPlan(this.job.now);
    return this.competeForDueTicks();
  }

  createRecord(writer: Writer): JobRecord {
    const { plan } = this;
    // If the backend has been down since this replica started, it may have lost ticks that others ran meanwhile.
    const cursor = plan === undefined ? 0 : this.job.hasFailed ? writer.now : plan.activeSince;
    return { ...createRecord(this.scheduleName, cursor, writer), scheduleSince: plan?.activeSince };
  }

  repairRecord(lastSeen: JobRecord, writer: Writer): Transition {
    return repairRecord(lastSeen, this.job.getLatestTickThatMayHaveRun(this.schedule), this.plan, writer);
  }

  getNextTick({ cursor }: JobRecord): number | undefined {
    const tick = this.schedule?.getNextTick(cursor);
    return Number.isFinite(tick) ? tick : undefined;
  }

  /** Asks for the current schedule, and notes since when this replica has had it. */
  private refreshPlan(now: number): CronPlan | undefined {
    const { catchUpMs, createdAt } = this.job;
    const schedule = this.timing.getSchedule();
    if (schedule === undefined) {
      this.wasStopped ||= this.plan !== undefined;
      this.plan = undefined;
    } else if (schedule.name !== this.plan?.schedule.name) {
      // The schedule may have been set a moment ago, with a tick since then for which the scheduler has yet to call.
      this.plan = {
        schedule,
        activeSince: Math.max(createdAt, now - SCHEDULER_DELAY_MS),
        catchUpMs,
        isRestarted: this.wasStopped,
      };
    }
    return this.plan;
  }

  /** @param firedAt When the timer fired, if it fired for a tick. */
  private async competeForDueTicks(firedAt?: number): Promise<void> {
    if (this.plan === undefined) return;
    let { plan } = this;
    this.lastCheckStartedAt = firedAt ?? this.job.now;
    await this.job.compete(
      (record, writer) => this.plan && startDueTicks(record, (plan = this.plan), writer),
      (tick) => createStartWindow(plan, tick, plan.schedule.getNextTick(tick)),
      firedAt === undefined ? undefined : plan.schedule.getLatestTick(firedAt),
    );
  }
}
