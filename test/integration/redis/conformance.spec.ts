import { startRedisServer } from '../../support/redis-server.js';
import { conformanceOnRedis, leastPermissions, type Started } from '../../support/suites/redis-conformance.js';

const start = async (): Promise<Started> => {
  const server = await startRedisServer();
  await server.admin.call('ACL', ...leastPermissions());
  const url = `redis://locks:password@127.0.0.1:${server.port}`;
  return { connection: () => ({ url }), primaries: () => [server.admin], stop: () => server.stop() };
};

// All modes, because only this spec runs the scripts of all modes in the Lua of Redis itself.
conformanceOnRedis('one server, with the least permissions', start, { only: /./ });
