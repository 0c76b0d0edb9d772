import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Cluster } from 'ioredis';
import { JobScheduler, LockManager, LockModule, LockService } from 'nestjs-locked';
import type { LockBackend } from 'nestjs-locked/backend';
import { EtcdBackend } from 'nestjs-locked/etcd';
import { MongoBackend } from 'nestjs-locked/mongodb';
import { MysqlBackend } from 'nestjs-locked/mysql';
import { PostgresBackend, postgresTableSql } from 'nestjs-locked/postgres';
import { RedisBackend } from 'nestjs-locked/redis';
import { fenceTableSql } from 'nestjs-locked/transactions';
import { ZooKeeperBackend } from 'nestjs-locked/zookeeper';
import mysql from 'mysql2/promise';
import type { CheckOutput } from '../../../lib/features/cli/json-output.interface.js';
import { requireNodeWithSqlite } from '../../../tools/requirements.mjs';
import { createApp } from '../../support/applications/apps.js';
import { Installation, pack } from '../../support/processes/installation.js';
import { startEtcd } from '../../support/servers/etcd-server.js';
import { startMariaDb } from '../../support/servers/mariadb-server.js';
import { startMongoDb } from '../../support/servers/mongodb-server.js';
import { startPostgres } from '../../support/servers/postgres-server.js';
import { startRedisCluster } from '../../support/servers/redis-cluster.js';
import { startRedisServer } from '../../support/servers/redis-server.js';
import type { TestServer } from '../../support/servers/test-server.js';
import { startZooKeeperServer } from '../../support/servers/zookeeper-server.js';
import { until } from '../../support/time/until.js';

/** Each form of a password contains `hunter2`, and every output is checked for that text. */
const PASSWORD = 'hunter2/@:#';
const ENCODED = encodeURIComponent(PASSWORD);
/** Leases that outlast a busy machine. */
const LEASE_MS = 60_000;

interface Output {
  readonly code: number;
  readonly stdout: string;
  /** The standard output and the standard error. */
  readonly all: string;
}

const full = new Installation();
const withNodeRedis = new Installation();
const withoutDrivers = new Installation();
const servers: TestServer[] = [];
let redis: Awaited<ReturnType<typeof startRedisServer>>;
let postgres: Awaited<ReturnType<typeof startPostgres>>;
let zooKeeper: Awaited<ReturnType<typeof startZooKeeperServer>>;

beforeAll(async () => {
  const tarball = pack(full.folder);
  full.installWithoutPeers(tarball, ['ioredis', 'mongodb', 'mysql2', 'pg', 'zookeeper']);
  withNodeRedis.installWithoutPeers(tarball, ['redis']);
  withoutDrivers.installWithoutPeers(tarball, []);
  [redis, postgres, zooKeeper] = await Promise.all([
    stopLater(
      startRedisServer({
        config: { requirepass: 'hunter2', appendonly: 'yes', unixsocket: join(full.folder, 'redis.sock') },
      }),
    ),
    stopLater(startPostgres()),
    stopLater(startZooKeeperServer({ config: { maxSessionTimeout: 2 * LEASE_MS } })),
  ]);
  await redis.admin.acl('SETUSER', 'shop', 'on', `>${PASSWORD}`, '~*', '&*', '+@all');
  await postgres.admin.query(`CREATE ROLE "needs a password" SUPERUSER LOGIN PASSWORD '${PASSWORD}'`);
  await postgres.admin.query(postgresTableSql('shop'));
});
afterAll(async () => {
  await Promise.all(servers.map((server) => server.stop()));
  for (const installation of [full, withNodeRedis, withoutDrivers]) installation.remove();
});

const getRedisUrl = (credentials = `shop:${ENCODED}`): string => redis.url.replace('//', `//${credentials}@`);
const getPostgresUrl = (password = ENCODED): string =>
  postgres.url.replace('postgres@', `needs%20a%20password:${password}@`);

// No test of this file is concurrent, because Jest refuses to load a driver after any concurrent test has ended.
describe('the installed command beside an application', () => {
  it.each<[string, () => { backend: LockBackend; env: NodeJS.ProcessEnv }]>([
    [
      'Redis',
      () => ({
        backend: new RedisBackend({ url: getRedisUrl(), prefix: 'shop' }),
        env: { NESTJS_LOCKED_URL: getRedisUrl(), NESTJS_LOCKED_PREFIX: 'shop' },
      }),
    ],
    [
      'PostgreSQL',
      () => ({
        backend: new PostgresBackend({ url: postgres.url, table: 'shop' }),
        env: { NESTJS_LOCKED_URL: getPostgresUrl(), NESTJS_LOCKED_TABLE: 'shop' },
      }),
    ],
    [
      'ZooKeeper',
      () => ({
        backend: new ZooKeeperBackend({
          connect: `${zooKeeper.connect}/chroot`,
          root: '/shop',
          auth: { user: 'shop', password: PASSWORD },
          sessionTimeoutMs: 2 * LEASE_MS,
        }),
        env: {
          NESTJS_LOCKED_URL: `zookeeper://shop:${ENCODED}@${zooKeeper.connect},${zooKeeper.connect}/chroot`,
          NESTJS_LOCKED_PREFIX: '/shop',
        },
      }),
    ],
  ])('checks, finds a hanging holder, and releases it on %s', async (_, prepare) => {
    const { backend, env } = prepare();
    const expectOutput = async (args: string[], code: number, pattern: RegExp, input = ''): Promise<void> => {
      expect(await run(args, { env, input })).toMatchObject({ code, all: expect.stringMatching(pattern) });
    };
    await expectOutput(['check', '--strict'], 0, /records/);
    await expectOutput(['status'], 0, /Nothing is stored here/);

    const app = await createApp({ imports: [LockModule.forRoot({ backend, leaseMs: LEASE_MS })] });
    try {
      await app.init();
      const locks = app.get(LockService);
      await app.get(JobScheduler).set('nightly-report', { cron: '0 0 1 1 *' }, () => undefined);
      await locks.acquire('order:7', { operation: 'Orders.ship' });
      const waiting = locks.acquire('order:7', { waitMs: Infinity });
      void waiting.catch(() => undefined);
      await until('status names the holder', async () => {
        const { code, stdout } = await run(['status', '--json'], { env });
        // No call has failed, so the hold is only a notice.
        return code === 0 && stdout.includes('`Orders.ship`') && stdout.includes('`order:7`');
      });
      await expectOutput(['list'], 0, /order:7 .*Orders\.ship/);
      await expectOutput(['jobs'], 0, /nightly-report/);
      const { holders } = await locks.inspect('order:7');
      const inspected = await run(['inspect', 'order:7', '--json'], { env });
      expect(JSON.parse(inspected.stdout)).toMatchObject({ holders: holders.map(({ claim }) => ({ claim })) });

      await expectOutput(['release', 'order:7'], 1, /Orders\.ship.*\[y\/N]/s, 'n\n');
      expect((await locks.inspect('order:7')).holders.map(({ claim }) => claim)).toEqual([holders[0]?.claim]);
      await expectOutput(['release', 'order:7', '--yes'], 0, /order:7/);
      expect((await locks.inspect('order:7')).holders.map(({ claim }) => claim)).not.toContain(holders[0]?.claim);
    } finally {
      await app.close();
    }
  });

  it('checks and lists on etcd', async () => {
    const { url } = await stopLater(startEtcd());
    await expectCheckAndList(new EtcdBackend({ url, prefix: 'shop/' }), url.replace('http', 'etcd'), '--prefix=shop/');
  });

  it('checks and lists on MongoDB', async () => {
    const { url } = await stopLater(startMongoDb());
    await expectCheckAndList(new MongoBackend({ url, collection: 'shop' }), url, '--table=shop');
    await expectCheckAndList(new MongoBackend({ url, database: 'shop' }), url.replace('/test', '/'), '--database=shop');
  });

  it('checks and lists on MariaDB, and leaves its fence table empty', async () => {
    const { url } = await stopLater(startMariaDb());
    const backend = new MysqlBackend({ url, table: 'shop', createTable: true });
    await expectCheckAndList(backend, url.replace('mysql', 'mariadb'), '--table=shop');
    const connection = await mysql.createConnection(url);
    try {
      await connection.query(fenceTableSql('mysql', 'fences'));
      expect(await run(['check', '--url', url, '--table=shop', '--fence-table=fences'])).toMatchObject({ code: 0 });
      expect((await connection.query('SELECT * FROM fences'))[0]).toEqual([]);
    } finally {
      await connection.end();
    }
  });
});

describe('the installed command', () => {
  it('checks an SQLite file', async () => {
    const file = join(full.folder, 'locks.sqlite');
    writeFileSync(file, '');
    const env = { PATH: dirname(requireNodeWithSqlite()) };
    expect(await run(['check', '--url', `sqlite:${file}`], { env })).toMatchObject({ code: 0 });
  });

  it('works with the package redis instead of ioredis, also on a Unix socket', async () => {
    const socketUrl = `redis+unix://${join(full.folder, 'redis.sock')}?username=shop&password=${ENCODED}`;
    for (const url of [getRedisUrl(), socketUrl]) {
      expect(await run(['check', '--strict', '--url', url], { installation: withNodeRedis })).toMatchObject({
        code: 0,
      });
    }
  });

  it('has its help without Nest and without drivers, and says which driver to install', async () => {
    const installation = withoutDrivers;
    expect(readdirSync(join(installation.folder, 'node_modules')).filter((name) => !name.startsWith('.'))).toEqual([
      'nestjs-locked',
    ]);
    expect(await run(['--help'], { installation })).toMatchObject({ code: 0, all: expect.stringContaining('release') });
    expect((await run(['--version'], { installation })).stdout).toContain(installation.versionOf('nestjs-locked'));
    for (const [scheme, driver] of Object.entries({ redis: 'ioredis or redis', postgres: 'pg', mysql: 'mysql2' })) {
      expect(await run(['list', '--url', `${scheme}://host`], { installation })).toMatchObject({
        code: 2,
        all: expect.stringContaining(`The package ${driver} is not installed. Run the command in the folder`),
      });
    }
  });

  it('passes the options about durability to Redis, and refuses them for other servers', async () => {
    const { url } = await stopLater(startRedisServer());
    expect(await check(['--strict', '--url', url])).toEqual({
      code: 1,
      problems: [expect.stringMatching(/appendonly/)],
    });
    expect(await check(['--strict', '--url', url, '--accept-loss-on-restart'])).toEqual({ code: 0, problems: [] });
    expect((await run(['check', '--url', url, '--min-replicas', '1'])).all).toContain('fewer standbys');
    expect(await run(['check', '--url', postgres.url, '--min-replicas', '1'])).toMatchObject({ code: 2 });
  });

  it('warns about a Redis that evicts keys, and fails for a missing permission', async () => {
    const config = { appendonly: 'yes', maxmemory: '100mb', 'maxmemory-policy': 'allkeys-lru' };
    const { url, admin } = await stopLater(startRedisServer({ config }));
    expect(await check(['--url', url])).toEqual({ code: 0, problems: [expect.stringMatching(/^warning.*noeviction/)] });
    expect((await admin.keys('*')).filter((key) => key.includes('check'))).toEqual([]);
    await admin.config('SET', 'maxmemory-policy', 'noeviction');
    // Only locks that compete need this command.
    await admin.acl('SETUSER', 'default', '-pubsub');
    expect(await check(['--url', url])).toEqual({ code: 1, problems: [expect.stringMatching(/^failed.*\+pubsub/)] });
  });

  it('removes a job through any node of a Redis Cluster, with both drivers', async () => {
    const cluster = await startRedisCluster();
    const backend = new RedisBackend({
      client: new Cluster(cluster.startupNodes, { lazyConnect: true }),
      onWarning: () => undefined,
    });
    const value = JSON.stringify({
      format: 1,
      revision: 1,
      cursor: 0,
      schedule: 'every 1000',
      running: [],
      recent: [],
    });
    try {
      for (const [index, { url }] of cluster.nodes.entries()) {
        await backend.records.write(`job/old ${index}`, { value, ttlMs: 600_000 }, undefined);
        const installation = index === 0 ? withNodeRedis : full;
        expect(await run(['remove-job', `old ${index}`, '--url', url], { installation })).toMatchObject({ code: 0 });
        expect((await backend.records.read(`job/old ${index}`))?.value).toContain('"schedule":null');
      }
    } finally {
      await backend.close();
      await cluster.stop();
    }
  });

  it('uses the kind of Redis client that it is asked for, or says that it cannot know', async () => {
    const cluster = await startRedisCluster(1);
    const { url, admin } = cluster.nodes[0]!;
    await admin.config('SET', 'appendonly', 'yes');
    const connections = { standalone: { url }, cluster: { client: new Cluster([url], { lazyConnect: true }) } };
    try {
      for (const [kind, connection] of Object.entries(connections)) {
        const backend = new RedisBackend({ ...connection, onWarning: () => undefined });
        await backend.claim({ key: kind, id: 'x', maxHolders: 1, leaseMs: 600_000 }).attempt({ enqueue: false });
        await backend.close();
        const { all } = await run(['inspect', kind, '--json', '--url', url, '--redis-client', kind]);
        expect(JSON.parse(all)).toMatchObject({ holders: [{}] });
      }
      expect((await run(['inspect', 'standalone', '--url', url])).all).toMatch(
        /cannot know.*only for a cluster client/,
      );
      expect(await run(['check', '--url', url])).toMatchObject({
        code: 2,
        all: expect.stringContaining('Pass --redis-client'),
      });
      expect(await run(['check', '--strict', '--url', url, '--redis-client', 'standalone'])).toMatchObject({ code: 1 });
      expect(await run(['check', '--strict', '--url', url, '--redis-client', 'cluster'])).toMatchObject({ code: 0 });
    } finally {
      await cluster.stop();
    }
  });

  it('fails for a missing table and an unsafe fence table, and changes neither', async () => {
    const { url, admin } = postgres;
    expect(await check(['--url', url])).toEqual({
      code: 1,
      problems: [expect.stringMatching(/^failed.*the table does not exist.*--table/)],
    });
    await admin.query(`${postgresTableSql('other')}; ${fenceTableSql('postgres', 'fences')}`);
    const args = ['--url', url, '--table=other', '--fence-table=fences'];
    expect(await check(args)).toEqual({ code: 0, problems: [] });
    expect((await admin.query('SELECT * FROM fences')).rows).toEqual([]);
    await admin.query('ALTER TABLE fences DROP CONSTRAINT fences_pkey');
    expect(await check(args)).toEqual({ code: 1, problems: [expect.stringMatching(/^failed.*primary key/)] });
  });

  it('prints no wrong or malformed password', async () => {
    for (const [url, message] of [
      [getRedisUrl(`shop:${ENCODED}x`), 'login refused'],
      [getPostgresUrl(`${ENCODED}x`), 'login refused'],
      [getPostgresUrl('12/hunter2'), 'malformed'],
      // The server quotes the name of the database.
      [
        getPostgresUrl()
          .replace(/postgres$/, 'hunter2?password=hunter2')
          .replace('needs%20a%20password', 'postgres'),
        '***',
      ],
    ] as const) {
      expect(await run(['list', '--url', url])).toMatchObject({ code: 2, all: expect.stringContaining(message) });
      expect((await run(['check', '--json', '--url', url])).stdout).toContain(message);
    }
  });

  it.each(['redis', 'postgres', 'zookeeper'])('exits with 3 if %s does not respond', async (scheme) => {
    const url = `${scheme}://shop:${ENCODED}@127.0.0.1:1`;
    const outputs = await Promise.all(['status', 'check'].map((command) => run([command, '--url', url])));
    expect(outputs).toMatchObject([{ code: 3 }, { code: 3 }]);
  });
});

async function stopLater<Server extends TestServer>(starting: Promise<Server>): Promise<Server> {
  servers.push(await starting);
  return starting;
}

/** Runs the command as `npx` does, and checks that it prints no password. */
async function run(args: readonly string[], { installation = full, env = {}, input = '' } = {}): Promise<Output> {
  const { folder } = installation;
  const options = { cwd: folder, env: { PATH: process.env['PATH'], ...env }, timeout: 120_000 };
  const child = spawn(join(folder, 'node_modules/.bin/nestjs-locked'), args, options);
  child.stdin.on('error', () => undefined).end(input);
  const [stdout, stderr, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  const all = `${stdout}${stderr}`;
  expect(all).not.toContain('hunter2');
  return { code: code as number, stdout, all };
}

/** Runs `check`, and returns the result and the message of each check that did not pass. */
async function check(args: readonly string[]): Promise<{ code: number; problems: string[] }> {
  const { code, stdout } = await run(['check', '--json', ...args]);
  const { checks } = JSON.parse(stdout) as CheckOutput;
  const problems = checks.filter(({ result }) => result !== 'passed');
  return { code, problems: problems.map(({ result, message }) => `${result}: ${message}`) };
}

async function expectCheckAndList(backend: LockBackend, url: string, namespaceOption: string): Promise<void> {
  const locks = new LockManager({ backend, leaseMs: LEASE_MS });
  try {
    await locks.acquire('order:7');
    expect(await check(['--url', url, namespaceOption])).toEqual({ code: 0, problems: [] });
    const { stdout } = await run(['list', '--json', '--url', url, namespaceOption]);
    expect(JSON.parse(stdout)).toMatchObject({ locks: [{ key: 'order:7' }] });
  } finally {
    await locks.close();
  }
}
