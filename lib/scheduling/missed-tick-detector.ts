import { getRetryDelayMs } from '../core/utils/backoff.js';
import { sleep } from '../core/utils/sleep.js';
import { getScheduleKey, readRunResult, readFirstClaim, writeRecord } from './job-history.js';
import { GRACE_PERIOD_MS, type Tick, type JobRunner } from './job-runner.js';
import { findLatestTick, formatTickName, type CronSchedule } from './cron-schedule.js';

const SECOND_MS = 1_000;
const DAY_MS = 86_400_000;
const WEEK_MS = 7 * DAY_MS;
/**
 * The history window of a tick lasts until the next `tickCount` ticks have become due, but at least `minMs` and at most
 * `maxMs`. The maximum exists because backends do not accept leases that are much longer than `maxMs`. As an exception,
 * the window is only `GRACE_PERIOD_MS` if the backend drops the keys of a process that exits.
 */
const HISTORY = { tickCount: 10, minMs: 300 * SECOND_MS, maxMs: 12 * DAY_MS };
/** The largest allowed value of the `catchUpMs` option. */
export const MAX_CATCH_UP_MS = WEEK_MS;
/** Used in place of a schedule name to record that the application changes the schedule of the job at run time. */
const CHANGED_SCHEDULE_NAME = 'changed';

/**
 * Detects the ticks of a cron job for which the scheduler does not call the method, and passes them to the `JobRunner`.
 * These are the ticks before this replica started, and the ticks that the scheduler skips while the event loop is
 * blocked or while the scheduler waits for an earlier call to complete.
 */
export class MissedTickDetector {
  /**
   * The upcoming ticks for which the scheduler is expected to call the method. Undefined while the job is stopped, so
   * that the ticks during that time do not count as missed.
   */
  private expectation: { readonly scheduleName: string; readonly ticks: readonly number[] } | undefined;
  /** The name of the schedule with which the job started. */
  private initialScheduleName: string | undefined;
  private hasScheduleChanged = false;
  /**
   * Whether a key stays locked for its whole lease. On ZooKeeper, a key stays locked only while the process that locked
   * it is alive.
   */
  private hasDurableKeys = true;

  constructor(
    private readonly runner: JobRunner,
    private readonly catchUpMs: number | undefined,
    private readonly warn: (message: string) => void,
  ) {}

  /**
   * Returns the time of the latest tick at or before `now`. Uses the expected ticks if possible, because
   * `findLatestTick` calculates many dates, and `cron` needs about a millisecond for each.
   */
  getLatestDueTime(schedule: CronSchedule, now: number): number {
    const [next = Infinity, afterNext = 0] = this.getExpectedTicks(schedule);
    return next <= now && now < afterNext ? next : findLatestTick(schedule, now);
  }

  /**
   * Returns the tick for which the scheduler is calling the method now. Also starts to catch up on the ticks that the
   * scheduler has skipped since its previous call.
   */
  handleScheduledCall(schedule: CronSchedule, dueAt: number): Tick {
    const { runner, initialScheduleName } = this;
    const [expectedAt = dueAt, ...laterTicks] = this.getExpectedTicks(schedule);
    const { clock, runDetached } = runner.runtime;
    if (expectedAt < dueAt) {
      runDetached(() => this.catchUpBetween(schedule, expectedAt, dueAt - 1)).catch(runner.job.log);
    }
    // The application has called `setTime`. After a restart, the job begins with its original schedule again. Record
    // the change, so that the restarted application does not count the ticks of the original schedule as missed.
    if (initialScheduleName !== undefined && initialScheduleName !== schedule.name && !this.hasScheduleChanged) {
      this.hasScheduleChanged = true;
      void runDetached(() => this.writeScheduleRecord(CHANGED_SCHEDULE_NAME));
    }
    const ticks = getTicksAfter(schedule, dueAt, expectedAt === dueAt ? laterTicks : []);
    this.expectTicks(schedule, ticks);
    const tick = this.createTick(schedule, dueAt, ticks);
    // The scheduler is calling the method for this tick now. So allow the full grace period from now, even if a blocked
    // event loop has delayed the call.
    return { ...tick, startDeadline: Math.max(tick.startDeadline, clock.wall() + GRACE_PERIOD_MS) };
  }

  /**
   * Records the schedule and catches up on the ticks before now. Then records the schedule again once a day, until the
   * application shuts down.
   */
  async start(schedule: CronSchedule): Promise<void> {
    const { runtime } = this.runner;
    const startedAt = runtime.clock.wall();
    this.initialScheduleName = schedule.name;
    if (this.expectation === undefined) this.expectTicks(schedule, getTicksAfter(schedule, startedAt));
    await this.writeScheduleRecord(schedule.name);
    const tryScan = (): Promise<boolean> =>
      this.scanMissedTicks(schedule, startedAt).then(
        () => true,
        () => false,
      );
    for (let failures = 1; !(await tryScan()); failures += 1) {
      if (!(await sleep(runtime, getRetryDelayMs(runtime, failures), runtime.closingSignal))) return;
    }
    while (await sleep(runtime, DAY_MS, runtime.closingSignal))
      await this.writeScheduleRecord(this.hasScheduleChanged ? CHANGED_SCHEDULE_NAME : schedule.name);
  }

  /**
   * Stores the upcoming ticks, and sets a timer for one second after the first of them.
   *
   * The timer of the scheduler is due earlier, and its call replaces the stored ticks. If the ticks are unchanged when
   * this method's timer fires, the scheduler has skipped the tick. Either the job was stopped, or the job is waiting
   * for an earlier call to complete. (That call may itself be waiting for the backend.) Only in the second case is the
   * tick caught up.
   */
  private expectTicks(schedule: CronSchedule, ticks: readonly number[]): void {
    const { job, runtime } = this.runner;
    const expectation = { scheduleName: schedule.name, ticks };
    const next = Math.min(...ticks);
    const checkNextTick = async (): Promise<void> => {
      const hasTimerFired = await sleep(runtime, next + SECOND_MS - runtime.clock.wall(), runtime.closingSignal);
      if (this.expectation !== expectation) return;
      this.expectation = undefined;
      if (!hasTimerFired || !job.waitsForCompletion || !job.isActive(schedule.name)) return;
      const now = runtime.clock.wall();
      this.expectTicks(schedule, getTicksAfter(schedule, now));
      await this.catchUpBetween(schedule, next, now);
    };
    this.expectation = expectation;
    runtime.runDetached(checkNextTick).catch(job.log);
  }

  private getExpectedTicks({ name }: CronSchedule): readonly number[] {
    return this.expectation?.scheduleName === name ? this.expectation.ticks : [];
  }

  private async writeScheduleRecord(scheduleName: string): Promise<void> {
    const { job, runtime } = this.runner;
    const now = Math.ceil(runtime.clock.wall());
    await writeRecord(
      runtime,
      getScheduleKey(job.name, scheduleName, Math.floor(now / WEEK_MS)),
      `${now}`,
      3 * WEEK_MS,
    );
  }

  /**
   * Returns the earliest time at which, according to the records in the backend, the job had this schedule. Returns
   * Infinity if there is no record, or if the backend drops the keys of a process that exits. Only ticks after the
   * returned time can count as missed, so a new job, a new expression or a backend that has lost its data never causes
   * a tick to run again.
   */
  private async readScheduleKnownSince(scheduleName: string): Promise<number> {
    const { job, runtime } = this.runner;
    const week = Math.floor(runtime.clock.wall() / WEEK_MS);
    const records = await Promise.all(
      [0, 1, 2].map((weeksAgo) => readFirstClaim(runtime, getScheduleKey(job.name, scheduleName, week - weeksAgo))),
    );
    if (records[0] !== undefined) this.hasDurableKeys = records[0].leaseLeftMs > DAY_MS;
    if (!this.hasDurableKeys || records.some((record) => record?.leaseLeftMs === Infinity)) return Infinity;
    return Math.min(...records.map((record) => Number(record?.owner?.operation ?? Infinity)));
  }

  /**
   * Reads the history of the ticks before `startedAt`, newest first. Passes a tick to the runner if the tick has no
   * result, or if its run has crashed and its start deadline has not passed.
   */
  private async scanMissedTicks(schedule: CronSchedule, startedAt: number): Promise<void> {
    const { runner } = this;
    const { job, runtime } = runner;
    const knownSince = await this.readScheduleKnownSince(schedule.name);
    if (knownSince === Infinity || (await this.readScheduleKnownSince(CHANGED_SCHEDULE_NAME)) < Infinity) {
      const reason =
        knownSince === Infinity
          ? `${runtime.backend.name} forgets the keys of a process that has ended`
          : 'the application calls setTime';
      if (this.catchUpMs !== undefined)
        this.warn(`${job.operation}: catchUpMs cannot catch up after a restart, because ${reason}.`);
      return;
    }
    let laterTickHasNoHistory = false;
    let isLatestTick = true;
    for (const tick of this.iterateTicksBackward(schedule, knownSince + 1, startedAt)) {
      let attemptNumber = 1;
      let result = await readRunResult(runtime, runner.getKey(tick));
      while (
        result?.outcome === 'crashed' &&
        (await readFirstClaim(runtime, runner.getKey(tick, attemptNumber + 1))) !== undefined
      ) {
        result = await readRunResult(runtime, runner.getKey(tick, (attemptNumber += 1)));
      }
      const now = runtime.clock.wall();
      let needsCatchUp = result === undefined;
      // The keys of this tick may have expired. The tick counts as missed only if the tick that was due after it has no
      // history either.
      if (now > tick.dueAt + tick.historyWindowMs) needsCatchUp &&= laterTickHasNoHistory;
      // Do not retry a crash after the start deadline, because an operator may have done the work by hand since then.
      else if (result?.outcome === 'crashed') needsCatchUp = now < tick.startDeadline;
      const hasNoHistory = result === undefined && (await readFirstClaim(runtime, runner.getKey(tick))) === undefined;
      // Only the latest tick is caught up. Before an earlier tick without a history is reported as missed, wait for its
      // start deadline, because a replica that was only busy may still run it.
      const waitMs = isLatestTick || !hasNoHistory ? 0 : tick.startDeadline + SECOND_MS - now;
      isLatestTick = false;
      laterTickHasNoHistory = hasNoHistory;
      if (needsCatchUp)
        void sleep(runtime, waitMs, runtime.closingSignal).then(() => runner.catchUp(tick, attemptNumber));
    }
  }

  /**
   * Passes the ticks of a period to the runner, one per turn of the event loop. There may be hundreds of them, and the
   * tick of the current call must go first.
   */
  private async catchUpBetween(schedule: CronSchedule, from: number, to: number): Promise<void> {
    for (const tick of this.iterateTicksBackward(schedule, from, to)) {
      await sleep(this.runner.runtime, 0);
      this.runner.catchUp(tick);
    }
  }

  /**
   * Yields the ticks from `to` back to `from`. Stops after the first tick whose history window has passed. That tick
   * represents all earlier ticks.
   */
  private *iterateTicksBackward(schedule: CronSchedule, from: number, to: number): Iterable<Tick> {
    let laterTicks = getTicksAfter(schedule, to);
    for (let dueAt = findLatestTick(schedule, to); dueAt >= from; dueAt = findLatestTick(schedule, dueAt - 1)) {
      const tick = this.createTick(schedule, dueAt, laterTicks);
      const isWithinHistory = this.runner.runtime.clock.wall() <= dueAt + tick.historyWindowMs;
      yield tick;
      if (!isWithinHistory) return;
      laterTicks = [dueAt, ...laterTicks].slice(0, HISTORY.tickCount);
    }
  }

  /** Creates the tick for `dueAt`. The ticks that follow it determine its start deadline and its history window. */
  private createTick({ name }: CronSchedule, dueAt: number, laterTicks: readonly number[]): Tick {
    const historyMs = Math.min(Math.max(Math.max(...laterTicks) - dueAt, HISTORY.minMs), HISTORY.maxMs);
    const historyWindowMs = this.hasDurableKeys ? historyMs : GRACE_PERIOD_MS;
    // Only the latest tick is caught up, so `catchUpMs` never extends the deadline beyond the next tick.
    const startDeadline = Math.max(dueAt + GRACE_PERIOD_MS, Math.min(dueAt + (this.catchUpMs ?? 0), ...laterTicks));
    const isHistoryIntact = async (): Promise<boolean> => (await this.readScheduleKnownSince(name)) < dueAt;
    return {
      name: formatTickName(dueAt),
      dueAt,
      startDeadline,
      historyWindowMs,
      retentionMs: historyWindowMs + GRACE_PERIOD_MS,
      isHistoryIntact,
    };
  }
}

/**
 * Returns the ticks after `time`, as many as are needed to calculate the history window of a tick at that time.
 *
 * @param knownTicks The first few ticks after `time`, if the caller has already calculated them.
 */
function getTicksAfter(schedule: CronSchedule, time: number, knownTicks: readonly number[] = []): readonly number[] {
  const ticks = [...knownTicks];
  for (let last = ticks.at(-1) ?? time; ticks.length < HISTORY.tickCount && last - time < HISTORY.maxMs;) {
    ticks.push((last = schedule.getNextTick(last)));
  }
  return ticks;
}
