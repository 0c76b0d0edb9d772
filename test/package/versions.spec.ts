import { execFileSync } from 'node:child_process';
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { createConnection, type RowDataPacket } from 'mysql2/promise';
import { MongoBackend } from '../../lib/backends/mongodb/index.js';
import { MysqlBackend } from '../../lib/backends/mysql/index.js';
import { PostgresBackend } from '../../lib/backends/postgres/index.js';
import { describeBackendConformance } from '../../lib/testing/conformance/index.js';
import { type LockBackend } from '../../lib/core/lock-backend.interface.js';
import { RedisBackend } from '../../lib/backends/redis/index.js';
import { isCi, requireProgram, zooKeeperClassPath } from '../../tools/requirements.mjs';
import { installFromCondaForge } from '../support/conda-forge.js';
import { limitConcurrency } from '../support/limit-concurrency.js';
import { readMinimalPermissions } from '../support/suites/redis-conformance.js';
import { MONGODB_VERSION, startMongoDb } from '../support/mongodb-server.js';
import { startMySql } from '../support/mysql-server.js';
import { startPostgres } from '../support/postgres-server.js';
import { startRedisServer } from '../support/redis-server.js';
import { readPackageJson } from '../support/source.js';
import { PEER_APPLICATIONS } from './peer-applications.js';
import { versionsOf } from './versions-page.js';

const COLUMN = process.env['VERSIONS'] === 'by-hand' ? 'by hand' : 'short check';

/** Cases of the conformance suite that differ in what they ask of a server. */
const CASES = [
  'a contended counter loses no update, and',
  ...['a waiter is notified when it is granted', 'an evicted holder', 'sequences rise over an empty queue'],
  ...['the claim of a silent holder expires', 'an expired claim cannot be renewed'],
  ...['inspect returns holders and waiters', 'list returns the keys', 'reports returns'],
];

interface Running {
  /** As the server reports it. */
  readonly version: string;
  connect(): LockBackend;
  stop(): Promise<void>;
}

const SERVERS = [
  { name: 'Redis', from: 'redis-server', start: (folder: string) => redis(folder, 'redis') },
  { name: 'Valkey', from: 'valkey-server', start: (folder: string) => redis(folder, 'valkey') },
  { name: 'PostgreSQL', from: 'postgresql', start: postgres },
  { name: 'MySQL', from: 'mysql-server', start: mysql },
  { name: 'MongoDB', from: 'mongodb', start: (_: string, version: string) => mongodb(version) },
];
const BUILDS = SERVERS.flatMap((server) => versionsOf(server.name, COLUMN).map((version) => ({ ...server, version })));

describe.each(BUILDS)('$name $version', ({ name, from, start, version }) => {
  const inLane = limitConcurrency(4);
  let server: Running;
  beforeAll(async () => {
    server = await start(installFromCondaForge(from, version), version);
  });
  afterAll(() => server?.stop());

  it('is the version that the server reports', () => expectVersion(server.version, [version]));

  // MySQL cannot notify its clients.
  const cases = CASES.filter((title) => name !== 'MySQL' || !title.includes('is notified'));
  describeBackendConformance(
    { name, connect: () => server.connect(), leaseMs: 1_000 },
    {
      it: (title, run) => it.concurrent(title, () => inLane(run)),
      only: new RegExp(`^(?!.*\\[limit).*(${cases.join('|')})`),
    },
  );
});

describe('docs/versions.md', () => {
  const { devDependencies } = readPackageJson();

  const peers = [
    'ioredis',
    'redis',
    'pg',
    'mysql2',
    'mongodb',
    'cron',
    '@nestjs/schedule',
    '@nestjs/terminus',
    '@opentelemetry/api',
  ];

  it.each([...peers, 'zookeeper'])('has the version of %s that the tests use', (name) => {
    expectVersion(devDependencies[name]!, versionsOf(name, 'all tests'));
  });

  it('has the version of MongoDB that the tests use', () => {
    expectVersion(MONGODB_VERSION, versionsOf('MongoDB', 'all tests'));
  });

  it('has the version of Nest that the tests use', () => {
    expectVersion(devDependencies['@nestjs/core']!, versionsOf('Nest', 'all tests'));
  });

  it.each(['Nest', ...peers, 'better-sqlite3'])('has the versions of %s that the short check runs', (name) => {
    const installed = PEER_APPLICATIONS.map(({ nest, dependencies }) => (name === 'Nest' ? nest : dependencies[name]!));
    // These versions are only installed: redis 4 is refused, and the others would have to be compiled.
    const run = installed.filter((version) => !/^(redis@4|better-sqlite3@(9|11|12))\./.test(`${name}@${version}`));
    const minors = run.map((version) => version.replace(/\.\d+$/, ''));
    const ofAllTests = versionsOf(name, 'all tests');
    expect(versionsOf(name, 'short check')).toEqual(minors.filter((minor) => !ofAllTests.includes(minor)));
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
    ])('has the version of %s that is installed', (name, command) => {
      const [program, ...args] = command();
      expectVersion(execFileSync(program!, args, { encoding: 'utf8' }), versionsOf(name, 'all tests'));
    });
  }
});

/** Expects that one version is listed, and that the first version in the text begins with its numbers. */
function expectVersion(text: string, listed: readonly string[]): void {
  const numbers = /\d+(\.\d+)+/.exec(text)?.[0].split('.') ?? [];
  expect([numbers.slice(0, listed[0]?.split('.').length).join('.')]).toEqual(listed);
}

async function redis(folder: string, name: 'redis' | 'valkey'): Promise<Running> {
  const server = await startRedisServer({ program: join(folder, `bin/${name}-server`) });
  await server.admin.call('ACL', ...readMinimalPermissions());
  const url = `redis://locks:password@127.0.0.1:${server.port}`;
  const warnings: unknown[] = [];
  return {
    version: new RegExp(`^${name}_version:(.+)`, 'm').exec(await server.admin.info('server'))![1]!,
    connect: () => new RedisBackend({ url, commandTimeoutMs: 5_000, onWarning: (warning) => warnings.push(warning) }),
    stop: async () => {
      await server.stop();
      expect(warnings).toEqual([]);
    },
  };
}

async function postgres(folder: string): Promise<Running> {
  // A copy, because root starts the server as another user, who may have no access to the repository.
  const copy = mkdtempSync(join(tmpdir(), 'nestjs-locked-programs-'));
  chmodSync(copy, 0o755);
  execFileSync('cp', ['-Rp', ...['bin', 'lib', 'share'].map((part) => join(folder, part)), copy]);
  const server = await startPostgres({}, join(copy, 'bin/postgres'));
  const pool = server.pool({ max: 50 });
  const { rows } = await server.admin.query<{ server_version: string }>('SHOW server_version');
  return {
    version: rows[0]!.server_version,
    connect: () => new PostgresBackend({ pool, createTable: true }),
    stop: async () => {
      await pool.end();
      await server.stop();
      rmSync(copy, { recursive: true });
    },
  };
}

async function mysql(folder: string): Promise<Running> {
  const server = await startMySql(join(folder, 'bin/mysqld'));
  const connection = await createConnection(server.url);
  const [rows] = await connection.query<RowDataPacket[]>('SELECT VERSION() AS version');
  await connection.end();
  return {
    version: String(rows[0]!['version']),
    connect: () => new MysqlBackend({ url: server.url, createTable: true }),
    stop: () => server.stop(),
  };
}

async function mongodb(version: string): Promise<Running> {
  const server = await startMongoDb({ version });
  return {
    version: String((await server.admin.command({ buildInfo: 1 }))['version']),
    connect: () => new MongoBackend({ client: server.client }),
    stop: () => server.stop(),
  };
}
