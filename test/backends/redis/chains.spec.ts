import { describe, expect, jest } from '@jest/globals';
import { Cluster } from 'ioredis';
import { createClient } from 'redis';
import { it, startSingleNodeCluster, untilWaiting } from '../../support/backends/test-redis.js';
import { matchCalls } from '../../support/proxies/redis-proxy.js';
import { until } from '../../support/time/until.js';

const KEYS = ['1 2 3', 'a b', 'n\0l', '%d}:queue:', 'ä\n😀', '€'.repeat(341)];
const QUEUES = KEYS.map((key) => `nestjs-locked:{0}:queue:${key}`);
const SPEC = { maxHolders: 1, leaseMs: 600_000, process: 'größe 😀' };
const TRY = { enqueue: false };

describe.each(['ioredis', 'node-redis'])('a list of keys with %s', (driver) => {
  const connect = (port: number) =>
    driver === 'ioredis' ? { port } : { client: createClient({ url: `redis://127.0.0.1:${port}` }) };

  it('is locked on the server before the first response arrives', async (redis) => {
    const proxy = await redis.proxy();
    const locks = redis.manager({ via: connect(proxy.port), application: 'größe 😀' });
    await locks.run('warm', () => undefined);
    proxy.toClient.delay(Infinity);
    const call = locks.acquire(KEYS);
    await until('all keys are locked', async () => (await redis.admin.exists(QUEUES)) === KEYS.length);
    proxy.toClient.forward();
    expect(await (await call).release()).toBe(true);
  });

  it('is granted to a single try whose response was lost', async (redis) => {
    const proxy = await redis.proxy();
    const locks = redis.manager({ via: connect(proxy.port), backendTimeoutMs: 60_000 });
    await locks.run('warm', () => undefined);
    proxy.dropRepliesThenReset(matchCalls('x'));
    expect(await locks.run(KEYS, { waitMs: 0 }, () => redis.admin.exists(QUEUES))).toBe(KEYS.length);
    expect([proxy.repliesLost, await redis.admin.exists(QUEUES)]).toEqual([1, 0]);
  });
});

describe('lists of keys', () => {
  it('let one of two single tries win', async (redis) => {
    const both = [1, 2].map(() => redis.manager({ backendTimeoutMs: 60_000 }));
    for (let round = 0; round < 50; round += 1) {
      const keys = Array.from({ length: 40 }, (_, index) => `${round}:${index}`);
      const locks = await Promise.all(both.map((each, index) => each.tryAcquire(keys.toSpliced(index, 1))));
      expect(locks.filter((lock) => lock !== null)).toHaveLength(1);
      for (const lock of locks) await lock?.release();
    }
  });

  it('are not chained on a Cluster', async (redis) => {
    const { port } = await startSingleNodeCluster(redis);
    const locks = redis.manager({ via: { client: new Cluster([{ host: '127.0.0.1', port }], { lazyConnect: true }) } });
    // These keys reach every bucket.
    const keys = Array.from({ length: 1_000 }, (_, index) => `k${index}`);
    await Promise.all(keys.map((key) => locks.run(key, () => undefined)));
    expect(locks.backend.acceptsChains).toBe(false);
  });

  it('send no try ahead of a first key that waits for the subscription', async (redis) => {
    const locks = redis.manager();
    const claim = jest.spyOn(locks.backend, 'claim');
    await locks.run(['a', 'b', 'c'], () => undefined);
    expect(claim.mock.calls.map(([{ after }]) => after?.key)).toEqual([undefined, undefined, 'b']);
  });
});

describe('a chained claim', () => {
  it('is refused unless the claim before it holds its key', async (redis) => {
    const backend = redis.backend();
    const tryAfter = async (id: string): Promise<boolean> =>
      (await backend.claim({ ...SPEC, key: 'b', id: 'next', after: { key: 'a', id } }).attempt(TRY)).held;
    expect(await tryAfter('holder')).toBe(false);
    await backend.claim({ ...SPEC, key: 'a', id: 'holder' }).attempt(TRY);
    expect(await tryAfter('other')).toBe(false);
    await backend.claim({ ...SPEC, key: 'a', id: 'waiter' }).attempt({ enqueue: true });
    expect(await tryAfter('waiter')).toBe(false);
    expect(await backend.inspect('b')).toEqual([]);
  });

  it('is an ordinary try from its second attempt on', async (redis) => {
    const claim = redis.backend().claim({ ...SPEC, key: 'b', id: 'next', after: { key: 'a', id: 'gone' } });
    expect([await claim.attempt(TRY), await claim.attempt(TRY)]).toMatchObject([{ held: false }, { held: true }]);
  });

  it('does not break the chain of the holder of its key', async (redis) => {
    const backend = redis.backend();
    const [a, b] = ['a', 'b'].map((key) => ({ key, id: key }));
    for (const key of ['a', 'b']) await backend.claim({ ...SPEC, key, id: key }).attempt(TRY);
    expect(await backend.claim({ ...SPEC, key: 'b', id: '1', after: a }).attempt(TRY)).toMatchObject({ held: false });
    expect(await backend.claim({ ...SPEC, key: 'c', id: '2', after: b }).attempt(TRY)).toMatchObject({ held: true });
  });

  it('finds its own grant if its request is executed again', async (redis) => {
    const [backend, locks] = [redis.backend(), redis.manager()];
    const after = { key: 'a', id: 'first' };
    await backend.claim({ ...SPEC, ...after }).attempt(TRY);
    const createClaim = () => backend.claim({ ...SPEC, key: 'b', id: 'next', after });
    const grant = await createClaim().attempt(TRY);
    expect(await createClaim().attempt(TRY)).toEqual({ ...grant, held: true });
    const waiting = locks.run('b', () => undefined);
    await untilWaiting(locks, 1, 'b');
    expect(await createClaim().attempt(TRY)).toEqual(grant);
    await Promise.all([createClaim().withdraw(), waiting]);
  });
});
