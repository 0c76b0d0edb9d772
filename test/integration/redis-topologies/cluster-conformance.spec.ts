import { Cluster } from 'ioredis';
import { startRedisCluster } from '../../support/redis-cluster.js';
import {
  describeRedisConformance,
  readMinimalPermissions,
  readClusterPermissions,
  type RedisTopology,
} from '../../support/suites/redis-conformance.js';

const start = async (): Promise<RedisTopology> => {
  const cluster = await startRedisCluster();
  await Promise.all(
    cluster.nodes.map(({ admin }) => admin.call('ACL', ...readMinimalPermissions(), ...readClusterPermissions())),
  );
  const redisOptions = { username: 'locks', password: 'password' };
  const client = new Cluster([...cluster.startupNodes], { redisOptions });
  const stop = async (): Promise<void> => {
    client.disconnect();
    await cluster.stop();
  };
  return { connection: () => ({ client }), primaries: () => cluster.nodes.map(({ admin }) => admin), stop };
};

/** The cases of claims in one mode, and those of locks that concern connections. The others use the same calls. */
const only = /^claims: (?!.*\[limit)|^locks: .*(reply|fails|killed)(?!.*\[limit)/;

// Each client connects to all nodes, so ten concurrent cases would time out.
describeRedisConformance('Cluster, with the least permissions', start, { atOnce: 3, only });
