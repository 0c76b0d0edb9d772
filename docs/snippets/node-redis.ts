import { Logger } from '@nestjs/common';
import { type Address, type Login } from './redis-servers.js';

const logger = new Logger('Redis');

// #region node-redis
import { RedisBackend } from 'nestjs-locked/redis';
import { createClient, createCluster, createSentinel } from 'redis';

export function withServer(url: string): RedisBackend {
  return new RedisBackend({ client: createClient({ url }) });
}

export function withCluster(nodes: Address[], login: Login): RedisBackend {
  const rootNodes = nodes.map((socket) => ({ socket }));
  return new RedisBackend({ client: createCluster({ rootNodes, defaults: login }) });
}

/** The result is for `new RedisBackend({ client })`. */
export async function connectWithSentinel(
  sentinels: Address[],
  login: Login,
): Promise<ReturnType<typeof createSentinel>> {
  const client = createSentinel({ name: 'locks', sentinelRootNodes: sentinels, nodeClientOptions: login });
  client.on('error', (error) => logger.warn(error));
  return client.connect();
}
// #endregion
