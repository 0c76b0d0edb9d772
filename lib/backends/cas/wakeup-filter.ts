import type { TimerHandle, Clock } from '../../core/clock.js';

/** How long a change may stay unread, in milliseconds for each claim that has to leave first. */
const READ_AFTER_MS = 100;

/**
 * Returns how many of the claims ahead have to leave, at least, before a claim with this limit holds the key. See
 * `sharing-rule.ts`.
 */
export function departuresBefore(maxHolders: number, ahead: readonly { readonly maxHolders: number }[]): number {
  const shared = ahead.filter((each) => each.maxHolders === Infinity).length;
  const limited = ahead.length - shared;
  return Math.max(1, maxHolders === Infinity ? limited : shared + Math.max(0, limited + 1 - maxHolders));
}

/**
 * Notifies a waiting claim of those changes of its queue that may have granted it the key.
 *
 * If each change notified each of _n_ waiters, every hand-off and every heartbeat would cost _n_ reads. As a rule, a
 * change removes one claim at most. So a claim that has to wait for the departure of _k_ others reads the queue after
 * _k_ changes, and all waiters together read it about log(_n_) times for each change. Now and then, one write removes
 * several claims. So a change is also read after some time.
 */
export class TurnWatch {
  /** How many changes the store has reported. */
  private changes = 0;
  /** The same, when the latest attempt began. */
  private readAt = 0;
  /** The number of changes after which the claim may hold the key. Infinity: an attempt is under way. */
  private turnAt = Infinity;
  private alarm: TimerHandle | undefined;

  constructor(
    private readonly clock: Clock,
    private readonly notify: () => void,
  ) {}

  /** Whether the claim waits, and no attempt is under way. */
  get isWaiting(): boolean {
    return this.turnAt < Infinity;
  }

  /** An attempt begins to ask for the queue. */
  reading(): void {
    this.readAt = this.changes;
    this.end();
  }

  /** The attempt was answered: so many claims have to leave before the key is granted. */
  answered(departures: number): void {
    this.turnAt = this.readAt + departures;
    if (this.changes > this.readAt) this.check();
  }

  changed(): void {
    this.changes += 1;
    if (this.turnAt < Infinity) this.check();
  }

  /** Notifies no more until the next answer. */
  end(): void {
    this.turnAt = Infinity;
    this.alarm?.cancel();
    this.alarm = undefined;
  }

  private check(): void {
    const departures = this.turnAt - this.changes;
    if (departures <= 0) {
      this.notify();
      return;
    }
    this.alarm ??= this.clock.setTimeout(() => {
      this.alarm = undefined;
      this.notify();
    }, departures * READ_AFTER_MS);
    // The waiting caller has a timer that keeps the process alive.
    this.alarm.unref();
  }
}
