import { describe, expect } from '@jest/globals';
import { LockBackendError } from '../../../lib/core/index.js';
import { it } from '../../support/backends/test-redis.js';
import { LockHolder } from '../../support/processes/lock-holder.js';
import { until } from '../../support/time/until.js';

const LEASE_MS = 2_000;

describe('locks when a process is stopped (SIGSTOP)', () => {
  for (const { who, closes } of [
    { who: 'a client that has had locks before', closes: false },
    // This client does not know the server's clock yet, by which the server rejects attempts that arrive too late.
    { who: 'a client that tries its first lock', closes: false },
    { who: 'a client that has had locks before, and closes before Redis resumes', closes: true },
  ]) {
    it(`Redis, and ${who}: it soon gets a LockBackendError, and leaves no claim behind`, async (redis) => {
      const manager = redis.manager({ commandTimeoutMs: 300, leaseMs: 60_000 });
      if (who.includes('first')) await until('the client has connected', () => manager.inspect('a'));
      else await (await manager.acquire('a')).release();
      redis.server.pause();
      const startedAt = performance.now();
      const tries = await Promise.all(
        Array.from({ length: 5 }, () => manager.tryAcquire('a').catch((error: unknown) => error)),
      );
      expect(performance.now() - startedAt).toBeLessThan(20_000);
      expect(tries.every((error) => error instanceof LockBackendError)).toBe(true);
      if (closes) await manager.close();
      redis.server.resume();

      // A claim that was left behind would block the key for its lease of a minute.
      const lock = await redis.manager().acquire('a', { waitMs: 30_000 });
      expect(await lock.release()).toBe(true);
      await until('the queue is gone', async () => (await redis.admin.keys('*:queue:a')).length === 0);
    });
  }

  it('a holder, for three leases: the next client acquires the lock, and the holder sees its loss before it does anything else', async (redis) => {
    const holder = await LockHolder.start({
      address: { kind: 'redis', port: redis.server.port },
      key: 'a',
      leaseMs: LEASE_MS,
    });
    redis.cleanups.push(() => holder.stop());
    const token = await holder.acquire();
    await until('the holder looks at its lock', () => holder.observations.length > 0);
    expect(holder.observations.every(({ held }) => held)).toBe(true);

    const manager = redis.manager();
    holder.pause();
    const stoppedAt = performance.now();
    const lock = await manager.acquire('a', { waitMs: 20_000 });
    expect(lock.fencingToken > token).toBe(true);
    await until('three leases are over', () => performance.now() - stoppedAt > 3 * LEASE_MS);

    const looks = await holder.resumeAndObserve();
    expect(looks.filter(({ held, aborted }) => held || !aborted)).toEqual([]);
    expect(holder.events).toContain('lost');
    // The release of the first holder must not affect the lock of the second.
    expect(await holder.release()).toBe(false);
    expect(lock.held).toBe(true);
    expect(await lock.release()).toBe(true);
  });
});
