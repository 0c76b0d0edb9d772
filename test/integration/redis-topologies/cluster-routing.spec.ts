import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Cluster } from 'ioredis';
import { RedisBackend } from 'nestjs-locked/redis';
import { type RedisCluster, startRedisCluster } from '../../support/servers/redis-cluster.js';

let cluster: RedisCluster;
let client: Cluster;

beforeAll(async () => {
  cluster = await startRedisCluster();
  client = new Cluster([...cluster.startupNodes]);
});

afterAll(async () => {
  client?.disconnect();
  await cluster?.stop();
});

it('subscribes on the right node while other first requests for the same keys are in flight', async () => {
  // Each new backend has to find the nodes again.
  for (let round = 0; round < 5; round += 1) {
    const backend = new RedisBackend({ client, commandTimeoutMs: 60_000, onWarning: () => undefined });
    try {
      const requests = Array.from({ length: 100 }, (_, index) => `key:${round}:${index}`).flatMap((key) => [
        backend.claim({ key, id: 'holder', maxHolders: 1, leaseMs: 60_000 }).attempt({ enqueue: true }),
        backend.inspect(key),
      ]);
      const results = await Promise.allSettled(requests);
      expect(results.filter(({ status }) => status === 'rejected')).toEqual([]);
    } finally {
      await backend.close();
    }
  }
});

it('keeps what it knows about the nodes when a repeated check may not call INFO', async () => {
  for (const { admin } of cluster.nodes)
    await admin.call('ACL', 'SETUSER', 'locks', 'on', '>password', '~*', '&*', '+@all', '-info');
  const redisOptions = { username: 'locks', password: 'password', enableReadyCheck: false };
  const restricted = new Cluster([...cluster.startupNodes], { lazyConnect: true, redisOptions });
  const backend = new RedisBackend({ client: restricted, commandTimeoutMs: 60_000, onWarning: () => undefined });
  const useAndCheck = async (): Promise<void> => {
    await Promise.all(Array.from({ length: 100 }, (_, index) => backend.inspect(`key:${index}`)));
    await backend.verify();
  };
  try {
    await useAndCheck();
    for (const { admin } of cluster.nodes) await admin.config('RESETSTAT');
    await useAndCheck();
    for (const { admin } of cluster.nodes) expect(await admin.info('errorstats')).not.toContain('MOVED');
  } finally {
    await backend.close();
  }
});
