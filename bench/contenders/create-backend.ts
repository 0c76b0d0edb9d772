import type { LockBackend } from 'nestjs-locked/backend';
import { COMMAND_TIMEOUT_MS } from './contender.js';

/** Creates the backend of nestjs-locked for the server at `url`. Loads only the client that it needs. */
export async function createBackend(url: string): Promise<LockBackend> {
  const options = { url, commandTimeoutMs: COMMAND_TIMEOUT_MS };
  if (url.startsWith('postgres:')) {
    const { PostgresBackend } = await import('nestjs-locked/postgres');
    return new PostgresBackend({ ...options, createTable: true });
  }
  if (url.startsWith('mysql:')) {
    const { MysqlBackend } = await import('nestjs-locked/mysql');
    return new MysqlBackend({ ...options, createTable: true });
  }
  if (url.startsWith('mongodb:')) {
    const { MongoBackend } = await import('nestjs-locked/mongodb');
    return new MongoBackend(options);
  }
  if (url.startsWith('zookeeper:')) {
    const { ZooKeeperBackend } = await import('nestjs-locked/zookeeper');
    return new ZooKeeperBackend({ connect: new URL(url).host, sessionTimeoutMs: COMMAND_TIMEOUT_MS });
  }
  if (url.startsWith('http:')) {
    const { EtcdBackend } = await import('nestjs-locked/etcd');
    return new EtcdBackend(options);
  }
  const { RedisBackend } = await import('nestjs-locked/redis');
  return new RedisBackend(options);
}
