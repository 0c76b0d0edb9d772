import { type LockBackend } from '../../../lib/entries/backend.js';

/** How a process connects to its servers, as JSON values. */
export type BackendAddress =
  | { readonly kind: 'redis'; readonly port: number }
  | { readonly kind: 'zookeeper'; readonly ports: readonly number[]; readonly sessionTimeoutMs: number }
  | { readonly kind: 'postgres'; readonly port: number }
  | { readonly kind: 'mysql'; readonly port: number }
  | { readonly kind: 'sqlite'; readonly file: string }
  // Without `replicaSet`, the client uses its one port, and does not look for the other members.
  | { readonly kind: 'mongodb'; readonly ports: readonly number[]; readonly replicaSet?: string }
  | { readonly kind: 'etcd'; readonly ports: readonly number[] };

/** Creates the backend for an address. Loads only the client that it needs. */
export async function openBackend(address: BackendAddress, commandTimeoutMs = 500): Promise<LockBackend> {
  if (address.kind === 'redis') {
    const { RedisBackend } = await import('../../../lib/entries/redis.js');
    const url = `redis://127.0.0.1:${address.port}`;
    return new RedisBackend({ url, commandTimeoutMs, onWarning: () => undefined });
  }
  if (address.kind === 'zookeeper') {
    const { ZooKeeperBackend } = await import('../../../lib/entries/zookeeper.js');
    const connect = address.ports.map((port) => `127.0.0.1:${port}`).join(',');
    return new ZooKeeperBackend({ connect, sessionTimeoutMs: address.sessionTimeoutMs });
  }
  if (address.kind === 'postgres') {
    const { PostgresBackend } = await import('../../../lib/entries/postgres.js');
    const url = `postgres://postgres@127.0.0.1:${address.port}/postgres`;
    return new PostgresBackend({ url, createTable: true, commandTimeoutMs });
  }
  if (address.kind === 'mysql') {
    const { MysqlBackend } = await import('../../../lib/entries/mysql.js');
    const url = `mysql://root@127.0.0.1:${address.port}/test`;
    return new MysqlBackend({ url, createTable: true, commandTimeoutMs });
  }
  if (address.kind === 'sqlite') {
    const { SqliteBackend } = await import('../../../lib/entries/sqlite.js');
    return new SqliteBackend({ file: address.file });
  }
  if (address.kind === 'mongodb') {
    const { MongoBackend } = await import('../../../lib/entries/mongodb.js');
    const hosts = address.ports.map((port) => `127.0.0.1:${port}`).join(',');
    const topology = address.replicaSet === undefined ? 'directConnection=true' : `replicaSet=${address.replicaSet}`;
    return new MongoBackend({ url: `mongodb://${hosts}/test?${topology}`, commandTimeoutMs });
  }
  const { EtcdBackend } = await import('../../../lib/entries/etcd.js');
  const url = address.ports.map((port) => `http://127.0.0.1:${port}`);
  return new EtcdBackend({ url, commandTimeoutMs });
}
