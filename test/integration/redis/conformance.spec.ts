import { startRedisServer } from '../../support/redis-server.js';
import { ONE_MODE } from '../../support/suites/one-mode.js';
import {
  describeRedisConformance,
  readMinimalPermissions,
  type RedisTopology,
} from '../../support/suites/redis-conformance.js';

const start = async (): Promise<RedisTopology> => {
  const server = await startRedisServer();
  await server.admin.call('ACL', ...readMinimalPermissions());
  const url = `redis://locks:password@127.0.0.1:${server.port}`;
  return { connection: () => ({ url }), primaries: () => [server.admin], stop: () => server.stop() };
};

// The other modes run in redis-topologies/conformance.spec.ts.
describeRedisConformance('one server, with the least permissions', start, { only: ONE_MODE });
