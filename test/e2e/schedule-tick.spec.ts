import 'reflect-metadata';
import { describe, expect, it } from '@jest/globals';
import { ModulesContainer } from '@nestjs/core';
import { Interval, Timeout } from '@nestjs/schedule';
import { ScheduleAdapter } from '../../lib/scheduling/schedule.adapter.js';

/** Returns a function that returns the planned time of a call in one replica. */
function createReplica(method: object): (now: number) => number | undefined {
  const adapter = new ScheduleAdapter(method, new ModulesContainer());
  return (now) => adapter.resolveCall(now)?.plannedAt;
}

describe('the ticks of an interval', () => {
  const scheduled = (timeout: number): object => {
    const method = (): void => undefined;
    Interval(timeout)({}, 'method', { value: method });
    return method;
  };

  it('have times of their own, although timers are late or a little early', () => {
    const call = createReplica(scheduled(100));
    const ticks = new Set<unknown>();
    for (let n = 0, now = 1_700_000_000_000; n < 20_000; n += 1, now += 99 + (n % 5)) ticks.add(call(now));
    expect(ticks.size).toBe(20_000);
  });

  it('have the same times in replicas that start within the interval', () => {
    const method = scheduled(60_000);
    const start = 1_700_000_040_000;
    const [one, other] = [createReplica(method), createReplica(method)];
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
    const call = createReplica(scheduled(60_000));
    const ticks = new Set<unknown>();
    for (let n = 0, now = 1_700_000_000_000; n < 100; n += 1, now += 60_000) {
      for (const time of [now, now + apartMs]) ticks.add(call(time));
    }
    expect(ticks.size).toBe(count);
  });

  it('are those of the topmost schedule decorator, which is the only one that Nest registers', () => {
    const method = scheduled(60_000);
    const getKind = () => new ScheduleAdapter(method, new ModulesContainer()).getTiming()?.kind;
    Timeout(1)({}, 'method', { value: method });
    expect(getKind()).toBe('once');
    Interval(60_000)({}, 'method', { value: method });
    expect(getKind()).toBe('interval');
  });
});
