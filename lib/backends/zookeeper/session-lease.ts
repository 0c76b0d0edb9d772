import type { SessionClock } from './session-dependencies.js';

// Parts of the session timeout. The sixteenth that is left is for clocks that differ in speed.
const LEASE = 1 / 2;
const FOLLOWER_REPORTS_WITHIN = 1 / 4;
const OLDEST_CONFIRMED = 7 / 16;

/** How many heartbeats are sent in a session timeout. */
export const HEARTBEATS_PER_TIMEOUT = 16;

/**
 * Decides whether locks of a session may be granted and renewed.
 *
 * The leader ends a session that it has not heard of for the session timeout. A request through a follower does not
 * count for that. The leader hears of the session when the follower next reports its live clients: every half tick, and
 * a tick is at most half a timeout. A follower talks to the leader in order. So a heartbeat is confirmed by the answer
 * to a later one, if that was sent a quarter of a timeout after the first was answered.
 *
 * Each lease is half a timeout, and is given only while the last confirmed heartbeat is less than half a timeout old.
 * These ages are measured by `uptime`, which goes on while the machine sleeps, and which no user can set. The other two
 * clocks do not notice a sleep if the wall clock is set back right after it (seed 70045038).
 */
export class SessionLease {
  private answeredAt: number;
  /** Answered heartbeats that are not confirmed yet, oldest first. */
  private readonly unconfirmed: { readonly sentAt: number; readonly answeredAt: number }[] = [];

  /** `confirmedAt` is a time, by `uptime`, after which the leader has created the session or heard of it. */
  constructor(
    private readonly clock: Pick<SessionClock, 'now' | 'uptime'>,
    readonly timeoutMs: number,
    private confirmedAt: number,
  ) {
    this.answeredAt = clock.now();
  }

  get leaseMs(): number {
    return this.timeoutMs * LEASE;
  }

  /** Whether the session surely lives on for a lease. */
  get canGrant(): boolean {
    return this.clock.uptime() - this.confirmedAt < this.timeoutMs * OLDEST_CONFIRMED;
  }

  /** Whether no heartbeat was answered for a whole timeout, so that the server has probably ended the session. */
  get hasExpired(): boolean {
    return this.clock.now() - this.answeredAt >= this.timeoutMs;
  }

  /** Records the answer to a heartbeat that was sent at `sentAt`, by `uptime`. */
  answered(sentAt: number): void {
    this.answeredAt = this.clock.now();
    const answeredAt = this.clock.uptime();
    const reportedUntil = sentAt - this.timeoutMs * FOLLOWER_REPORTS_WITHIN;
    while (this.unconfirmed.length > 0 && this.unconfirmed[0]!.answeredAt <= reportedUntil) {
      this.confirmedAt = this.unconfirmed.shift()!.sentAt;
    }
    this.unconfirmed.push({ sentAt, answeredAt });
  }
}
