import { pause, retryDelayMs } from '../core/runtime.js';
import { keyOfSchedule, readEnding, readNote, writeNote } from './kept-keys.js';
import { LATE_MS, type Tick, type TickRunner } from './tick-runner.js';
import { latestTick, nameOfTick, type Timetable } from './timetable.js';

const SECOND = 1_000;
const DAY = 86_400_000;
const WEEK = 7 * DAY;
/** The keys of a tick are kept for so many further ticks, within these times. Much longer leases are not possible. */
const HISTORY = { ticks: 10, leastMs: 300 * SECOND, mostMs: 12 * DAY };
export const MAX_CATCH_UP_MS = WEEK;

/**
 * Finds the ticks of a cron job for which the schedule does not call the method: those before the start of this replica, and
 * those that it leaves out while the event loop is blocked.
 */
export class MissedTicks {
  /** The tick that the schedule calls next. undefined: the job is stopped, so the ticks until its next call are not wanted. */
  private expected: { readonly timetable: string; readonly dueAt: number } | undefined;
  /** Whether the backend keeps a key for its whole lease. ZooKeeper keeps it only as long as its process lives. */
  private keepsKeys = true;

  constructor(
    private readonly runner: TickRunner,
    private readonly catchUpMs: number | undefined,
    private readonly warn: (text: string) => void,
  ) {}

  /** Returns the tick for which the schedule calls the method now, and makes up for those that it has left out. */
  called(timetable: Timetable, dueAt: number): Tick {
    const { expected, runner } = this;
    if (expected?.timetable === timetable.name) {
      for (const tick of this.ticksBetween(timetable, expected.dueAt, dueAt - 1).toReversed()) runner.makeUp(tick);
    }
    this.expect(timetable, dueAt);
    const tick = this.tickAt(timetable, dueAt);
    // However busy this replica was.
    return { ...tick, worthUntil: Math.max(tick.worthUntil, runner.runtime.clock.wall() + LATE_MS) };
  }

  /** Makes up for the ticks before now. Then tells each day that the job exists, until the application shuts down. */
  async start(timetable: Timetable): Promise<void> {
    const { runtime } = this.runner;
    const startedAt = runtime.clock.wall();
    if (this.expected === undefined) this.expect(timetable, startedAt);
    await this.announce(timetable);
    for (let failures = 1; !(await this.lookBack(timetable, startedAt).catch(() => false)); failures += 1) {
      if (!(await pause(runtime, retryDelayMs(runtime, failures), runtime.closing))) return;
    }
    while (await pause(runtime, DAY, runtime.closing)) await this.announce(timetable);
  }

  /** The timer of the schedule is due before this one. So if this one rings first, the job was stopped. */
  private expect(timetable: Timetable, after: number): void {
    const { runtime } = this.runner;
    const expected = { timetable: timetable.name, dueAt: timetable.after(after) };
    this.expected = expected;
    void pause(runtime, expected.dueAt + SECOND - runtime.clock.wall(), runtime.closing).then(() => {
      if (this.expected === expected) this.expected = undefined;
    });
  }

  private async announce(timetable: Timetable): Promise<void> {
    const now = this.runner.runtime.clock.wall();
    await writeNote(this.runner.runtime, this.keyOfSchedule(timetable, now), `${Math.ceil(now)}`, 3 * WEEK);
  }

  private keyOfSchedule({ name }: Timetable, time: number): string {
    return keyOfSchedule(this.runner.job.name, name, Math.floor(time / WEEK));
  }

  /**
   * A tick without a key was missed only if the job existed by then. So a new job, a new expression and a backend that has
   * lost its data repeat nothing.
   */
  private async lookBack(timetable: Timetable, startedAt: number): Promise<true> {
    const { runner } = this;
    const { runtime } = runner;
    const keys = [0, 1, 2].map((weeks) => this.keyOfSchedule(timetable, startedAt - weeks * WEEK));
    const notes = (await Promise.all(keys.map((key) => readNote(runtime, key)))).filter((note) => note !== undefined);
    const leftMs = notes[0]?.leaseLeftMs ?? WEEK;
    this.keepsKeys = leftMs > DAY;
    if (!this.keepsKeys || leftMs === Infinity) {
      const problem = `catchUpMs cannot catch up after a restart, because ${runtime.backend.name} forgets the keys of a process that has ended`;
      if (this.catchUpMs !== undefined) this.warn(`${runner.job.site}: ${problem}. Use Redis, a database or etcd.`);
      return true;
    }
    const since = Math.min(startedAt, ...notes.map(({ owner }) => Number(owner?.site ?? startedAt)));
    const open: Tick[] = [];
    let isGap = false;
    for (const tick of this.ticksBetween(timetable, since + 1, startedAt)) {
      const ending = await readEnding(runtime, runner.keyOf(tick));
      if (runtime.clock.wall() > tick.dueAt + tick.knownMs) {
        // It is too old to have keys. It counts only if the ticks after it were missed.
        if (isGap && ending === undefined) open.push(tick);
        break;
      }
      isGap = ending === undefined && (await readNote(runtime, runner.keyOf(tick))) === undefined;
      if (ending === undefined || ending.outcome === 'died') open.push(tick);
    }
    for (const tick of open.toReversed()) runner.makeUp(tick);
    return true;
  }

  /** Returns the ticks from `to` back to `from`, as far as their keys are kept, and one more that stands for all before. */
  private ticksBetween(timetable: Timetable, from: number, to: number): readonly Tick[] {
    const now = this.runner.runtime.clock.wall();
    const ticks: Tick[] = [];
    for (let until = to; until >= from;) {
      const dueAt = latestTick(timetable, until);
      if (dueAt < from) break;
      const tick = this.tickAt(timetable, dueAt);
      ticks.push(tick);
      if (now > dueAt + tick.knownMs) break;
      until = dueAt - 1;
    }
    return ticks;
  }

  private tickAt(timetable: Timetable, dueAt: number): Tick {
    const next = timetable.after(dueAt);
    let last = next;
    for (let ticks = 1; ticks < HISTORY.ticks && last - dueAt < HISTORY.mostMs; ticks += 1)
      last = timetable.after(last);
    const knownMs = this.keepsKeys ? Math.min(Math.max(last - dueAt, HISTORY.leastMs), HISTORY.mostMs) : LATE_MS;
    // Only the latest tick is caught up.
    const worthUntil = Math.max(dueAt + LATE_MS, Math.min(dueAt + (this.catchUpMs ?? 0), next));
    return { name: nameOfTick(dueAt), dueAt, worthUntil, knownMs, keptMs: knownMs + LATE_MS };
  }
}
