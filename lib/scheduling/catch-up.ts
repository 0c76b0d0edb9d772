import { getRetryDelayMs } from '../core/utils/backoff.js';
import { sleep } from '../core/utils/sleep.js';
import { keyOfSchedule, readEnding, readNote, writeNote } from './job-history.js';
import { LATE_MS, type Tick, type TickRunner } from './job-runner.js';
import { latestTick, nameOfTick, type Timetable } from './cron-schedule.js';

const SECOND = 1_000;
const DAY = 86_400_000;
const WEEK = 7 * DAY;
/** The keys of a tick are kept for so many further ticks, within these times. Much longer leases are not possible. */
const HISTORY = { ticks: 10, leastMs: 300 * SECOND, mostMs: 12 * DAY };
export const MAX_CATCH_UP_MS = WEEK;
/** Stands for the schedule of a job whose times the application sets while it runs. */
const CHANGED = 'changed';

/**
 * Finds the ticks of a cron job for which the schedule does not call the method: those before the start of this replica, and
 * those that it leaves out while the event loop is blocked, or while it waits for the completion of an earlier call.
 */
export class MissedTicks {
  /** The ticks that the schedule calls next. undefined: the job is stopped, so the ticks until its next call are not wanted. */
  private expected: { readonly timetable: string; readonly ticks: readonly number[] } | undefined;
  /** The timetable with which the job has started, and whether the application has changed it. */
  private started: string | undefined;
  private isChanged = false;
  /** Whether the backend keeps a key for its whole lease. ZooKeeper keeps it only as long as its process lives. */
  private keepsKeys = true;

  constructor(
    private readonly runner: TickRunner,
    private readonly catchUpMs: number | undefined,
    private readonly warn: (text: string) => void,
  ) {}

  /** Returns when the job was due last. `cron` needs a millisecond for each date, so the expected ones spare a search. */
  latest(timetable: Timetable, now: number): number {
    const [next = Infinity, later = 0] = this.expectedOf(timetable);
    return next <= now && now < later ? next : latestTick(timetable, now);
  }

  /** Returns the tick for which the schedule calls the method now, and makes up for those that it has left out. */
  called(timetable: Timetable, dueAt: number): Tick {
    const { runner, started } = this;
    const [expected = dueAt, ...later] = this.expectedOf(timetable);
    const { clock, runDetached: detached } = runner.runtime;
    if (expected < dueAt) {
      detached(() => this.makeUpBetween(timetable, expected, dueAt - 1)).catch(runner.job.log);
    }
    // The application has called `setTime`. After a restart, it will begin with the other times again, whose ticks are not wanted.
    if (started !== undefined && started !== timetable.name && !this.isChanged) {
      this.isChanged = true;
      void detached(() => this.announce(CHANGED));
    }
    const ticks = ticksAfter(timetable, dueAt, expected === dueAt ? later : []);
    this.expect(timetable, ticks);
    const tick = this.tickAt(timetable, dueAt, ticks);
    // However busy this replica was.
    return { ...tick, worthUntil: Math.max(tick.worthUntil, clock.wall() + LATE_MS) };
  }

  /** Makes up for the ticks before now. Then tells each day that the job exists, until the application shuts down. */
  async start(timetable: Timetable): Promise<void> {
    const { runtime } = this.runner;
    const startedAt = runtime.clock.wall();
    this.started = timetable.name;
    if (this.expected === undefined) this.expect(timetable, ticksAfter(timetable, startedAt));
    await this.announce(timetable.name);
    const lookedBack = (): Promise<boolean> =>
      this.lookBack(timetable, startedAt).then(
        () => true,
        () => false,
      );
    for (let failures = 1; !(await lookedBack()); failures += 1) {
      if (!(await sleep(runtime, getRetryDelayMs(runtime, failures), runtime.closingSignal))) return;
    }
    while (await sleep(runtime, DAY, runtime.closingSignal))
      await this.announce(this.isChanged ? CHANGED : timetable.name);
  }

  /**
   * The timer of the schedule is due before this one. So if this one rings first, the schedule has left the tick out: the job
   * was stopped, or an earlier call has not ended, be it because the backend does not answer.
   */
  private expect(timetable: Timetable, ticks: readonly number[]): void {
    const { job, runtime } = this.runner;
    const expected = { timetable: timetable.name, ticks };
    const next = Math.min(...ticks);
    const check = async (): Promise<void> => {
      const hasRung = await sleep(runtime, next + SECOND - runtime.clock.wall(), runtime.closingSignal);
      if (this.expected !== expected) return;
      this.expected = undefined;
      if (!hasRung || !job.waitsForCompletion || !job.isActive(timetable.name)) return;
      const now = runtime.clock.wall();
      this.expect(timetable, ticksAfter(timetable, now));
      await this.makeUpBetween(timetable, next, now);
    };
    this.expected = expected;
    runtime.runDetached(check).catch(job.log);
  }

  private expectedOf({ name }: Timetable): readonly number[] {
    return this.expected?.timetable === name ? this.expected.ticks : [];
  }

  private async announce(schedule: string): Promise<void> {
    const { job, runtime } = this.runner;
    const now = Math.ceil(runtime.clock.wall());
    await writeNote(runtime, keyOfSchedule(job.name, schedule, Math.floor(now / WEEK)), `${now}`, 3 * WEEK);
  }

  /**
   * Returns since when the backend has known that the job has this schedule, and has kept the keys of ended processes. Infinity:
   * it has not. So a new job, a new expression and a backend that has lost its data repeat nothing.
   */
  private async knownSince(schedule: string): Promise<number> {
    const { job, runtime } = this.runner;
    const week = Math.floor(runtime.clock.wall() / WEEK);
    const notes = await Promise.all(
      [0, 1, 2].map((weeks) => readNote(runtime, keyOfSchedule(job.name, schedule, week - weeks))),
    );
    if (notes[0] !== undefined) this.keepsKeys = notes[0].leaseLeftMs > DAY;
    if (!this.keepsKeys || notes.some((note) => note?.leaseLeftMs === Infinity)) return Infinity;
    return Math.min(...notes.map((note) => Number(note?.owner?.operation ?? Infinity)));
  }

  private async lookBack(timetable: Timetable, startedAt: number): Promise<void> {
    const { runner } = this;
    const { job, runtime } = runner;
    const since = await this.knownSince(timetable.name);
    if (since === Infinity || (await this.knownSince(CHANGED)) < Infinity) {
      const reason =
        since === Infinity
          ? `${runtime.backend.name} forgets the keys of a process that has ended`
          : 'the application calls setTime';
      if (this.catchUpMs !== undefined)
        this.warn(`${job.operation}: catchUpMs cannot catch up after a restart, because ${reason}.`);
      return;
    }
    let isGap = false;
    let isLatest = true;
    for (const tick of this.ticksBetween(timetable, since + 1, startedAt)) {
      let number = 1;
      let ending = await readEnding(runtime, runner.keyOf(tick));
      while (ending?.outcome === 'crashed' && (await readNote(runtime, runner.keyOf(tick, number + 1))) !== undefined) {
        ending = await readEnding(runtime, runner.keyOf(tick, (number += 1)));
      }
      const now = runtime.clock.wall();
      let isOpen = ending === undefined;
      // A tick that is too old to have keys counts only if the one after it was missed.
      if (now > tick.dueAt + tick.knownMs) isOpen &&= isGap;
      // A person may have done the work of a run that was reported as dead long ago.
      else if (ending?.outcome === 'crashed') isOpen = now < tick.worthUntil;
      isGap = ending === undefined && (await readNote(runtime, runner.keyOf(tick))) === undefined;
      // Only the latest tick is caught up. Until an earlier one is too old, a replica that was only busy may still run it.
      const waitMs = isLatest || !isGap ? 0 : tick.worthUntil + SECOND - now;
      isLatest = false;
      if (isOpen) void sleep(runtime, waitMs, runtime.closingSignal).then(() => runner.makeUp(tick, number));
    }
  }

  /** One in each turn of the event loop, because there may be hundreds, and after the tick of the call. */
  private async makeUpBetween(timetable: Timetable, from: number, to: number): Promise<void> {
    for (const tick of this.ticksBetween(timetable, from, to)) {
      await sleep(this.runner.runtime, 0);
      this.runner.makeUp(tick);
    }
  }

  /** Yields the ticks from `to` back to `from`, as far as their keys are kept, and one more that stands for all before. */
  private *ticksBetween(timetable: Timetable, from: number, to: number): Iterable<Tick> {
    let later = ticksAfter(timetable, to);
    for (let dueAt = latestTick(timetable, to); dueAt >= from; dueAt = latestTick(timetable, dueAt - 1)) {
      const tick = this.tickAt(timetable, dueAt, later);
      const isKnown = this.runner.runtime.clock.wall() <= dueAt + tick.knownMs;
      yield tick;
      if (!isKnown) return;
      later = [dueAt, ...later].slice(0, HISTORY.ticks);
    }
  }

  private tickAt({ name }: Timetable, dueAt: number, later: readonly number[]): Tick {
    const historyMs = Math.min(Math.max(Math.max(...later) - dueAt, HISTORY.leastMs), HISTORY.mostMs);
    const knownMs = this.keepsKeys ? historyMs : LATE_MS;
    // Only the latest tick is caught up.
    const worthUntil = Math.max(dueAt + LATE_MS, Math.min(dueAt + (this.catchUpMs ?? 0), ...later));
    const isRemembered = async (): Promise<boolean> => (await this.knownSince(name)) < dueAt;
    return { name: nameOfTick(dueAt), dueAt, worthUntil, knownMs, keptMs: knownMs + LATE_MS, isRemembered };
  }
}

/** Returns the ticks after a time, for as long as the keys of a tick at that time are kept. `first`: those that are known. */
function ticksAfter(timetable: Timetable, time: number, first: readonly number[] = []): readonly number[] {
  const ticks = [...first];
  for (let last = ticks.at(-1) ?? time; ticks.length < HISTORY.ticks && last - time < HISTORY.mostMs;) {
    ticks.push((last = timetable.after(last)));
  }
  return ticks;
}
