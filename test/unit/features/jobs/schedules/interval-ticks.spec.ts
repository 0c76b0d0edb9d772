import { describe, expect, it } from '@jest/globals';
import { IntervalTicks } from '../../../../../lib/features/jobs/schedules/interval-ticks.js';

/** Returns a function that returns the planned time of a call in one replica. */
function createReplica(intervalMs: number): (now: number) => number {
  const ticks = new IntervalTicks(intervalMs);
  return (now) => ticks.take(now);
}

describe('the ticks of an interval', () => {
  it('have times of their own, although timers are late or a little early', () => {
    const call = createReplica(100);
    const ticks = new Set<unknown>();
    for (let n = 0, now = 1_700_000_000_000; n < 20_000; n += 1, now += 99 + (n % 5)) ticks.add(call(now));
    expect(ticks.size).toBe(20_000);
  });

  it('have the same times in replicas that start within the interval', () => {
    const start = 1_700_000_040_000;
    const [one, other] = [createReplica(60_000), createReplica(60_000)];
    expect([one(start), other(start + 45_000)]).toEqual([start, start]);
    // A replica that was paused for 29 seconds takes the nearest tick.
    expect([one(start + 60_000), other(start + 105_000 + 29_000)]).toEqual([start + 60_000, start + 60_000]);
  });

  it.each([
    { apartMs: 1, count: 100 },
    { apartMs: 20_000, count: 100 },
    // From its first ring on, the second timer makes the ticks.
    { apartMs: 45_000, count: 101 },
  ])('are as many if a job is registered twice, and its timers ring $apartMs ms apart', ({ apartMs, count }) => {
    const call = createReplica(60_000);
    const ticks = new Set<unknown>();
    for (let n = 0, now = 1_700_000_000_000; n < 100; n += 1, now += 60_000) {
      for (const time of [now, now + apartMs]) ticks.add(call(time));
    }
    expect(ticks.size).toBe(count);
  });
});
