import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { fenceTableSql } from '../lib/features/transactions/statements.js';
import { startEtcd } from '../test/support/servers/etcd-server.js';
import { startMariaDb } from '../test/support/servers/mariadb-server.js';
import { startMongoDb } from '../test/support/servers/mongodb-server.js';
import { startPostgres } from '../test/support/servers/postgres-server.js';
import { startRedisServer } from '../test/support/servers/redis-server.js';
import { startZooKeeperServer } from '../test/support/servers/zookeeper-server.js';
import { MONGODB_VERSION } from '../tools/requirements.mjs';
import { ACCOUNTS } from './contenders/transactions.js';
import { readPackageVersions, readProgramVersion, readRedisVersion } from './versions.js';

export interface Server {
  readonly url: string;
  /** The server and its client, each with its version. */
  readonly versions: readonly string[];
  stop(): Promise<unknown>;
}

/** Enough for a full pool in each replica. */
const MAX_CONNECTIONS = 1_000;

/** Starts each kind of server so that it waits for the disk when it commits. */
export const durableServers = {
  async Redis() {
    const server = await startRedisServer({ config: { appendonly: 'yes', appendfsync: 'always' } });
    return describe(server, `Redis ${await readRedisVersion(server.url)}`, 'ioredis');
  },
  async PostgreSQL() {
    const server = await startPostgres({ fsync: 'on', max_connections: MAX_CONNECTIONS });
    await server.admin.query(`CREATE TABLE accounts (id int PRIMARY KEY, balance int);
      INSERT INTO accounts SELECT generate_series(1, ${ACCOUNTS}), 0; ANALYZE accounts`);
    await server.admin.query(fenceTableSql('postgres'));
    return describe(server, `PostgreSQL ${readProgramVersion('postgres')}`, 'pg');
  },
  async MariaDB() {
    const server = await startMariaDb(['--innodb-flush-log-at-trx-commit=1', `--max-connections=${MAX_CONNECTIONS}`]);
    return describe(server, `MariaDB ${readProgramVersion('mariadbd')}`, 'mysql2');
  },
  MongoDB: async () => describe(await startMongoDb(), `MongoDB ${MONGODB_VERSION}`, 'mongodb'),
  async ZooKeeper() {
    // npm installs packages without their scripts here, so the driver must be built.
    execFileSync(process.execPath, [join(import.meta.dirname, '../tools/setup.mjs'), 'zookeeper'], {
      stdio: 'inherit',
    });
    // With the ticks of the tests, sessions would end when the machine is busy.
    const server = await startZooKeeperServer({ tickMs: 2_000 });
    const name = `ZooKeeper ${/version: ([\d.]+)/.exec(await server.sendCommand('srvr'))?.[1]}`;
    return describe({ url: `zookeeper://${server.connect}`, stop: () => server.stop() }, name, 'zookeeper');
  },
  etcd: async () => describe(await startEtcd(), `etcd ${readProgramVersion('etcd')}`),
} satisfies Record<string, () => Promise<Server>>;

export type Database = keyof typeof durableServers;

/** Starts a primary and a standby that do not write to the disk. */
export async function startRedisWithStandby(): Promise<Server> {
  const primary = await startRedisServer({ config: { 'repl-diskless-sync': 'no' } });
  const standby = await startRedisServer({ config: { replicaof: `127.0.0.1 ${primary.port}` } });
  await primary.admin.set('ready', '');
  await primary.admin.wait(1, 60_000);
  await primary.admin.config('SET', 'min-replicas-to-write', 1);
  const stop = () => Promise.all([primary.stop(), standby.stop()]);
  return describe({ url: primary.url, stop }, `Redis ${await readRedisVersion(primary.url)}`, 'ioredis');
}

function describe(server: Omit<Server, 'versions'>, name: string, ...clients: string[]): Server {
  return { url: server.url, versions: [name, ...readPackageVersions(clients)], stop: () => server.stop() };
}
