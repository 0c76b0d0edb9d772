import { execFileSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { createConnection, type RowDataPacket } from 'mysql2/promise';
import { type LockBackend } from '../../../lib/core/contract/lock-backend.interface.js';
import { EtcdBackend } from '../../../lib/entries/etcd.js';
import { MongoBackend } from '../../../lib/entries/mongodb.js';
import { MysqlBackend } from '../../../lib/entries/mysql.js';
import { PostgresBackend } from '../../../lib/entries/postgres.js';
import { RedisBackend } from '../../../lib/entries/redis.js';
import { createCondaEnvironment, installFromCondaForge } from '../../../tools/conda-forge.mjs';
import { isCi, requireProgram, zooKeeperClassPath } from '../../../tools/requirements.mjs';
import { describeFullConformance } from '../../support/conformance/describe-full-conformance.js';
import type { FullSelection } from '../../support/conformance/full-fixture.interface.js';
import { expectVersion, versionsOf } from '../../support/repository/versions-page.js';
import { startEtcd } from '../../support/servers/etcd-server.js';
import { startMongoDb } from '../../support/servers/mongodb-server.js';
import { startMySql } from '../../support/servers/mysql-server.js';
import { startPostgres } from '../../support/servers/postgres-server.js';
import { startRedisServer } from '../../support/servers/redis-server.js';
import { ETCD_RESERVATION_DELAY_MS } from '../../support/suites/etcd-conformance.js';
import { readMinimalPermissions } from '../../support/suites/redis-conformance.js';

/** The cases that differ in what they ask of a server. The other cases of locks send the same requests. */
const SELECTION: FullSelection = {
  only: ['claims', { name: 'a contended counter loses no update, and fencing tokens rise' }],
  except: ['semaphore'],
};

/** No case wants a request to time out. */
const commandTimeoutMs = 30_000;

interface Running {
  /** As the server reports it. */
  readonly version: string;
  connect(): LockBackend;
  stop(): Promise<void>;
}

const SERVERS = [
  { name: 'Redis', start: (version: string) => redis('redis', version) },
  { name: 'Valkey', start: (version: string) => redis('valkey', version) },
  { name: 'PostgreSQL', start: postgres },
  {
    name: 'MySQL',
    start: mysql,
    skip: [{ test: 'notifications', reason: 'MySQL cannot notify its clients' }] as const,
  },
  { name: 'MongoDB', start: mongodb },
  { name: 'etcd', start: etcd, maxReservationDelayMs: ETCD_RESERVATION_DELAY_MS },
];
const BUILDS = SERVERS.flatMap((server) =>
  versionsOf(server.name, 'short check').map((version) => ({ ...server, version })),
);

describe.each(BUILDS)('$name $version', ({ start, version, ...fixture }) => {
  let server: Running;
  beforeAll(async () => {
    server = await start(version);
  });
  afterAll(() => server?.stop());

  it('is the version that the server reports', () => expectVersion(server.version, [version]));

  describeFullConformance({ ...fixture, connect: () => server.connect() }, { it: it.concurrent, ...SELECTION });
});

// The page speaks of CI. The machine of a developer may have other versions.
if (isCi) {
  it.each([
    ['Node.js', () => [process.execPath, '--version']],
    ['Redis', () => ['redis-server', '--version']],
    ['PostgreSQL', () => [requireProgram('postgres'), '--version']],
    ['PgBouncer', () => [requireProgram('pgbouncer'), '--version']],
    ['MariaDB', () => [requireProgram('mariadbd'), '--version']],
    ['etcd', () => [requireProgram('etcd'), '--version']],
    ['ZooKeeper', () => ['java', '-cp', zooKeeperClassPath, 'org.apache.zookeeper.version.VersionInfoMain']],
  ])('docs/versions.md has the version of %s that is installed', (name, command) => {
    const [program, ...args] = command();
    expectVersion(execFileSync(program!, args, { encoding: 'utf8' }), versionsOf(name, 'all tests'));
  });
}

async function redis(name: 'redis' | 'valkey', version: string): Promise<Running> {
  const folder = installFromCondaForge(`${name}-server`, version);
  const server = await startRedisServer({ program: join(folder, `bin/${name}-server`) });
  await server.admin.call('ACL', ...readMinimalPermissions());
  const url = `redis://locks:password@127.0.0.1:${server.port}`;
  const warnings: unknown[] = [];
  return {
    version: new RegExp(`^${name}_version:(.+)`, 'm').exec(await server.admin.info('server'))![1]!,
    connect: () => new RedisBackend({ url, commandTimeoutMs, onWarning: (warning) => warnings.push(warning) }),
    stop: async () => {
      await server.stop();
      expect(warnings).toEqual([]);
    },
  };
}

async function postgres(version: string): Promise<Running> {
  // Root starts the server as another user, who has no access to the cache in the home folder.
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-programs-'));
  chmodSync(folder, 0o755);
  createCondaEnvironment(join(folder, 'postgresql'), 'postgresql', version);
  const server = await startPostgres({ max_connections: 1_000 }, join(folder, 'postgresql/bin/postgres'));
  const { rows } = await server.admin.query<{ server_version: string }>('SHOW server_version');
  return {
    version: rows[0]!.server_version,
    connect: () => new PostgresBackend({ url: server.url, createTable: true, commandTimeoutMs }),
    stop: async () => {
      await server.stop();
      rmSync(folder, { recursive: true });
    },
  };
}

async function mysql(version: string): Promise<Running> {
  const server = await startMySql(version);
  const connection = await createConnection(server.url);
  const [rows] = await connection.query<RowDataPacket[]>('SELECT VERSION() AS version');
  await connection.end();
  return {
    version: String(rows[0]!['version']),
    connect: () => new MysqlBackend({ url: server.url, createTable: true, commandTimeoutMs }),
    stop: () => server.stop(),
  };
}

async function mongodb(version: string): Promise<Running> {
  const server = await startMongoDb({ version });
  return {
    version: String((await server.admin.command({ buildInfo: 1 }))['version']),
    connect: () => new MongoBackend({ client: server.client, commandTimeoutMs }),
    stop: () => server.stop(),
  };
}

async function etcd(version: string): Promise<Running> {
  const server = await startEtcd(undefined, {}, join(installFromCondaForge('etcd', version), 'bin/etcd'));
  return {
    version: (await server.request<{ version: string }>('/v3/maintenance/status', {})).version,
    connect: () => new EtcdBackend({ url: server.url, commandTimeoutMs }),
    stop: () => server.stop(),
  };
}
