import type { SessionClock } from './session-dependencies.js';

// These ratios are fractions of the session timeout. The lease and the maximum age of the last confirmed heartbeat (see
// `SessionLease`) add up to 15/16. The remaining 1/16 is a margin for clock drift.
const LEASE_RATIO = 1 / 2;
const FOLLOWER_REPORT_INTERVAL_RATIO = 1 / 4;
const MAX_CONFIRMATION_AGE_RATIO = 7 / 16;

/** The number of heartbeats that are sent during one session timeout. */
export const HEARTBEATS_PER_TIMEOUT = 16;

/**
 * Returns for how long the session of a dead process can last, given its lease. A follower may report the last activity
 * late, and the leader rounds the expiry up to its next tick, which is at most half a timeout.
 */
export function getMaxExpiryMs(leaseMs: number): number {
  return (leaseMs / LEASE_RATIO) * (1 + FOLLOWER_REPORT_INTERVAL_RATIO + 1 / 2);
}

/**
 * Decides whether the locks of a session may be granted and renewed.
 *
 * The ZooKeeper leader expires a session after one session timeout without activity. A request to a follower does not
 * count as activity until the follower reports its live clients to the leader. The follower reports them twice per
 * `tickTime`, a server setting that is at most half a session timeout. The follower's messages reach the leader in
 * order. A heartbeat is called confirmed once it is known to have been reported to the leader. Heartbeat A is therefore
 * confirmed when heartbeat B gets a response, if B was sent at least a quarter of a timeout after the response to A.
 *
 * A lease lasts half a timeout, and is granted only while the last confirmed heartbeat is less than 7/16 of a timeout
 * old. Ages are measured with `uptime`, which advances during a suspend and cannot be set. The monotonic clock and the
 * wall clock both miss a suspend if the wall clock is set back right after the suspend.
 */
export class SessionLease {
  /** The monotonic time of the last response to a heartbeat. Initially, the time at which this object was created. */
  private lastResponseAt: number;
  /** The heartbeats that got a response but are not confirmed yet, oldest first. Times are measured with `uptime`. */
  private readonly unconfirmedHeartbeats: { readonly sentAt: number; readonly respondedAt: number }[] = [];

  /**
   * @param confirmedAt A reading of `clock.uptime()` that was taken before the leader created or last refreshed the
   * session.
   */
  constructor(
    private readonly clock: Pick<SessionClock, 'now' | 'uptime'>,
    readonly timeoutMs: number,
    private confirmedAt: number,
  ) {
    this.lastResponseAt = clock.now();
  }

  get leaseMs(): number {
    return this.timeoutMs * LEASE_RATIO;
  }

  /** Whether the session is guaranteed to stay alive for at least another `leaseMs`. */
  get canGrant(): boolean {
    return this.clock.uptime() - this.confirmedAt < this.timeoutMs * MAX_CONFIRMATION_AGE_RATIO;
  }

  /** Whether no heartbeat got a response for a whole timeout. If so, the server has probably expired the session. */
  get hasExpired(): boolean {
    return this.clock.now() - this.lastResponseAt >= this.timeoutMs;
  }

  /**
   * Records the response to a heartbeat, and confirms the earlier heartbeats that are old enough.
   *
   * @param sentAt When the heartbeat was sent, measured with `uptime`.
   */
  recordHeartbeat(sentAt: number): void {
    this.lastResponseAt = this.clock.now();
    const respondedAt = this.clock.uptime();
    const reportedUntil = sentAt - this.timeoutMs * FOLLOWER_REPORT_INTERVAL_RATIO;
    while (this.unconfirmedHeartbeats.length > 0 && this.unconfirmedHeartbeats[0]!.respondedAt <= reportedUntil) {
      this.confirmedAt = this.unconfirmedHeartbeats.shift()!.sentAt;
    }
    this.unconfirmedHeartbeats.push({ sentAt, respondedAt });
  }
}
