import { HISTORY_WINDOW_MS, type ReportedRefusal } from './process-report.js';
import { type KeyRefusals, MAX_REFUSED_KEYS, type RefusalBatch } from './refusal-counter.js';

/** A streak ends when its key has not been refused for this long. */
const STREAK_TIMEOUT_MS = 60_000;

/** Keeps the latest streak of refusals of each key for five minutes, for at most `MAX_REFUSED_KEYS` keys. */
export class RefusalHistory {
  private streaks = new Map<string, KeyRefusals>();
  /** How many entries were dropped because of the limit, and when. */
  private drops: { readonly at: number; readonly count: number }[] = [];

  /** The number of streaks, including those that were dropped. A call whose key is not known counts as one streak. */
  get size(): number {
    return this.drops.reduce((sum, { count }) => sum + count, this.streaks.size);
  }

  has(key: string): boolean {
    return this.streaks.has(key);
  }

  /** Adds the refusals to the streaks of their keys. */
  add({ byKey, overflowCount }: RefusalBatch, now: number): void {
    for (const [key, refusals] of byKey) {
      const streak = this.streaks.get(key);
      if (streak === undefined || refusals.firstAt - streak.lastAt >= STREAK_TIMEOUT_MS)
        this.streaks.set(key, refusals);
      else this.streaks.set(key, extendStreak(streak, refusals));
    }
    const excess = Math.max(0, this.streaks.size - MAX_REFUSED_KEYS);
    if (excess > 0) this.streaks = new Map(this.rank(now).slice(0, MAX_REFUSED_KEYS));
    if (excess + overflowCount > 0) this.drops.push({ at: now, count: excess + overflowCount });
  }

  removeExpired(now: number): void {
    for (const [key, { lastAt }] of this.streaks) if (now - lastAt >= HISTORY_WINDOW_MS) this.streaks.delete(key);
    this.drops = this.drops.filter(({ at }) => now - at < HISTORY_WINDOW_MS);
  }

  /** Returns the most important streaks. */
  list(now: number, limit: number): ReportedRefusal[] {
    return this.rank(now)
      .slice(0, limit)
      .map(([key, { operation, count, firstAt, lastAt, timeoutCount, lastTimeoutAt }]) => ({
        key,
        operation,
        count,
        firstAgoMs: Math.round(now - firstAt),
        lastAgoMs: Math.round(now - lastAt),
        ...(timeoutCount > 0 && { timeouts: { count: timeoutCount, lastAgoMs: Math.round(now - lastTimeoutAt) } }),
      }));
  }

  /**
   * Sorts the streaks with a recent timeout first, and then by their length, because a holder that hangs causes a long
   * one. A streak that has ended counts as empty, so that it cannot displace a current one.
   */
  private rank(now: number): [string, KeyRefusals][] {
    const getLengthMs = ({ firstAt, lastAt }: KeyRefusals): number =>
      now - lastAt < STREAK_TIMEOUT_MS ? lastAt - firstAt : 0;
    const countTimeout = ({ lastTimeoutAt }: KeyRefusals): number => Number(now - lastTimeoutAt < STREAK_TIMEOUT_MS);
    return [...this.streaks].toSorted(
      ([, a], [, b]) => countTimeout(b) - countTimeout(a) || getLengthMs(b) - getLengthMs(a) || b.lastAt - a.lastAt,
    );
  }
}

function extendStreak(streak: KeyRefusals, next: KeyRefusals): KeyRefusals {
  return {
    ...next,
    firstAt: streak.firstAt,
    count: streak.count + next.count,
    timeoutCount: streak.timeoutCount + next.timeoutCount,
    lastTimeoutAt: Math.max(streak.lastTimeoutAt, next.lastTimeoutAt),
  };
}
