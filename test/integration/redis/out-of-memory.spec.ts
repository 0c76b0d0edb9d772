import { describe, expect } from '@jest/globals';
import { LockBackendError } from '../../../lib/core/index.js';
import { until } from '../../support/until.js';
import { it, type OwnRedis, untilWaiting } from '../../support/own-redis.js';

describe('Redis that is out of memory, and must not evict keys,', () => {
  it('refuses to grant a held lock, which is still renewed and released', async (redis) => {
    const [first, second] = [redis.manager({ leaseMs: 4_500 }), redis.manager({ leaseMs: 4_500 })];
    const lock = await first.acquire('a');
    await runOutOfMemory(redis);
    expect(await second.tryAcquire('a')).toBeNull();
    await until('the lock is renewed', () => lock.remainingMs < 3_500);
    await until('the lock is renewed', () => lock.remainingMs > 3_500);
    expect(await lock.release()).toBe(true);
  });

  it('hands a lock to the next waiter, and then to the one after it', async (redis) => {
    const [first, second] = [redis.manager({ leaseMs: 30_000 }), redis.manager({ leaseMs: 30_000 })];
    const lock = await first.acquire('a');
    const waiting = second.acquire('a');
    await untilWaiting(first);
    const third = redis.manager({ leaseMs: 30_000 });
    const last = third.acquire('a');
    await untilWaiting(first, 2);
    await runOutOfMemory(redis);

    expect(await lock.release()).toBe(true);
    const next = await waiting;
    expect(await next.release()).toBe(true);
    expect(await (await last).release()).toBe(true);
    expect(await redis.admin.keys('*:queue:*')).toEqual([]);
  });

  it('grants the lock of a dead process to the next waiter', async (redis) => {
    const proxy = await redis.proxy();
    const second = redis.manager({ leaseMs: 3_000 });
    const dead = await redis.manager({ via: proxy, leaseMs: 2_000 }).acquire('a');
    const waiting = second.acquire('a');
    await untilWaiting(second);
    await runOutOfMemory(redis);
    proxy.toServer.blackHole();
    const lock = await waiting;
    expect(dead.held).toBe(false);
    proxy.toServer.pass();
    expect(await lock.release()).toBe(true);
  });

  it('rejects a new claim at once with the reason, and accepts claims when memory is free again', async (redis) => {
    const [first, second] = [redis.manager(), redis.manager()];
    await (await second.acquire('b')).release();
    await runOutOfMemory(redis);
    for (const acquire of [() => first.acquire('a'), () => first.tryAcquire('a')]) {
      const startedAt = performance.now();
      const error = await acquire().catch((error: unknown) => error);
      expect(error).toBeInstanceOf(LockBackendError);
      expect((error as Error).message).toMatch(/"a": .*out of memory/);
      // It would repeat an attempt that may succeed for 5 s.
      expect(performance.now() - startedAt).toBeLessThan(4_900);
    }
    await redis.admin.config('SET', 'maxmemory', 0);
    expect(await (await first.acquire('a')).release()).toBe(true);
  });
});

async function runOutOfMemory({ admin }: OwnRedis): Promise<void> {
  await admin.config('SET', 'maxmemory', 1);
  await expect(admin.set('more', 'than there is')).rejects.toThrow('OOM');
}
