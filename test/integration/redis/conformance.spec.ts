import { startRedisServer } from '../../support/redis-server.js';
import { ONE_MODE } from '../../support/suites/one-mode.js';
import { conformanceOnRedis, leastPermissions, type Started } from '../../support/suites/redis-conformance.js';

const start = async (): Promise<Started> => {
  const server = await startRedisServer();
  await server.admin.call('ACL', ...leastPermissions());
  const url = `redis://locks:password@127.0.0.1:${server.port}`;
  return { connection: () => ({ url }), primaries: () => [server.admin], stop: () => server.stop() };
};

// The other modes run in redis-topologies/conformance.spec.ts.
conformanceOnRedis('one server, with the least permissions', start, { only: ONE_MODE });
