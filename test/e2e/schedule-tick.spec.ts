import 'reflect-metadata';
import { describe, expect, it } from '@jest/globals';
import { Interval, Timeout } from '@nestjs/schedule';
import { ScheduleAdapter } from '../../lib/scheduling/schedule.adapter.js';

const withoutCron = (): ScheduleAdapter => new ScheduleAdapter(undefined as never);

describe('the ticks of an interval', () => {
  const scheduled = (timeout: number): object => {
    const method = (): void => undefined;
    Interval(timeout)({}, 'method', { value: method });
    return method;
  };

  it('have names of their own, although timers are late or a little early', () => {
    const ticks = withoutCron();
    const method = scheduled(100);
    const names = new Set<string>();
    for (let n = 0, now = 1_700_000_000_000; n < 20_000; n += 1, now += 99 + (n % 5)) {
      names.add(ticks.resolveTick(method, undefined, now)!.name);
    }
    expect(names.size).toBe(20_000);
  });

  it('have the same names in replicas that start within the interval, and are kept until the last one may ask', () => {
    const method = scheduled(60_000);
    const start = 1_700_000_040_000;
    const [one, other] = [withoutCron(), withoutCron()];
    const first = one.resolveTick(method, undefined, start);
    expect(other.resolveTick(method, undefined, start + 45_000)!.name).toBe(first!.name);
    // A replica that was paused asks late, and takes the nearest number.
    const next = one.resolveTick(method, undefined, start + 60_000);
    const lateMs = 29_000;
    expect(other.resolveTick(method, undefined, start + 105_000 + lateMs)!.name).toBe(next!.name);
    expect(next!.retentionMs).toBeGreaterThan(45_000 + lateMs + 30_000);
  });

  it.each([
    { apartMs: 1, count: 100 },
    { apartMs: 20_000, count: 100 },
    // From its first ring on, the second timer makes the ticks.
    { apartMs: 45_000, count: 101 },
  ])('are as many if a job is registered twice, and its timers ring $apartMs ms apart', ({ apartMs, count }) => {
    const ticks = withoutCron();
    const method = scheduled(60_000);
    const names = new Set<string>();
    for (let n = 0, now = 1_700_000_000_000; n < 100; n += 1, now += 60_000) {
      for (const time of [now, now + apartMs]) names.add(ticks.resolveTick(method, undefined, time)!.name);
    }
    expect(names.size).toBe(count);
  });

  it('are those of the topmost schedule decorator, which is the only one that Nest registers', () => {
    const method = scheduled(60_000);
    const tick = (): string => withoutCron().resolveTick(method, undefined, 1_700_000_000_000)!.name;
    Timeout(1)({}, 'method', { value: method });
    expect(tick()).toBe('start');
    Interval(60_000)({}, 'method', { value: method });
    expect(tick()).toMatch(/Z$/);
  });
});
