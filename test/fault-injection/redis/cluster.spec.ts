import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Cluster } from 'ioredis';
import { createCluster } from 'redis';
import { getClusterBucketIndex } from '../../../lib/backends/redis/cluster-buckets.js';
import { type LockManager } from '../../../lib/core/index.js';
import { type RedisConnectionOptions } from '../../../lib/entries/redis.js';
import { TestRedis, untilWaiting } from '../../support/backends/test-redis.js';
import { matchCalls, startRedisProxy } from '../../support/proxies/redis-proxy.js';
import { type RedisCluster, startRedisCluster } from '../../support/servers/redis-cluster.js';
import { until } from '../../support/time/until.js';

const CLIENTS = ['ioredis', 'node-redis'];
const LEASE = 20_000;
/** A waiter that is not notified waits for most of the lease, so this one tells that apart from a slow hand-over. */
const LONG_LEASE = 120_000;
/** The timeout of steps that must succeed. */
const PATIENT_MS = 30_000;
/** The tests of a Cluster run one after the other, because they move its hash slots. */
let setUp: RedisCluster;
let redis: TestRedis;

describe('clients of a Cluster', () => {
  beforeAll(async () => {
    setUp = await startRedisCluster();
    redis = new TestRedis(setUp.nodes[0]!);
  });
  afterEach(() => redis.closeAll());
  afterAll(() => setUp.stop());

  it('return the result of the body if the reply to the release is lost', async () => {
    const proxies = await Promise.all(setUp.nodes.map((node) => startRedisProxy(node)));
    const addresses = proxies.map(({ port }) => ({ host: '127.0.0.1', port }));
    const natMap = Object.fromEntries(setUp.nodes.map(({ port }, index) => [`127.0.0.1:${port}`, addresses[index]!]));
    const client = new Cluster(addresses, { lazyConnect: true, natMap });
    const locks = redis.manager({ via: { client } });
    await locks.run('a', () => 'connected');
    for (const proxy of proxies) proxy.dropRepliesThenReset(matchCalls('w'));
    expect(await locks.run('a', () => 'done')).toBe('done');
    // The call does not wait for the reply.
    await locks.close();
    expect(proxies.reduce((lost, { repliesLost }) => lost + repliesLost, 0)).toBeGreaterThan(0);
    for (const proxy of proxies) proxy.close();
  });

  it.each(CLIENTS)('of %s are notified although their subscriptions were cut', async (client) => {
    const both = openTwo(client, { leaseMs: LONG_LEASE });
    await handOver(both);
    const cut = () => Promise.all(setUp.nodes.map(({ admin }) => admin.call('CLIENT', 'KILL', 'TYPE', 'pubsub')));
    expect(await handOver(both, { meanwhile: cut })).toBeLessThan(LONG_LEASE / 4);
  });

  it.each(CLIENTS)('of %s are notified after the hash slot has moved', async (client) => {
    const both = openTwo(client, { leaseMs: LONG_LEASE });
    await handOver(both);
    await handOver(both.toReversed());
    const move = async () => (await beginMove('a')).end();
    expect(await handOver(both, { meanwhile: move })).toBeLessThan(LONG_LEASE / 4);
  });

  it.each(CLIENTS)(
    'of %s renew and acquire locks while the hash slot moves: MOVED, ASK and TRYAGAIN',
    async (client) => {
      const [one, other] = openTwo(client, { commandTimeoutMs: PATIENT_MS });
      const before = one!.backend.claim({ key: 'before', id: 'before', maxHolders: 1, leaseMs: 60_000 });
      await before.attempt({ enqueue: true });
      await Promise.all(setUp.nodes.map(({ admin }) => admin.config('RESETSTAT')));
      const { end } = await beginMove('before');
      expect(await before.renew(60_000)).toBe('renewed');
      const during = other!.acquire(inBucketOf('before'));
      await until('a node answers TRYAGAIN', async () => {
        const stats = await Promise.all(setUp.nodes.map(({ admin }) => admin.info('errorstats')));
        return stats.some((text) => text.includes('errorstat_TRYAGAIN'));
      });
      await end();
      await (await during).release();
      expect(await before.withdraw()).toBe(true);
    },
  );

  it('find a held key busy also while its hash slot moves, and are served when it is released', async () => {
    const [holder, other] = openTwo('ioredis', { commandTimeoutMs: PATIENT_MS });
    const lock = await holder!.acquire('a');
    // Connects, and subscribes.
    expect(await other!.tryAcquire('a', { backendTimeoutMs: PATIENT_MS })).toBeNull();
    await lock.release();
    const again = await holder!.acquire('a');
    const { end } = await beginMove('a');
    expect(await other!.tryAcquire('a', { backendTimeoutMs: PATIENT_MS })).toBeNull();
    const next = other!.acquire('a', { waitMs: LEASE });
    await untilWaiting(holder!);
    expect(await again.release()).toBe(true);
    await (await next).release();
    await end();
  });
});

function openTwo(
  client: string,
  options: { leaseMs?: number; commandTimeoutMs?: number } = {},
): readonly LockManager[] {
  return [1, 2].map(() => redis.manager({ via: connectionOf(client), leaseMs: LEASE, waitMs: 3 * LEASE, ...options }));
}

function connectionOf(client: string): RedisConnectionOptions {
  const { startupNodes } = setUp;
  if (client === 'ioredis') return { client: new Cluster([...startupNodes], { lazyConnect: true }) };
  return {
    client: createCluster({ rootNodes: startupNodes.map(({ port }) => ({ url: `redis://127.0.0.1:${port}` })) }),
  };
}

/** Returns how long the lock takes from one client to the other, in milliseconds. */
async function handOver(
  [from, to]: readonly LockManager[],
  { key = 'a', meanwhile = async (): Promise<unknown> => undefined } = {},
): Promise<number> {
  const lock = await from!.acquire(key);
  const next = to!.acquire(key);
  await untilWaiting(from!, 1, key);
  await meanwhile();
  const releasedAt = performance.now();
  await lock.release();
  await (await next).release();
  return performance.now() - releasedAt;
}

/** Begins to move the hash slot of a key that was locked to another node. `end` moves what is in it. */
async function beginMove(key: string): Promise<{ end: () => Promise<void> }> {
  const { nodes } = setUp;
  const last = `nestjs-locked:{${getClusterBucketIndex(key)}}:last`;
  const owners = await Promise.all(nodes.map(({ admin }) => admin.exists(last).catch(() => 0)));
  const [from, to] = [nodes[owners.indexOf(1)]!, nodes[owners.indexOf(0)]!];
  const slot = Number(await from.admin.cluster('KEYSLOT', last));
  const [fromId, toId] = [String(await from.admin.cluster('MYID')), String(await to.admin.cluster('MYID'))];
  await to.admin.call('CLUSTER', 'SETSLOT', slot, 'IMPORTING', fromId);
  await from.admin.call('CLUSTER', 'SETSLOT', slot, 'MIGRATING', toId);
  const end = async (): Promise<void> => {
    const keys = (await from.admin.cluster('GETKEYSINSLOT', slot, 100)) as string[];
    if (keys.length > 0) await from.admin.call('MIGRATE', '127.0.0.1', to.port, '', 0, 5_000, 'KEYS', ...keys);
    for (const { admin } of [to, from, ...nodes]) await admin.call('CLUSTER', 'SETSLOT', slot, 'NODE', toId);
  };
  return { end };
}

/** Returns another key of the same bucket. */
function inBucketOf(key: string): string {
  let number = 0;
  while (getClusterBucketIndex(`during ${number}`) !== getClusterBucketIndex(key)) number += 1;
  return `during ${number}`;
}
