import { describe, expect, it } from '@jest/globals';
import { HEARTBEATS_PER_TIMEOUT, SessionLease } from '../../../../lib/backends/zookeeper/session-lease.js';
import { createRandomGenerator } from '../../../../lib/testing/conformance/create-random-generator.js';
import { VirtualClock } from '../../../support/time/virtual-clock.js';

const TIMEOUT = 16_000;
const HEARTBEAT = TIMEOUT / HEARTBEATS_PER_TIMEOUT;

/** The times of a call, in milliseconds of true time. */
interface Call {
  readonly sentAt: number;
  readonly receivedAt: number;
  readonly answeredAt: number;
}

/**
 * A client, a follower that answers it, and a leader. Every half tick, the follower reports the live clients to the
 * leader. The follower may fail after any answer. So each lease is compared with the reports that the leader has by
 * then.
 */
class World {
  leases = 0;
  refused = 0;
  /** The longest time by which a lease outlasted the session, in milliseconds. Negative: each lease ended before. */
  overlapMs = -Infinity;
  private readonly clock = new VirtualClock();
  private readonly lease = new SessionLease({ now: () => this.clock.now(), uptime: () => this.time }, TIMEOUT, 0);
  private readonly firstReportAt: number;
  private readonly open: Call[] = [];
  private readonly received: number[] = [];
  private time = 0;

  constructor(
    private readonly random: () => number,
    private readonly halfTick: number,
  ) {
    this.firstReportAt = -random() * halfTick;
  }

  run(calls: number): void {
    for (let each = 0; each < calls; each += 1) {
      this.send();
      const stalls = this.random() < 0.03;
      const gapMs = stalls ? this.random() * TIMEOUT : HEARTBEAT * (0.2 + this.random());
      if (stalls && this.random() < 0.5) this.sleep(gapMs);
      else this.pass(gapMs);
    }
  }

  private send(): void {
    const latest = this.open.at(-1);
    const slow = this.random() < 0.05 ? TIMEOUT / 3 : HEARTBEAT / 2;
    const receivedAt = Math.max(this.time + this.random() ** 4 * slow, this.received.at(-1) ?? 0);
    const answeredAt = Math.max(receivedAt + this.random() ** 4 * slow, latest?.answeredAt ?? 0);
    this.received.push(receivedAt);
    this.open.push({ sentAt: this.time, receivedAt, answeredAt });
  }

  private pass(ms: number): void {
    const end = this.time + ms;
    for (let call = this.open[0]; call !== undefined && call.answeredAt <= end; call = this.open[0]) {
      this.open.shift();
      this.stall(Math.max(0, call.answeredAt - this.time));
      this.lease.recordHeartbeat(call.sentAt);
      this.checkLease(call);
    }
    this.stall(end - this.time);
  }

  /** Answers wait until the machine wakes up. */
  private sleep(ms: number): void {
    this.clock.suspend(ms);
    this.time += ms;
  }

  private stall(ms: number): void {
    this.clock.stall(ms);
    this.time += ms;
  }

  private checkLease({ sentAt, receivedAt }: Call): void {
    if (this.lease.canGrant) {
      this.leases += 1;
      this.overlapMs = Math.max(this.overlapMs, sentAt + this.lease.leaseMs - this.sessionEnd(receivedAt));
    } else {
      this.refused += 1;
    }
  }

  /** Returns when the leader ends the session if it gets no report of the follower after `lastReceivedAt`. */
  private sessionEnd(lastReceivedAt: number): number {
    let touchedAt = 0;
    for (let reportAt = this.firstReportAt; reportAt <= lastReceivedAt; reportAt += this.halfTick) {
      if (this.received.some((at) => at > reportAt - this.halfTick && at <= reportAt)) touchedAt = reportAt;
    }
    return touchedAt + TIMEOUT;
  }
}

describe('a lease on ZooKeeper', () => {
  it.each([2, 3, 5, 10])('ends before the session, whenever the follower fails, with %i ticks per timeout', (ticks) => {
    let leases = 0;
    let refused = 0;
    for (let seed = 1; seed <= 300; seed += 1) {
      const world = new World(createRandomGenerator(seed), TIMEOUT / ticks / 2);
      world.run(60);
      expect({ seed, early: world.overlapMs <= 0 }).toEqual({ seed, early: true });
      leases += world.leases;
      refused += world.refused;
    }
    // Some leases must be granted and some refused, otherwise the runs would check nothing.
    expect(leases).toBeGreaterThan(refused);
    expect(refused).toBeGreaterThan(100);
  });
});
