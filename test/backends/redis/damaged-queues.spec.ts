import { describe, expect } from '@jest/globals';
import { it, untilWaiting } from '../../support/backends/test-redis.js';
import { matchCalls } from '../../support/proxies/redis-proxy.js';

describe('the Redis backend', () => {
  it('serves the waiters soon after Redis was restarted without its data', async (redis) => {
    const locks = redis.manager({ leaseMs: 600_000, maxLocalHandOffs: 0 });
    const lock = await locks.acquire('a');
    const waiting = Array.from({ length: 10 }, () => locks.run('a', () => undefined));
    await untilWaiting(locks, waiting.length);
    await redis.server.kill();
    await redis.server.restart();
    const restartedAt = performance.now();
    await lock.release();
    await Promise.all(waiting);
    // Otherwise they would ask again after a lease, or at the end of waitMs.
    expect(performance.now() - restartedAt).toBeLessThan(60_000);
  });

  it('rejects a single try if all replies are lost, and leaves no claim in the queue', async (redis) => {
    const proxy = await redis.proxy();
    const locks = redis.manager({ via: proxy, leaseMs: 600_000, virtual: true });
    await locks.run('a', () => 'connected');
    proxy.dropRepliesThenReset(matchCalls('jtJT'), 1_000);
    // The message names no option of the driver, which users of this package cannot set.
    await expect(redis.time.advanceUntil(locks.tryAcquire('a'))).rejects.toThrow(
      /failed: (read ECONNRESET|the connection was closed) \(see /,
    );
    expect(proxy.repliesLost).toBeGreaterThan(1);
    await (await redis.manager().acquire('a')).release();
  });

  it('fails only the calls of the damaged queue if an entry of one of its claims is removed', async (redis) => {
    const backend = redis.backend();
    const claims = ['damaged', 'damaged', 'whole', 'whole'].map((key, index) =>
      backend.claim({ key, id: `${index}`, maxHolders: 2, leaseMs: 60_000 }),
    );
    for (const claim of claims) await claim.attempt({ enqueue: true });
    const queue = 'nestjs-locked:{0}:queue:damaged';
    const [entry] = await redis.admin.zrange(queue, '-1', '-1');
    await redis.admin.zrem(queue, entry!);
    const withdrawn = await Promise.allSettled(claims.map((claim) => claim.withdraw()));
    expect(withdrawn).toMatchObject([
      { reason: { message: expect.stringContaining('the queue is damaged') } },
      { reason: { message: expect.stringContaining('the queue is damaged') } },
      { value: true },
      { value: true },
    ]);
  });

  it('ignores messages of other applications on its channels', async (redis) => {
    const [one, other] = [1, 2].map(() => redis.manager());
    const lock = await one!.acquire('a');
    const next = other!.acquire('a');
    await untilWaiting(one!);
    const channels = (await redis.admin.pubsub('CHANNELS', 'nestjs-locked:*')) as string[];
    expect(channels).toHaveLength(2);
    for (const channel of channels) {
      for (const message of ['hello', '', 'a b c d', 'id 1 2', 'x'.repeat(1e5)])
        await redis.admin.publish(channel, message);
    }
    await lock.release();
    await (await next).release();
  });
});
