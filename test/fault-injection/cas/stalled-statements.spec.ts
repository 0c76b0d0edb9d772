import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import mysql from 'mysql2/promise';
import pg from 'pg';
import { MysqlPool } from '../../../lib/backends/mysql/mysql-pool.js';
import { cancelStatements } from '../../../lib/backends/postgres/cancel-statements.js';
import { PostgresPool } from '../../../lib/backends/postgres/postgres-pool.js';
import { type MariaDbServer, startMariaDb } from '../../support/mariadb-server.js';
import { startPgbouncer } from '../../support/pgbouncer.js';
import { type PostgresServer, startPostgres } from '../../support/postgres-server.js';
import { afterTest, captureError, closeAfterTest, stallConnections, startProxy } from '../../support/store-setup.js';
import { until } from '../../support/until.js';

const SETTINGS = { timeoutMs: 500, createTableSql: undefined };
/** The connections of a pool, and the one that cancels statements. */
const MAX_SESSIONS = 11;
const WAIT_MS = 30_000;

type Pool = PostgresPool | MysqlPool;

function run(pool: Pool, text: string): Promise<unknown> {
  return pool.run({ text, values: [] });
}

/** Sends four times as many statements as a pool has connections. Each of them must fail. */
async function runUntilTimeouts(pool: Pool, text: string, countStalled: () => Promise<number>): Promise<void> {
  for (let round = 0; round < 4; round += 1) {
    const results = await Promise.allSettled(Array.from({ length: 10 }, () => run(pool, text)));
    expect(results.filter(({ status }) => status === 'fulfilled')).toEqual([]);
    expect(await countStalled()).toBeLessThanOrEqual(MAX_SESSIONS);
  }
}

async function expectRecovery(pool: Pool, countStalled: () => Promise<number>): Promise<void> {
  await until('the server has ended the statements', async () => (await countStalled()) === 0, WAIT_MS);
  await until('the pool works again', () => run(pool, 'SELECT 1'), WAIT_MS);
}

/** Lets all connections of the pool die in silence while each of them is needed for a statement. */
async function expectRecoveryFromDrop(open: (port: number) => Pool, port: number, sleepSql: string): Promise<void> {
  const proxy = await startProxy(port);
  const pool = open(proxy.port);
  const runOnAll = (text: string): Promise<unknown>[] =>
    Array.from({ length: pool.maxConcurrentStatements }, () => run(pool, text));
  await until('the connections are open', () => Promise.all(runOnAll(sleepSql)), WAIT_MS);
  stallConnections(proxy);
  await Promise.allSettled(runOnAll('SELECT 1'));
  await until('the pool works again', () => Promise.all(runOnAll('SELECT 1')), WAIT_MS);
}

describe('statements that time out on PostgreSQL', () => {
  let server: PostgresServer;
  beforeAll(async () => {
    server = await startPostgres({
      synchronous_standby_names: 'away',
      synchronous_commit: 'local',
      wal_level: 'replica',
      max_wal_senders: 1,
    });
    await server.admin.query('CREATE TABLE writes (id int)');
  });
  afterAll(() => server.stop());

  const open = (source: string | pg.Pool): PostgresPool => closeAfterTest(new PostgresPool({ source, ...SETTINGS }));
  const createPool = (config: pg.PoolConfig = {}): pg.Pool => {
    const pool = server.pool(config);
    afterTest(() => pool.end());
    return pool;
  };
  const startPooler = async (): Promise<string> => {
    const pooler = await startPgbouncer(server, 3);
    afterTest(() => pooler.stop());
    return pooler.url;
  };
  const countStalled = async (): Promise<number> => {
    const sql = `SELECT FROM pg_stat_activity WHERE state = 'active' AND query LIKE '%stalled' AND pid <> pg_backend_pid()`;
    return (await server.admin.query(sql)).rows.length;
  };

  it.each([
    ['its own pool', () => server.url],
    ['the pool of the application', () => createPool()],
    ['a pool with query_timeout', () => createPool({ query_timeout: 100 })],
    ['PgBouncer', startPooler],
  ])('are canceled, and fail although they commit, while the standby is away: %s', async (_name, getSource) => {
    const pool = open(await getSource());
    const sql = `INSERT INTO writes SELECT length(set_config('synchronous_commit', 'on', true)) AS stalled`;
    await runUntilTimeouts(pool, sql, countStalled);
    await expectRecovery(pool, countStalled);
  });

  it('keep their connections while the server cannot end them, and leave half of a pool to the application', async () => {
    const shared = createPool();
    const pool = open(shared);
    await server.admin.query(`CREATE TABLE gate AS SELECT false AS open;
      CREATE FUNCTION ignore_cancels() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
        FOR i IN 1..60 LOOP BEGIN
          FOR j IN 1..20 LOOP IF (SELECT open FROM gate) THEN RETURN; END IF; PERFORM pg_sleep(0.1); END LOOP;
        EXCEPTION WHEN query_canceled THEN NULL; END; END LOOP; END $$`);
    await runUntilTimeouts(pool, 'SELECT ignore_cancels() AS stalled', countStalled);
    expect(await countStalled()).toBeLessThanOrEqual(5);
    expect(pool.availableConcurrency).toBe(1);
    await shared.query('UPDATE gate SET open = true');
    await expectRecovery(pool, countStalled);
    await until('all connections are available again', () => pool.availableConcurrency === 5, WAIT_MS);
  });

  it('leave half of a pool to the application if two stores share it', async () => {
    const shared = createPool();
    const openPatient = (): PostgresPool =>
      closeAfterTest(new PostgresPool({ ...SETTINGS, source: shared, timeoutMs: WAIT_MS }));
    const [first, second] = [openPatient(), openPatient()];
    const sql = `SELECT count(*) AS running, pg_sleep(0.1) FROM pg_stat_activity
      WHERE state = 'active' AND query LIKE '%AS running%'`;
    const countRunning = async (pool: PostgresPool): Promise<number> =>
      Number((await pool.run<pg.QueryResult>({ text: sql, values: [] })).rows[0].running);
    const counts = [first, second].flatMap((pool) => Array.from({ length: 10 }, () => countRunning(pool)));
    expect(Math.max(...(await Promise.all(counts)))).toBeLessThanOrEqual(5);
    await second.close();
    expect(first.maxConcurrentStatements).toBe(5);
  });

  it.each([
    ['another user', { user: 'other' }],
    ['a WAL sender', { replication: 'database' }],
  ])('are not mistaken for %s with the same process id', async (_name, config) => {
    await server.admin.query('DROP ROLE IF EXISTS other; CREATE ROLE other LOGIN');
    const other = await createPool(config as pg.PoolConfig).connect();
    const { rows } = await other.query('SELECT pg_backend_pid() AS pid');
    await other.query('BEGIN');
    const shared = createPool();
    const client = Object.assign(await shared.connect(), { processID: rows[0].pid });
    const running = await cancelStatements(shared, [client], WAIT_MS);
    for (const each of [client, other]) each.release(true);
    expect(running.length).toBe(0);
  });

  it('are rare in a busy process, because a statement does not wait for a new connection', async () => {
    const getUrl = (port: number): string => server.url.replace(String(server.port), String(port));
    const openAt = (port: number): Pool => new PostgresPool({ ...SETTINGS, source: getUrl(port), timeoutMs: WAIT_MS });
    await expectHandOver(openAt, server.port);
  });

  it('give up their connections if those have died in silence', async () => {
    const openAt = (port: number): Pool => open(server.url.replace(String(server.port), String(port)));
    await expectRecoveryFromDrop(openAt, server.port, 'SELECT pg_sleep(0.1)');
  });

  it('do not pile up in the queue of an exhausted pool', async () => {
    const shared = createPool({ max: 8 });
    const held = await Promise.all(Array.from({ length: 8 }, () => shared.connect()));
    const pool = closeAfterTest(new PostgresPool({ ...SETTINGS, source: shared, timeoutMs: 20 }));
    for (let round = 0; round < 20; round += 1) {
      await Promise.all(Array.from({ length: 10 }, () => captureError(run(pool, 'SELECT 1'))));
    }
    const { waitingCount } = shared;
    for (const client of held) client.release();
    expect(waitingCount).toBeLessThan(20);
    await until('the pool works again', () => run(pool, 'SELECT 1'), WAIT_MS);
  });

  it('do not include those that only waited for a blocked event loop', async () => {
    await expectSuccessInSlices(new PostgresPool({ ...SETTINGS, source: server.url, timeoutMs: 1_500 }));
  });
});

describe('statements that time out on MariaDB', () => {
  let server: MariaDbServer;
  let admin: mysql.Connection;
  beforeAll(async () => {
    server = await startMariaDb(['--log-bin=binlog']);
    admin = await mysql.createConnection({ uri: server.url, multipleStatements: true });
    await admin.query(
      `CREATE TABLE writes (id int); CREATE USER app@'127.0.0.1'; GRANT ALL ON test.* TO app@'127.0.0.1'`,
    );
  });
  afterAll(async () => {
    await admin.end();
    await server.stop();
  });

  const getUrl = (): string => server.url.replace('root@', 'app@');
  const open = (source: MysqlPool['settings']['source']): MysqlPool =>
    closeAfterTest(new MysqlPool({ source, ...SETTINGS }));
  const createPool = (): Exclude<MysqlPool['settings']['source'], string> => {
    const pool = mysql.createPool(getUrl());
    afterTest(() => pool.end());
    return pool.pool;
  };
  const countStalled = async (): Promise<number> => {
    const sql = `SELECT 1 FROM information_schema.processlist WHERE info LIKE '%stalled' AND id <> CONNECTION_ID()`;
    return (await admin.query<mysql.RowDataPacket[]>(sql))[0].length;
  };

  it.each([
    ['its own pool', getUrl],
    ['the pool of the application', createPool],
    [
      'connection ids that a proxy has made up',
      () => createPool().on('connection', (each) => (each.threadId += 1_000)),
    ],
  ])('are killed: %s', async (_name, getSource) => {
    const pool = open(getSource());
    await runUntilTimeouts(pool, 'SELECT SLEEP(600) AS stalled', countStalled);
    await expectRecovery(pool, countStalled);
  });

  it('keep their connections while they wait for a semi-synchronous replica', async () => {
    const pool = open(getUrl());
    await admin.query(`SET GLOBAL rpl_semi_sync_master_timeout = 60000, GLOBAL rpl_semi_sync_master_enabled = 1`);
    await runUntilTimeouts(pool, 'INSERT INTO writes SELECT 1 AS stalled', countStalled);
    await admin.query('SET GLOBAL rpl_semi_sync_master_enabled = 0');
    await expectRecovery(pool, countStalled);
  });

  it('give up their connections if those have died in silence', async () => {
    const openAt = (port: number): Pool => open(getUrl().replace(String(server.port), String(port)));
    await expectRecoveryFromDrop(openAt, server.port, 'SELECT SLEEP(0.1)');
  });

  it('are rare in a busy process, because a connection of the application is prepared only once', async () => {
    const shared = mysql.createPool({ uri: getUrl(), connectionLimit: 1 });
    afterTest(() => shared.end());
    const pool = closeAfterTest(new MysqlPool({ ...SETTINGS, source: shared.pool, timeoutMs: WAIT_MS }));
    const countSets = (): Promise<unknown> => run(pool, `SHOW SESSION STATUS LIKE 'Com_set_option'`);
    expect(await countSets()).toEqual(await countSets());
    // The application gets its own timeout back, both from the free connections and from the queue of the pool.
    const readTimeout = async (): Promise<unknown> => (await shared.query('SELECT @@innodb_lock_wait_timeout AS s'))[0];
    expect(await readTimeout()).toEqual([{ s: 50 }]);
    expect((await Promise.all([countSets(), readTimeout()]))[1]).toEqual([{ s: 50 }]);
  });

  it('are rare in a busy process, because a statement does not wait for a new connection', async () => {
    const openAt = (port: number): Pool =>
      new MysqlPool({ ...SETTINGS, source: getUrl().replace(String(server.port), String(port)), timeoutMs: WAIT_MS });
    await expectHandOver(openAt, server.port);
  });

  it('open new connections in place of those that were started while the server did not answer', async () => {
    const proxy = await startProxy(server.port);
    proxy.toClient.blackHole();
    const pool = open(getUrl().replace(String(server.port), String(proxy.port)));
    await runUntilTimeouts(pool, 'SELECT 1', countStalled);
    proxy.toClient.forward();
    await expectRecovery(pool, countStalled);
  });

  it('do not include those that only waited for a blocked event loop', async () => {
    await expectSuccessInSlices(new MysqlPool({ ...SETTINGS, source: server.url, timeoutMs: 1_500 }));
  });
});

/** Sends two statements on a pool with one open connection, while no other connection can be opened. */
async function expectHandOver(open: (port: number) => Pool, port: number): Promise<void> {
  const sockets: Socket[] = [];
  const gate = createServer((socket) => {
    const isFirst = sockets.push(socket.on('error', () => undefined)) === 1;
    if (isFirst) socket.pipe(connect(port, '127.0.0.1').on('error', () => undefined)).pipe(socket);
  });
  await once(gate.listen(0, '127.0.0.1'), 'listening');
  const pool = open((gate.address() as AddressInfo).port);
  try {
    await run(pool, 'SELECT 1');
    await expect(Promise.all([run(pool, 'SELECT 1'), run(pool, 'SELECT 1')])).resolves.toHaveLength(2);
  } finally {
    gate.close();
    for (const socket of sockets) socket.destroy();
    await pool.close();
  }
}

/** Blocks the event loop for longer than the timeout, first while the pool connects, and then during a statement. */
async function expectSuccessInSlices(pool: Pool): Promise<void> {
  closeAfterTest(pool);
  for (let statement = 0; statement < 2; statement += 1) {
    const running = run(pool, 'SELECT 1');
    await new Promise(setImmediate);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, pool.settings.timeoutMs + 100);
    await expect(running).resolves.toBeDefined();
  }
}
