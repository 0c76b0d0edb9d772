import { HISTORY_WINDOW_MS, type KeyExample } from './operation-report.js';

/** A streak ends when it has had no call for this long. */
const STREAK_TIMEOUT_MS = 60_000;
/** When there are twice as many streaks, this many are kept. */
const KEPT_STREAKS = 1_000;

type Subject = Pick<KeyExample, 'operation' | 'outcome' | 'reason' | 'key' | 'isSkip'>;

/** The times are monotonic. */
interface Streak {
  readonly subject: Subject;
  readonly firstAt: number;
  lastAt: number;
  count: number;
}

/** Keeps some keys of the calls that have not run, so that a finding can name them. */
export class KeyExamples {
  private streaks = new Map<string, Streak>();

  add(subject: Subject, now: number): void {
    const id = getId(subject);
    const streak = this.streaks.get(id);
    if (streak !== undefined && now - streak.lastAt < STREAK_TIMEOUT_MS) {
      streak.lastAt = now;
      streak.count += 1;
      return;
    }
    this.streaks.set(id, { subject, firstAt: now, lastAt: now, count: 1 });
    if (this.streaks.size >= 2 * KEPT_STREAKS) this.prune(now);
  }

  /** Returns all examples of the last five minutes that are kept, the most important first. */
  list(now: number): KeyExample[] {
    return this.prune(now).map(({ count, firstAt, lastAt, subject }) => {
      const [firstAgoMs, lastAgoMs] = [Math.round(now - firstAt), Math.round(now - lastAt)];
      return { count, firstAgoMs, lastAgoMs, ...subject };
    });
  }

  /**
   * Keeps the most important streaks, and returns them in that order. A long streak that has not ended comes first,
   * because a holder that hangs causes one. The operations and outcomes take turns, so that each has an example.
   */
  private prune(now: number): Streak[] {
    const getLengthMs = ({ firstAt, lastAt }: Streak): number =>
      now - lastAt < STREAK_TIMEOUT_MS ? lastAt - firstAt : 0;
    const turns = new Map<string, number>();
    const kept = [...this.streaks]
      .filter(([, { lastAt }]) => now - lastAt < HISTORY_WINDOW_MS)
      .toSorted(([, a], [, b]) => getLengthMs(b) - getLengthMs(a) || b.lastAt - a.lastAt)
      .map(([id, streak]) => {
        const group = getId({ ...streak.subject, key: '' });
        const turn = turns.get(group) ?? Number(streak.subject.outcome === 'busy');
        turns.set(group, turn + 1);
        return { id, streak, turn };
      })
      .toSorted((a, b) => a.turn - b.turn)
      .slice(0, KEPT_STREAKS);
    this.streaks = new Map(kept.map(({ id, streak }) => [id, streak]));
    return [...this.streaks.values()];
  }
}

function getId({ key, operation, outcome, reason }: Subject): string {
  return `${outcome} ${reason} ${operation.length} ${operation}${key}`;
}
