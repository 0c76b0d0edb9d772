import { describe, expect } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import { Cluster as Cluster5, Redis as Redis5 } from 'ioredis5';
import { createCluster, createSentinel } from 'redis';
import { type LockManager } from '../../../lib/core/index.js';
import { type RedisConnectionOptions } from '../../../lib/entries/redis.js';
import { it, startSingleNodeCluster, type TestRedis, untilWaiting } from '../../support/backends/test-redis.js';
import { startRedisCluster } from '../../support/servers/redis-cluster.js';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.js';
import { type RedisServer, untilReplicated } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

// The tests order each takeover. `test/stress/failovers` leaves it to the servers.
const FAULTS = [
  ['is killed', (server: RedisServer) => server.kill()],
  ['goes silent', async (server: RedisServer) => server.pause()],
] as const;
const password = 'sesame';
/** Enough keys to have some on each node. */
const KEYS = Array.from({ length: 12 }, (_, index) => `key ${index}`);

describe.each(FAULTS)('locks work again if the only node that a client names %s', (_, fail) => {
  for (const size of [1, 3]) {
    it(`in a Cluster with ${size} shards`, async (redis) => {
      const cluster = await startRedisCluster(size);
      redis.cleanups.push(cluster.stop);
      const primary = cluster.nodes[0]!;
      const replica = await cluster.addReplica(primary);
      for (const { admin } of [...cluster.nodes, replica]) await requirePassword(admin);
      const used = openAll(redis, createClusterClients(primary));
      await handOverInTurn(used);
      const readers = openAll(redis, createClusterClients(primary));
      await Promise.all(readers.map((locks) => expectListed(locks, [])));
      // Only the application's own client has seen the other nodes.
      const own = new Cluster([getAddress(primary)], { redisOptions: { password } }).on('error', () => undefined);
      redis.cleanups.push(() => own.disconnect());
      await own.get('a');
      const unused = openAll(redis, [{ client: own }]);

      await untilReplicated(primary, replica);
      await fail(primary);
      await replica.admin.call('CLUSTER', 'FAILOVER', 'TAKEOVER');

      await handOverInTurn([...used, ...unused]);
      const lock = await used[0]!.acquire(KEYS);
      await Promise.all(readers.map((locks) => expectListed(locks, KEYS)));
      await lock.release();
    });
  }

  it('with Sentinel', async (redis) => {
    const setUp = await startRedisSentinel();
    redis.cleanups.push(() => setUp.stop());
    const sentinel = setUp.sentinels[0]!;
    const options = { name: setUp.options.name, sentinels: [getAddress(sentinel)] };
    const client = new Redis5({ ...options, lazyConnect: true }) as unknown as Redis;
    const used = openAll(redis, [{ options }, { client }]);
    await handOverInTurn(used);
    const own = new Redis(options).on('error', () => undefined);
    await own.get('a').finally(() => own.disconnect());
    const unused = openAll(redis, [{ client: own }]);

    await fail(sentinel);
    for (const type of ['normal', 'pubsub']) await setUp.master.admin.call('CLIENT', 'KILL', 'TYPE', type);

    await handOverInTurn([...used, ...unused]);
  });

  it('with a Sentinel client of node-redis', async (redis) => {
    const setUp = await startRedisSentinel();
    redis.cleanups.push(() => setUp.stop());
    const sentinel = setUp.sentinels[0]!;
    const client = createSentinel({ name: setUp.options.name, sentinelRootNodes: [getAddress(sentinel)] });
    await client.on('error', () => undefined).connect();
    redis.cleanups.push(() => void client.destroy().catch(() => undefined));
    const used = openAll(redis, [{ client }, { client }]);
    await handOverInTurn(used);

    await fail(sentinel);
    for (const type of ['normal', 'pubsub']) await setUp.master.admin.call('CLIENT', 'KILL', 'TYPE', type);

    await handOverInTurn(used);
  });
});

it('a Cluster that accepts no further connection is used through the open one', async (redis) => {
  const node = await startSingleNodeCluster(redis);
  const backend = redis.backend({ client: new Cluster([getAddress(node)], { lazyConnect: true }) });
  const claim = backend.claim({ key: 'a', id: 'x', maxHolders: 1, leaseMs: 600_000 });
  await claim.attempt({ enqueue: true });
  await node.admin.config('SET', 'maxclients', 1);

  await node.admin.call('CLIENT', 'KILL', 'TYPE', 'pubsub');
  await until('the subscription fails', () =>
    expect(claim.attempt({ enqueue: true }))
      .rejects.toThrow()
      .then(() => true),
  );

  expect(await claim.renew(600_000)).toBe('renewed');
});

it('locks follow a Cluster whose only node is replaced by a later one', async (redis) => {
  const cluster = await startRedisCluster(1);
  redis.cleanups.push(cluster.stop);
  const first = cluster.nodes[0]!;
  await requirePassword(first.admin);
  const managers = openAll(redis, createClusterClients(first));
  await handOverInTurn(managers);
  await first.admin.config('SET', 'requirepass', '');
  const second = await cluster.addReplica(first);
  for (const { admin } of [first, second]) await requirePassword(admin);
  await second.admin.call('CLUSTER', 'FAILOVER', 'TAKEOVER');
  await until('the first node is a replica', async () => (await first.admin.role())[0] === 'slave');
  await handOverInTurn(managers);

  await first.kill();

  const lock = await managers[0]!.acquire(KEYS);
  await Promise.all(managers.map((locks) => expectListed(locks, KEYS)));
  await lock.release();
});

it('the configured node decides which Cluster has the locks, also after all nodes have failed', async (redis) => {
  const [former, current] = await Promise.all([startSingleNodeCluster(redis), startSingleNodeCluster(redis)]);
  const endpoint = getAddress(former);
  const backend = redis.backend({ client: new Cluster([endpoint], { lazyConnect: true }) });
  await backend.inspect('a');
  await requirePassword(former.admin);
  await former.admin.call('CLIENT', 'KILL', 'TYPE', 'normal');
  for (const _ of [1, 2]) await expect(backend.inspect('a')).rejects.toThrow();

  endpoint.port = current.port;
  await former.admin.config('SET', 'requirepass', '');

  await redis.manager({ via: { client: new Cluster([endpoint], { lazyConnect: true }) } }).acquire('a');
  expect(await until('the key is read', () => backend.inspect('a'))).toHaveLength(1);
});

function getAddress({ port }: RedisServer): { host: string; port: number } {
  return { host: '127.0.0.1', port };
}

async function requirePassword(admin: Redis): Promise<void> {
  await admin.config('SET', 'requirepass', password, 'masterauth', password);
  admin.options.password = password;
}

function createClusterClients(node: RedisServer): RedisConnectionOptions[] {
  const options = { lazyConnect: true, redisOptions: { password } };
  return [
    { client: new Cluster([getAddress(node)], options) },
    { client: new Cluster5([getAddress(node)], options) as unknown as Cluster },
    { client: createCluster({ rootNodes: [{ socket: getAddress(node) }], defaults: { password } }) },
  ];
}

/**
 * The backends have the default timeout, because only a timeout reveals a silent node. A waiter that is not notified
 * waits for a lease, which is longer than a test.
 */
function openAll(redis: TestRedis, connections: readonly RedisConnectionOptions[]): LockManager[] {
  return connections.map((via) => redis.manager({ via, commandTimeoutMs: 1_000, leaseMs: 600_000 }));
}

/** Passes each key from one manager to the next, which waits for it. */
async function handOverInTurn(managers: readonly LockManager[]): Promise<void> {
  const handOver = async (key: string): Promise<void> => {
    let lock = await managers.at(-1)!.acquire(key);
    for (const locks of managers) {
      const held = lock;
      [lock] = await Promise.all([locks.acquire(key), untilWaiting(locks, 1, key).then(() => held.release())]);
    }
    await lock.release();
  };
  await Promise.all(KEYS.map(handOver));
}

async function expectListed({ backend }: LockManager, expected: readonly string[]): Promise<void> {
  const keys = await until('the keys are listed', async () => {
    const listed = new Set<string>();
    for await (const key of backend.list()) listed.add(key);
    return listed;
  });
  expect(keys).toEqual(new Set(expected));
}
