import { describe, expect } from '@jest/globals';
import { type Lock } from '../../../lib/core/index.js';
import { GuardedResource } from '../../support/backends/guarded-resource.js';
import { it } from '../../support/backends/test-redis.js';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.js';
import { until } from '../../support/time/until.js';

describe('a failover of Sentinel that loses the last writes', () => {
  it('lets a second client acquire the lock with a larger token, after which the writes of the first are refused', async (redis) => {
    const setUp = await startRedisSentinel();
    redis.cleanups.push(() => setUp.stop());
    const open = () => redis.manager({ via: { options: setUp.options }, leaseMs: 5_000, waitMs: 40_000 });
    const [first, second, third] = [open(), open(), open()];
    const resource = new GuardedResource();
    const before = await first.acquire('a');
    resource.acceptsToken(before.fencingToken);
    await before.release();
    expect(await setUp.master.admin.wait(1, 10_000)).toBe(1);

    const locks: Lock[] = [];
    await setUp.failover(async () => {
      // The new primary does not know these holders. Their tokens are larger than the last one that it knows.
      for (let round = 0; round < 5; round += 1) await (await second.acquire('a')).release();
      locks.push(await first.acquire('a'));
      expect(resource.acceptsToken(locks[0]!.fencingToken)).toBe(true);
    });
    const lock = locks[0]!;
    const next = await third.acquire('a');
    expect(next.fencingToken > lock.fencingToken).toBe(true);
    expect(resource.acceptsToken(next.fencingToken)).toBe(true);
    expect(resource.acceptsToken(lock.fencingToken)).toBe(false);

    await until('the first holder learns of its loss', () => lock.signal.aborted);
    expect(next.held).toBe(true);
    expect(await lock.release()).toBe(false);
    expect(await next.release()).toBe(true);
  });
});
