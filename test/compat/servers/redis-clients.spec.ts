import { type Redis } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import { createClient, createCluster, createSentinel } from 'redis';
import type { FullSelection } from '../../support/conformance/full-fixture.interface.js';
import { startRedisCluster } from '../../support/servers/redis-cluster.js';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.js';
import { startRedisServer } from '../../support/servers/redis-server.js';
import {
  readClusterPermissions,
  describeRedisConformance,
  readMinimalPermissions,
} from '../../support/suites/redis-conformance.js';

/** The cases that concern connections and messages. The others send the same commands on each kind of connection. */
const selection: FullSelection = {
  only: [
    'notifications',
    'faults',
    { name: 'a claim on a free key is granted at once' },
    { name: 'run rethrows the error of the body and frees the key, even if the release fails at first' },
  ],
  except: ['semaphore'],
};

describeRedisConformance(
  'one server, with a given client of ioredis 5',
  async () => {
    const server = await startRedisServer();
    const client = new Redis5(server.url) as unknown as Redis;
    const stop = async (): Promise<void> => {
      client.disconnect();
      await server.stop();
    };
    return { connection: () => ({ client }), primaries: () => [server.admin], stop };
  },
  selection,
);

describeRedisConformance(
  'one server, with a client of node-redis and the least permissions',
  async () => {
    const server = await startRedisServer();
    await server.admin.call('ACL', ...readMinimalPermissions());
    const client = createClient({ url: `redis://locks:password@127.0.0.1:${server.port}` });
    return { connection: () => ({ client }), primaries: () => [server.admin], stop: () => server.stop() };
  },
  selection,
);

describeRedisConformance(
  'Sentinel',
  async () => {
    const sentinel = await startRedisSentinel();
    const primaries = () => [sentinel.master.admin];
    return { connection: () => ({ options: sentinel.options }), primaries, stop: () => sentinel.stop() };
  },
  selection,
);

describeRedisConformance(
  'Sentinel, with a client of node-redis',
  async () => {
    const sentinel = await startRedisSentinel();
    const { name, sentinels } = sentinel.options;
    const client = createSentinel({ name, sentinelRootNodes: sentinels });
    client.on('error', () => undefined);
    await client.connect();
    const stop = async (): Promise<void> => {
      await client.destroy();
      await sentinel.stop();
    };
    return { connection: () => ({ client }), primaries: () => [sentinel.master.admin], stop };
  },
  selection,
);

describeRedisConformance(
  'Cluster, with a client of node-redis and the least permissions',
  async () => {
    const { nodes, startupNodes, stop } = await startRedisCluster();
    await Promise.all(
      nodes.map(({ admin }) => admin.call('ACL', ...readMinimalPermissions(), ...readClusterPermissions())),
    );
    const client = createCluster({
      rootNodes: startupNodes.map((socket) => ({ socket })),
      defaults: { username: 'locks', password: 'password' },
    });
    return { connection: () => ({ client }), primaries: () => nodes.map(({ admin }) => admin), stop };
  },
  selection,
  { atOnce: 3 },
);
