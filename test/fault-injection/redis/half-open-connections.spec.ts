import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect } from '@jest/globals';
import { type Lock, type LockManager } from '../../../lib/core/index.js';
import { it } from '../../support/backends/test-redis.js';
import { until } from '../../support/time/until.js';

describe('a half-open connection to Redis, which loses messages without an error', () => {
  for (const direction of ['toServer', 'toClient'] as const) {
    it(`of a holder, ${direction}: the holder sees its loss before the next client acquires the lock`, async (redis) => {
      const proxy = await redis.proxy();
      // This lease has to expire on the server, so the test waits in real time.
      const far = redis.manager({ via: proxy, leaseMs: 3_000, commandTimeoutMs: 1_000 });
      const near = redis.manager({ leaseMs: 600_000 });
      const lock = await far.acquire('a');
      const order: string[] = [];
      lock.signal.addEventListener('abort', () => order.push(lock.signal.reason.reason));
      proxy[direction].blackHole();
      const cutAt = performance.now();
      const waiting = near.acquire('a');
      await until('the next client is in the queue', async () => {
        const { holders, waiters } = await near.inspect('a');
        return waiters.length > 0 || holders.some(({ fencingToken }) => fencingToken !== `${lock.fencingToken}`);
      });
      // Each attempt removes the claims whose lease has ended. It must not remove a claim earlier.
      const trying = new AbortController();
      const attempts = tryRepeatedly(redis.manager(), trying.signal);
      const next = await waiting;
      order.push(`next, the first is ${lock.held ? 'held' : 'not held'}`);
      trying.abort();
      expect((await attempts).every((lock) => lock === null)).toBe(true);
      expect(order).toEqual(['lease-expired', 'next, the first is not held']);
      expect(performance.now() - cutAt).toBeLessThan(60_000);
      expect(next.fencingToken > lock.fencingToken).toBe(true);
      proxy[direction].forward();
      expect(await lock.release()).toBe(false);
      expect(next.held).toBe(true);
      expect(await next.release()).toBe(true);
    });
  }
});

async function tryRepeatedly(manager: LockManager, signal: AbortSignal): Promise<(Lock | null)[]> {
  const answers: (Lock | null)[] = [];
  while (!signal.aborted) {
    answers.push(await manager.tryAcquire('a', { backendTimeoutMs: 60_000 }));
    await sleep(10);
  }
  return answers;
}
