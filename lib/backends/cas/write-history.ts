import type { ClaimRequest } from '../../core/contract/lock-backend.interface.js';
import { getRemainingLeaseMs } from '../../core/queue/lease.js';
import type { Clock, Instant, Random } from '../../utils/clock.js';
import type { FirstClaim } from './queue-codec.js';
import type { Heartbeat, WritingClaim } from './queue-writer.js';

/**
 * A waiting claim writes each heartbeat after a random fraction of its `leaseMs`, between `min` and `max`. With a fixed
 * interval, claims that joined together would always write at the same time.
 */
const HEARTBEAT_LEASE_FRACTION = { min: 0.35, max: 0.6 };
/** How long a write may still take effect after its request has failed, in milliseconds. See `CasStore`. */
const MAX_WRITE_DELAY_MS = 250;
/**
 * A claim is granted without another write if its last heartbeat is younger than this fraction of its lease. A holder
 * renews its lease at the same age, so the claim is no closer to its expiry than any other holder.
 */
const RECENT_HEARTBEAT_FRACTION = 1 / 3;

/** What this process knows about the writes of one claim: which of them count, and which may still arrive. */
export class WriteHistory implements WritingClaim {
  /** The number of writes that got no response. Each may have taken effect, or may still do so. */
  private unconfirmedWrites = 0;
  /** When a write last failed with an unknown outcome. */
  private lastWriteFailedAt = Infinity;
  /** When a write last failed with an unknown outcome while the claim was not known to be in the queue. */
  private lastJoinFailedAt = -Infinity;
  /** When an operation last decided to remove the claim. A queue from before the removal may still show it. */
  private lastRemovalAt = -Infinity;
  private lastHeartbeat: Heartbeat | undefined;
  private nextHeartbeatAt = -Infinity;

  constructor(
    readonly request: ClaimRequest,
    private readonly clock: Clock,
    private readonly random: Random,
  ) {}

  /** The latest confirmed heartbeat. A join counts as one. */
  get heartbeat(): Heartbeat | undefined {
    return this.lastHeartbeat;
  }

  /** When the next heartbeat is due while the claim is waiting. */
  get heartbeatDueAt(): number {
    return this.nextHeartbeatAt;
  }

  get hasUnconfirmedWrites(): boolean {
    return this.unconfirmedWrites > 0;
  }

  onWriteSent(): void {
    this.unconfirmedWrites += 1;
  }

  onWriteSettled(): void {
    this.unconfirmedWrites -= 1;
  }

  onWriteFailed(): void {
    this.lastWriteFailedAt = this.clock.now();
    if (this.lastHeartbeat === undefined || this.hasExpired()) this.lastJoinFailedAt = this.lastWriteFailedAt;
  }

  /**
   * Records a confirmed heartbeat, and sets the time of the next one. Ignores a heartbeat that is older than the
   * recorded one, because responses can arrive out of order.
   */
  onHeartbeatWritten(heartbeat: Heartbeat): void {
    if (this.lastHeartbeat !== undefined && heartbeat.sentAt < this.lastHeartbeat.sentAt) return;
    const { min, max } = HEARTBEAT_LEASE_FRACTION;
    this.lastHeartbeat = heartbeat;
    this.nextHeartbeatAt = heartbeat.sentAt + this.request.leaseMs * (min + (max - min) * this.random.fraction());
  }

  onRemovalDecided(): void {
    this.lastRemovalAt = this.clock.now();
  }

  postponeHeartbeat(delayMs: number): void {
    this.nextHeartbeatAt = this.clock.now() + delayMs;
  }

  /**
   * Returns whether the lease has expired by this process's clock. Other processes never consider the lease expired
   * before this process does.
   */
  hasExpired(): boolean {
    const { lastHeartbeat: heartbeat } = this;
    return heartbeat !== undefined && this.clock.now() - heartbeat.sentAt >= heartbeat.leaseMs;
  }

  /** Returns whether an unconfirmed write may still take effect. */
  mayStillArrive(): boolean {
    return this.hasUnconfirmedWrites && this.lastWriteFailedAt + MAX_WRITE_DELAY_MS - this.clock.now() > 0;
  }

  /** Returns for how long a failed join may still arrive, if a later join has put the claim into the queue. */
  getLateJoinMs(): number {
    return this.lastHeartbeat === undefined ? 0 : this.lastJoinFailedAt + MAX_WRITE_DELAY_MS - this.clock.now();
  }

  /**
   * Returns whether an entry that holds the key can be granted at this time without another heartbeat. See
   * docs/adr/0011-server-side-edits.md for the proof.
   */
  canRelyOn({ sequence, needsRenumbering }: FirstClaim, time: Instant): boolean {
    const { lastHeartbeat: heartbeat } = this;
    // The entry may be from an old message, and the claim may have been dropped and have joined again since then.
    if (heartbeat?.sequence !== sequence || needsRenumbering) return false;
    if (heartbeat.sentAt >= time.monotonic) return true;
    // The leave of a final attempt may have taken effect, or may still do so, unless a heartbeat has followed it.
    if (heartbeat.sentAt <= this.lastRemovalAt) return false;
    // If the two clocks disagree, the machine may have been suspended for any time.
    const sentAt = { monotonic: heartbeat.sentAt, wall: heartbeat.sentAtWall };
    if (getRemainingLeaseMs(this.clock, sentAt, heartbeat.leaseMs) === undefined) return false;
    return getAgeMs(heartbeat, time) < heartbeat.leaseMs * RECENT_HEARTBEAT_FRACTION;
  }
}

/** Returns how long before `time` a heartbeat was sent. Only the wall clock counts the time of a suspend. */
export function getAgeMs({ sentAt, sentAtWall }: Heartbeat, time: Instant): number {
  return sentAt > time.monotonic ? 0 : Math.max(time.monotonic - sentAt, time.wall - sentAtWall);
}
