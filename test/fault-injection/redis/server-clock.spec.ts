import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect } from '@jest/globals';
import { it, type TestRedis, untilWaiting } from '../../support/backends/test-redis.js';
import { startRedisServer } from '../../support/servers/redis-server.js';
import { MovableClock } from '../../support/time/movable-clock.js';
import { until } from '../../support/time/until.js';

const HOUR_S = 3_600;
const LEASE_MS = 4_000;

describe('locks on Redis when the clock of the server is set', () => {
  it('forward: a waiter acquires the lock with a larger token, and the holder learns that its lock is lost', async (redis) => {
    const { open, setClock } = await withMovableClock(redis);
    const lock = await open().acquire('a');
    const waiting = open().acquire('a');
    await untilWaiting(open());
    await setClock(HOUR_S);
    const next = await waiting;
    expect(next.fencingToken > lock.fencingToken).toBe(true);
    await until('the first holder learns of its loss', () => lock.signal.aborted);
    expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST' });
    expect(next.held).toBe(true);
    expect(await next.release()).toBe(true);

    await setClock(0);
    const last = await open().acquire('a');
    expect(last.fencingToken > next.fencingToken).toBe(true);
    expect(await last.release()).toBe(true);
  });

  it('back: a holder keeps its lock, and the next holder gets a larger token', async (redis) => {
    const { open, setClock } = await withMovableClock(redis);
    const lock = await open().acquire('a');
    const waiting = open().acquire('a');
    await untilWaiting(open());
    await setClock(-HOUR_S);
    const since = performance.now();
    const third = open();
    while (performance.now() - since < 1.5 * LEASE_MS) {
      expect(await third.tryAcquire('a', { backendTimeoutMs: 60_000 })).toBeNull();
      await sleep(10);
    }
    expect(lock.held).toBe(true);
    expect(await lock.release()).toBe(true);
    const next = await waiting;
    expect(next.fencingToken > lock.fencingToken).toBe(true);
    expect(await next.release()).toBe(true);
  });
});

async function withMovableClock(redis: TestRedis) {
  const clock = new MovableClock();
  const server = await startRedisServer({ env: clock.env });
  redis.cleanups.push(() => server.stop().then(() => clock.remove()));
  const setClock = async (offsetSeconds: number): Promise<void> => {
    clock.move(offsetSeconds);
    const [seconds] = await server.admin.time();
    expect(Math.abs(Number(seconds) - Date.now() / 1_000 - offsetSeconds)).toBeLessThan(HOUR_S / 10);
  };
  return { setClock, open: () => redis.manager({ via: server, maxLocalHandOffs: 0, leaseMs: LEASE_MS }) };
}
