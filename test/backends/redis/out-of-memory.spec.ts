import { describe, expect } from '@jest/globals';
import { LockBackendError } from '../../../lib/core/index.js';
import { it, type TestRedis, untilWaiting } from '../../support/backends/test-redis.js';

describe('Redis that is out of memory, and must not evict keys,', () => {
  it('refuses to grant a held lock, which is still renewed and released', async (redis) => {
    const [first, second] = [redis.manager({ leaseMs: 60_000, virtual: true }), redis.manager({ virtual: true })];
    const lock = await first.acquire('a');
    await runOutOfMemory(redis);
    expect(await second.tryAcquire('a')).toBeNull();
    await redis.time.advance(90_000);
    expect(lock.held).toBe(true);
    expect(await lock.release()).toBe(true);
  });

  it('hands a lock to the next waiter, and then to the one after it', async (redis) => {
    const [first, second] = [redis.manager(), redis.manager()];
    const lock = await first.acquire('a');
    const waiting = second.acquire('a');
    await untilWaiting(first);
    const third = redis.manager();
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
    const second = redis.manager();
    const dead = redis.backend().claim({ key: 'a', id: 'dead', maxHolders: 1, leaseMs: 60_000 });
    await dead.attempt({ enqueue: true });
    const waiting = second.acquire('a');
    await untilWaiting(second);
    await runOutOfMemory(redis);
    // The lease becomes short only now, so it cannot expire before the memory is full.
    expect(await dead.renew(200)).toBe('renewed');
    const lock = await waiting;
    expect(await dead.renew(200)).toBe('lost');
    expect(await lock.release()).toBe(true);
  });

  it('rejects a new claim at once with the reason, and accepts claims when memory is free again', async (redis) => {
    const { time } = redis;
    const [first, second] = [redis.manager({ virtual: true }), redis.manager()];
    await (await second.acquire('b')).release();
    await runOutOfMemory(redis);
    for (const acquire of [() => first.acquire('a'), () => first.tryAcquire('a')]) {
      const startedAt = time.clock.now();
      const error = await time.advanceUntil(acquire()).catch((error: unknown) => error);
      expect(error).toBeInstanceOf(LockBackendError);
      expect((error as Error).message).toMatch(/"a": .*out of memory/);
      // It would repeat an attempt that may succeed.
      expect(time.clock.now() - startedAt).toBe(0);
    }
    await redis.admin.config('SET', 'maxmemory', 0);
    expect(await (await first.acquire('a')).release()).toBe(true);
  });
});

async function runOutOfMemory({ admin }: TestRedis): Promise<void> {
  await admin.config('SET', 'maxmemory', 1);
  await expect(admin.set('more', 'than there is')).rejects.toThrow('OOM');
}
