import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect } from '@jest/globals';
import { type Lock, type LockManager } from '../../../lib/core/index.js';
import { until } from '../../support/until.js';
import { it, type OwnRedis, untilWaiting } from '../../support/own-redis.js';

describe('a half-open connection to Redis, which loses messages without an error', () => {
  for (const direction of ['toServer', 'toClient'] as const) {
    it(`of a holder, ${direction}: the holder sees its loss before the next client acquires the lock`, async (redis) => {
      const { proxy, far, near } = await connect(redis);
      const lock = await far.acquire('a');
      const order: string[] = [];
      lock.signal.addEventListener('abort', () => order.push(lock.signal.reason.reason));
      proxy[direction].blackHole();
      const cutAt = performance.now();
      const waiting = near.acquire('a', { leaseMs: 30_000 });
      // Each attempt removes the claims whose lease has ended. It must not remove a claim earlier.
      const trying = new AbortController();
      const attempts = tryRepeatedly(redis.manager(), trying.signal);
      const next = await waiting;
      order.push(`next, the first is ${lock.held ? 'held' : 'not held'}`);
      trying.abort();
      expect((await attempts).every((lock) => lock === null)).toBe(true);
      expect(order).toEqual(['lease-ended', 'next, the first is not held']);
      expect(performance.now() - cutAt).toBeLessThan(20_000);
      expect(next.fencingToken > lock.fencingToken).toBe(true);
      proxy[direction].pass();
      expect(await lock.release()).toBe(false);
      expect(next.held).toBe(true);
      expect(await next.release()).toBe(true);
    });
  }

  it('for notifications alone: the client replaces it when it learns of a grant without a notification', async (redis) => {
    const { proxy, far, near } = await connect(redis);
    const first = await near.acquire('a', { leaseMs: 30_000 });
    const waiting = far.acquire('a');
    await untilWaiting(near);
    const { accepted } = proxy;
    proxy.toClient.blackHole();
    await first.release();
    await until('the notification is lost', () => proxy.toClient.swallowed > 0);
    proxy.toClient.pass();
    await (await waiting).release();
    await until('the client has a new connection', () => proxy.accepted > accepted);
    expect(proxy.accepted).toBe(accepted + 1);
  });
});

async function tryRepeatedly(manager: LockManager, signal: AbortSignal): Promise<(Lock | null)[]> {
  const answers: (Lock | null)[] = [];
  while (!signal.aborted) {
    answers.push(await manager.tryAcquire('a'));
    await sleep(10);
  }
  return answers;
}

async function connect(redis: OwnRedis) {
  const proxy = await redis.proxy();
  return { proxy, far: redis.manager({ via: proxy, leaseMs: 2_000 }), near: redis.manager() };
}
