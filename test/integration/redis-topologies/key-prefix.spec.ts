import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import { LockManager } from 'nestjs-locked';
import { RedisBackend, type RedisBackendOptions } from 'nestjs-locked/redis';
import { createClient as createClient5 } from 'redis';
import { createClient, createCluster, createMultiDbSentinel, createSentinel } from 'redis6';
import { type RedisCluster, startRedisCluster } from '../../support/servers/redis-cluster.js';
import { type RedisSentinel, startRedisSentinel } from '../../support/servers/redis-sentinel.js';

let cluster: RedisCluster;
let sentinel: RedisSentinel;
const sentinelClients: { destroy(): unknown }[] = [];

beforeAll(async () => {
  [cluster, sentinel] = await Promise.all([startRedisCluster(), startRedisSentinel()]);
});
afterAll(async () => {
  await Promise.all(sentinelClients.map(async (client) => client.destroy()));
  await Promise.all([cluster?.stop(), sentinel?.stop()]);
});

function createLocks(options: RedisBackendOptions): LockManager {
  const backend = new RedisBackend({ ...options, commandTimeoutMs: 60_000, onWarning: () => undefined });
  return new LockManager({ backend, leaseMs: 600_000, backendTimeoutMs: 60_000 });
}

async function shareLocks(first: RedisBackendOptions, second: RedisBackendOptions): Promise<boolean> {
  const [one, other] = [createLocks(first), createLocks(second)];
  const locks = [await one.acquire('order'), await other.tryAcquire('order')];
  for (const lock of locks) await lock?.release();
  await Promise.all([one.close(), other.close()]);
  return locks.includes(null);
}

const getSentinelOptions = () => ({ name: sentinel.options.name, sentinelRootNodes: sentinel.options.sentinels });

interface Topology {
  ioredis(keyPrefix: string): RedisBackendOptions;
  nodeRedis(keyPrefix: string | Buffer): Promise<RedisBackendOptions>;
}

const TOPOLOGIES: Record<string, Topology> = {
  'one server': {
    ioredis: (keyPrefix) => ({ client: new Redis(sentinel.master.url, { keyPrefix, lazyConnect: true }) }),
    nodeRedis: async (keyPrefix) => ({ client: createClient({ url: sentinel.master.url, keyPrefix }) }),
  },
  Cluster: {
    ioredis: (keyPrefix) => ({ client: new Cluster(cluster.startupNodes, { keyPrefix, lazyConnect: true }) }),
    nodeRedis: async (keyPrefix) => ({
      client: createCluster({ rootNodes: cluster.startupNodes.map((socket) => ({ socket })), keyPrefix }),
    }),
  },
  Sentinel: {
    ioredis: (keyPrefix) => ({ options: { ...sentinel.options, keyPrefix } }),
    async nodeRedis(keyPrefix) {
      const client = createSentinel({ ...getSentinelOptions(), keyPrefix });
      sentinelClients.push(client.on('error', () => undefined));
      await client.connect();
      return { client };
    },
  },
};

describe.each(Object.entries(TOPOLOGIES))('the keyPrefix of node-redis 6 on %s', (_name, topology) => {
  it('keeps two stages apart', async () => {
    expect(await shareLocks(await topology.nodeRedis('staging:'), await topology.nodeRedis('production:'))).toBe(false);
  });

  it.each(['shop:', Buffer.from('shop:')])('gives the same locks as that of ioredis (%p)', async (keyPrefix) => {
    expect(await shareLocks(await topology.nodeRedis(keyPrefix), topology.ioredis('shop:'))).toBe(true);
  });
});

it('node-redis 5 ignores a keyPrefix for the data, so its locks have none either', async () => {
  const options = { url: sentinel.master.url, keyPrefix: 'shop:' };
  expect(await shareLocks({ client: createClient5(options) }, { url: options.url })).toBe(true);
});

it('a keyPrefix that is not text is refused', () => {
  expect(() => createLocks({ client: createClient({ keyPrefix: Buffer.of(0xff) }) })).toThrow('keyPrefix must be');
});

it('a client that switches between independent databases is refused', () => {
  const { client } = createMultiDbSentinel({ databases: [{ options: getSentinelOptions() }] });
  expect(() => createLocks({ client })).toThrow('multi-database clients');
});
