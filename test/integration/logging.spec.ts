import { inspect } from 'node:util';
import { afterEach, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { createConnection } from 'mysql2/promise';
import { LockService } from 'nestjs-locked';
import type { LockBackend } from 'nestjs-locked/backend';
import { EtcdBackend } from 'nestjs-locked/etcd';
import { MemoryBackend } from 'nestjs-locked/memory';
import { MongoBackend } from 'nestjs-locked/mongodb';
import { MysqlBackend } from 'nestjs-locked/mysql';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { RedisBackend } from 'nestjs-locked/redis';
import { ZooKeeperBackend } from 'nestjs-locked/zookeeper';
import { createClient } from 'redis';
import { startEtcd } from '../support/servers/etcd-server.js';
import { startMariaDb } from '../support/servers/mariadb-server.js';
import { startMongoDb } from '../support/servers/mongodb-server.js';
import { startPostgres } from '../support/servers/postgres-server.js';
import { startRedisServer } from '../support/servers/redis-server.js';
import { startZooKeeperServer } from '../support/servers/zookeeper-server.js';
import { until } from '../support/time/until.js';

const password = 'swordfish';
const commandTimeoutMs = 30_000;
const cleanups: (() => Promise<void>)[] = [];

afterEach(async () => {
  for (const cleanUp of cleanups.splice(0).toReversed()) await cleanUp();
});

async function use<Server extends { stop(): Promise<void> }>(starting: Promise<Server>): Promise<Server> {
  const server = await starting;
  cleanups.push(() => server.stop());
  return server;
}

async function startRedis(): Promise<string> {
  return `redis://:${password}@127.0.0.1:${(await use(startRedisServer({ config: { requirepass: password } }))).port}`;
}

const redisOptions = { commandTimeoutMs, onWarning: () => undefined };
const BACKENDS: Readonly<Record<string, () => Promise<LockBackend>>> = {
  memory: async () => new MemoryBackend(),
  Redis: async () => new RedisBackend({ ...redisOptions, url: await startRedis() }),
  'a client of ioredis': async () =>
    new RedisBackend({ ...redisOptions, client: new Redis(await startRedis(), { lazyConnect: true }) }),
  'a client of redis': async () =>
    new RedisBackend({ ...redisOptions, client: createClient({ url: await startRedis() }) }),
  ZooKeeper: async () => {
    const connect = `127.0.0.1:${(await use(startZooKeeperServer())).port}`;
    return new ZooKeeperBackend({ connect, auth: { user: 'app', password }, sessionTimeoutMs: 30_000 });
  },
  PostgreSQL: async () => {
    const { url } = await use(startPostgres());
    return new PostgresBackend({ url: url.replace('@', `:${password}@`), createTable: true, commandTimeoutMs });
  },
  MariaDB: async () => {
    const { url } = await use(startMariaDb());
    const admin = await createConnection(url);
    await admin.query(`SET PASSWORD = PASSWORD('${password}')`).finally(() => admin.end());
    return new MysqlBackend({ url: url.replace('@', `:${password}@`), createTable: true, commandTimeoutMs });
  },
  MongoDB: async () => {
    const { admin, port } = await use(startMongoDb());
    await admin.command({ createUser: 'app', pwd: password, roles: [] });
    const url = `mongodb://app:${password}@127.0.0.1:${port}/test?directConnection=true&authSource=admin`;
    return new MongoBackend({ url, commandTimeoutMs });
  },
  etcd: async () => new EtcdBackend({ url: (await use(startEtcd())).url, username: 'app', password, commandTimeoutMs }),
};

/** Returns the paths of enumerable properties that lead to the password, as a logger without `toJSON` follows them. */
function findPassword(value: unknown, path = '', seen = new Set<unknown>()): string[] {
  if (typeof value === 'string' || Buffer.isBuffer(value)) return value.includes(password) ? [path] : [];
  if (typeof value !== 'object' || value === null || seen.has(value)) return [];
  seen.add(value);
  const entries = Object.entries(value instanceof Map || value instanceof Set ? [...value] : value);
  return entries.flatMap(([name, child]) => findPassword(child, `${path}.${name}`, seen));
}

describe('a lock, a backend and a lock service in a log', () => {
  it.each(Object.entries(BACKENDS))('are short, and do not lead to the password, on %s', async (_name, create) => {
    const backend = await create();
    const [locks, other] = [new LockService({ backend }), new LockService({ backend })];
    cleanups.push(
      () => locks.close(),
      () => other.close(),
    );
    await using single = await locks.acquire('a');
    await using several = await locks.acquire(['b', 'c']);
    // A waiter makes the backend open its connection for notifications.
    const waiting = other.run('a', { waitMs: Infinity }, () => undefined);
    await until('the other service waits', async () => (await locks.inspect('a')).waiters.length === 1);

    const values = [single, several, backend, locks];
    expect(findPassword(values)).toEqual([]);
    const summaries = [
      { key: 'a', held: true },
      { key: 'b + c', held: true },
      { backend: backend.name },
      { service: 'default', backend: backend.name },
    ];
    expect(JSON.stringify(values)).toBe(JSON.stringify(summaries));
    expect(inspect(values, { depth: Infinity, showHidden: true })).toBe(inspect(summaries, { showHidden: true }));
    await single.release();
    await waiting;
  });
});
