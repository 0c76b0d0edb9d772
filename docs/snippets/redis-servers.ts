/** The address of a Redis server, a node or a sentinel. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

/** A user of these servers. */
export interface Login {
  readonly username: string;
  readonly password: string;
}

// #region ioredis
import { Cluster } from 'ioredis';
import { RedisBackend } from 'nestjs-locked/redis';

export function withSentinel(sentinels: Address[], login: Login): RedisBackend {
  return new RedisBackend({ options: { name: 'locks', sentinels, ...login } }); // `name` as in sentinel.conf
}

export function withCluster(nodes: Address[], login: Login): RedisBackend {
  return new RedisBackend({ client: new Cluster(nodes, { lazyConnect: true, redisOptions: login }) });
}

export function withTls(server: Address, login: Login, ca: string): RedisBackend {
  return new RedisBackend({ options: { ...server, ...login, tls: { ca } } });
}
// #endregion
