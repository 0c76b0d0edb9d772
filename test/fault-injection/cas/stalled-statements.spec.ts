import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { Connection } from 'mysql2';
import mysql from 'mysql2/promise';
import pg from 'pg';
import { MysqlPool } from '../../../lib/backends/mysql/mysql-pool.js';
import { cancelStatements } from '../../../lib/backends/postgres/cancel-statements.js';
import { PostgresPool } from '../../../lib/backends/postgres/postgres-pool.js';
import { afterTest, closeAfterTest, stallConnections, startProxy } from '../../support/backends/store-setup.js';
import { type MariaDbServer, startMariaDb } from '../../support/servers/mariadb-server.js';
import { startPgbouncer } from '../../support/servers/pgbouncer.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { until } from '../../support/time/until.js';

const SETTINGS = { maxConnections: 4, timeoutMs: 500, createTableSql: undefined };
/** One connection of a pool runs no statements. */
const MAX_STATEMENTS = SETTINGS.maxConnections - 1;
const WAIT_MS = 30_000;

type Pool = PostgresPool | MysqlPool;

/** A pool whose connections have other ids than on the server. */
class ProxiedPool extends MysqlPool {
  protected override async openConnection(
    signal: AbortSignal,
    onLost: (lost: Connection) => void,
  ): Promise<Connection> {
    const connection = await super.openConnection(signal, onLost);
    connection.threadId += 1_000;
    return connection;
  }
}

function run(pool: Pool, text: string): Promise<unknown> {
  return pool.run({ text, values: [] });
}

/** Sends more statements than a pool has connections, four times. Each of them must fail. */
async function runUntilTimeouts(pool: Pool, text: string, countStalled: () => Promise<number>): Promise<void> {
  for (let round = 0; round < 4; round += 1) {
    const results = await Promise.allSettled(Array.from({ length: 10 }, () => run(pool, text)));
    expect(results.filter(({ status }) => status === 'fulfilled')).toEqual([]);
    expect(await countStalled()).toBeLessThanOrEqual(MAX_STATEMENTS);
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
  const runOnAll = (text: string): Promise<unknown>[] => Array.from({ length: MAX_STATEMENTS }, () => run(pool, text));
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

  const open = (source: string | pg.ClientConfig): PostgresPool =>
    closeAfterTest(new PostgresPool({ source, ...SETTINGS }));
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
    ['a url', () => server.url],
    ['options with query_timeout', () => ({ connectionString: server.url, query_timeout: 100 })],
    ['PgBouncer', startPooler],
  ])('are canceled, and fail although they commit, while the standby is away: %s', async (_name, getSource) => {
    const pool = open(await getSource());
    const sql = `INSERT INTO writes SELECT length(set_config('synchronous_commit', 'on', true)) AS stalled`;
    await runUntilTimeouts(pool, sql, countStalled);
    await expectRecovery(pool, countStalled);
  });

  it('keep their connections while the server cannot end them', async () => {
    const pool = open(server.url);
    await server.admin.query(`CREATE TABLE gate AS SELECT false AS open;
      CREATE FUNCTION ignore_cancels() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
        FOR i IN 1..60 LOOP BEGIN
          FOR j IN 1..20 LOOP IF (SELECT open FROM gate) THEN RETURN; END IF; PERFORM pg_sleep(0.1); END LOOP;
        EXCEPTION WHEN query_canceled THEN NULL; END; END LOOP; END $$`);
    await runUntilTimeouts(pool, 'SELECT ignore_cancels() AS stalled', countStalled);
    expect(pool.availableConcurrency).toBe(1);
    await server.admin.query('UPDATE gate SET open = true');
    await expectRecovery(pool, countStalled);
    await until('all connections are available again', () => pool.availableConcurrency === MAX_STATEMENTS, WAIT_MS);
  });

  it.each([
    ['another user', { user: 'other' }],
    ['a WAL sender', { replication: 'database' }],
  ])('are not mistaken for %s with the same process id', async (_name, config) => {
    await server.admin.query('DROP ROLE IF EXISTS other; CREATE ROLE other LOGIN');
    const other = await createPool(config as pg.PoolConfig).connect();
    const { rows } = await other.query('SELECT pg_backend_pid() AS pid');
    await other.query('BEGIN');
    const client = Object.assign(new pg.Client(), { processID: rows[0].pid, secretKey: 1 });
    const running = await cancelStatements({ connectionString: server.url }, [client], WAIT_MS);
    other.release(true);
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
  const countStalled = async (): Promise<number> => {
    const sql = `SELECT 1 FROM information_schema.processlist WHERE info LIKE '%stalled' AND id <> CONNECTION_ID()`;
    return (await admin.query<mysql.RowDataPacket[]>(sql))[0].length;
  };

  it.each([
    ['a url', () => open(getUrl())],
    ['options', () => open({ host: '127.0.0.1', port: server.port, user: 'app', database: 'test' })],
    [
      'connection ids that a proxy has made up',
      () => closeAfterTest(new ProxiedPool({ source: getUrl(), ...SETTINGS })),
    ],
  ])('are killed: %s', async (_name, openPool) => {
    const pool = openPool();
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

  it('are rare in a busy process, because a connection is prepared only once', async () => {
    const pool = closeAfterTest(new MysqlPool({ ...SETTINGS, source: getUrl(), timeoutMs: WAIT_MS }));
    const countSets = (): Promise<unknown> => run(pool, `SHOW SESSION STATUS LIKE 'Com_set_option'`);
    expect(await countSets()).toEqual(await countSets());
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
