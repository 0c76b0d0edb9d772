import { Socket } from 'node:net';
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import mysql from 'mysql2';
import { type Connection, createConnection, createPool, type PoolOptions, type RowDataPacket } from 'mysql2/promise';
import { CasBackend } from '../../../lib/backends/index.js';
import { type MysqlBackendOptions, mysqlTableSql } from '../../../lib/backends/mysql/index.js';
import { MysqlStore } from '../../../lib/backends/mysql/mysql.store.js';
import { LockBackendError, LockConfigError, LockManager } from '../../../lib/core/index.js';
import { NotSentError } from '../../../lib/errors/not-sent.error.js';
import { type MariaDbServer, startMariaDb } from '../../support/mariadb-server.js';
import { testValues } from '../../support/suites/store-contract.js';
import {
  A,
  afterTest,
  ageMs,
  B,
  expectAdvice,
  createTableName,
  closeAfterTest,
  startProxy,
  captureError,
  stallConnections,
  getWrittenVersion,
} from '../../support/store-setup.js';
import { until } from '../../support/until.js';

let server: MariaDbServer;
let admin: Connection;

beforeAll(async () => {
  server = await startMariaDb();
  admin = await createConnection({ uri: server.url, multipleStatements: true });
});
afterAll(async () => {
  await admin.end();
  await server.stop();
});

function open(options: Partial<MysqlBackendOptions> = {}): MysqlStore {
  const connection = options.pool ? {} : { url: server.url };
  return closeAfterTest(new MysqlStore({ ...connection, createTable: true, commandTimeoutMs: 30_000, ...options }));
}

/** Returns a pool of the application. */
function newPool(options: PoolOptions = {}): mysql.Pool {
  const pool = mysql.createPool({ uri: server.url, ...options });
  afterTest(() => pool.promise().end());
  return pool;
}

async function rowsIn(table: string): Promise<number> {
  const [rows] = await admin.query<RowDataPacket[]>(`SELECT count(*) AS count FROM ${table} WHERE lock_key <> ''`);
  return Number(rows[0]!['count']);
}

describe('a value in MariaDB', () => {
  testValues(() => {
    const table = createTableName();
    return [open({ table }), open({ table })];
  });

  it('is written in one request with the others of the same time, and has its own result', async () => {
    const table = createTableName();
    const store = open({ table });
    const taken = await store.write('taken', A, null);
    const keys = Array.from({ length: 3 }, (_, index) => `key ${index}`);
    const write = (key: string) => store.write(key, A, null);
    const [conflict, ...inserted] = await Promise.all(['taken', ...keys].map(write));
    expect(conflict).toEqual({ ok: false, current: { version: taken.ok && taken.version, value: A, ageMs } });
    const versions = inserted.map((written) => (written.ok ? written.version : 0n));
    for (const [index, key] of keys.entries()) expect((await store.read(key))!.version).toBe(versions[index]);
    // The first one expects another version.
    const deleted = await Promise.all(
      keys.map((key, index) => store.write(key, null, versions[index]! - (index ? 0n : 1n))),
    );
    expect(deleted.map(({ ok }) => ok)).toEqual(keys.map((_, index) => index > 0));
    // The server may still list the connections that earlier tests have closed.
    await until('the store has one connection', async () => {
      const [connections] = await admin.query<RowDataPacket[]>(
        'SELECT id FROM information_schema.processlist WHERE host LIKE ? AND id <> CONNECTION_ID()',
        ['127.0.0.1:%'],
      );
      return connections.length === 1;
    });
  });

  it('is written in time with the others of its turn, although the server takes 150 ms for each', async () => {
    const table = createTableName();
    // The default timeout is shorter than the time that the server takes for all writes.
    const store = open({ table, commandTimeoutMs: undefined });
    await until('the table is created', () => store.read('a'));
    // Stands for a disk that is slow to confirm a transaction.
    await admin.query(`CREATE TRIGGER slow BEFORE INSERT ON ${table} FOR EACH ROW SET @slept = SLEEP(0.15)`);
    await Promise.all(Array.from({ length: 32 }, (_, index) => store.write(`key ${index}`, A, null)));
    expect(await rowsIn(table)).toBe(32);
  });

  it('has versions that rise in the order of the writes, while rows of deleted keys are removed', async () => {
    const table = createTableName();
    const stores = Array.from({ length: 4 }, () => open({ table }));
    let highest = 0n;
    const turns = stores.flatMap((store) =>
      Array.from({ length: 4 }, async () => {
        for (let turn = 0; turn < 60; turn += 1) {
          const written = await store.write('key', A, null);
          if (!written.ok) continue;
          // Nobody else can write now.
          expect(written.version).toBeGreaterThan(highest);
          highest = written.version;
          await store.write('key', null, written.version);
          // Removes the row at once, and not after some seconds.
          if (turn % 3 === 0) await (store as unknown as { removeDeleted(): Promise<void> }).removeDeleted();
        }
      }),
    );
    await Promise.all(turns);
    expect(highest).toBeGreaterThan(0n);
  });
});

describe('the table in MariaDB', () => {
  it('is empty after more locks than one statement removes, also of a process that has crashed', async () => {
    const table = createTableName();
    await admin.query(mysqlTableSql(table));
    await admin.query(`INSERT INTO ${table} (lock_key, version) VALUES ('deleted by a process that crashed', 5)`);
    const store = open({ table });
    const locks = new LockManager({ backend: new CasBackend({ store }), leaseMs: 60_000, waitMs: 120_000 });
    for (let round = 0; round < 3; round += 1) {
      await Promise.all(Array.from({ length: 500 }, (_, n) => locks.run(`key ${round} ${n}`, () => undefined)));
    }
    await locks.close();
    // On a busy machine, the store takes longer than the lock manager waits for it.
    await store.close();
    expect(await rowsIn(table)).toBe(0);
  });

  it('can be created by a migration, and then needs only the rights to read and write', async () => {
    const table = createTableName();
    await admin.query(mysqlTableSql(table));
    await admin.query(mysqlTableSql(table));
    await admin.query(`CREATE USER app@'127.0.0.1' IDENTIFIED BY 'swordfish'`);
    await admin.query(`GRANT SELECT, INSERT, UPDATE, DELETE ON test.${table} TO app@'127.0.0.1'`);
    const url = server.url.replace('root@', 'app:swordfish@');
    const store = open({ url, table, createTable: false });
    expect(await store.write('key', A, null)).toMatchObject({ ok: true });
    // In the database `test`, MariaDB lets every user create tables.
    await admin.query(`CREATE DATABASE shop; GRANT SELECT, INSERT, UPDATE, DELETE ON shop.* TO app@'127.0.0.1'`);
    await expectAdvice(open({ url, table: 'shop.locks' }).read('key'), 'Create the table in a migration');
  });
});

describe('the connections of MariaDB', () => {
  it('may be killed, and tables flushed: writes are not lost, and the store works again', async () => {
    const store = open({ table: createTableName() });
    const locks = new LockManager({ backend: new CasBackend({ store }), waitMs: 20_000 });
    let sum = 0;
    const adding = Promise.all(
      Array.from({ length: 200 }, () =>
        locks.run('sum', async () => {
          const now = sum;
          await new Promise(setImmediate);
          sum = now + 1;
        }),
      ),
    );
    for (let kill = 0; kill < 5; kill += 1) {
      const [threads] = await admin.query<RowDataPacket[]>(
        'SELECT id FROM information_schema.processlist WHERE id <> CONNECTION_ID()',
      );
      for (const { id } of threads) await admin.query(`KILL ${id}`).catch(() => undefined);
      await admin.query('FLUSH TABLES');
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    await adding;
    expect(sum).toBe(200);
    await locks.close();
  });

  it('are probed by TCP after ten idle seconds', async () => {
    const setKeepAlive = jest.spyOn(Socket.prototype, 'setKeepAlive');
    afterTest(() => setKeepAlive.mockRestore());
    await open({ table: createTableName() }).read('key');
    expect(setKeepAlive.mock.calls).toEqual([[true, 10_000]]);
  });

  it.each([
    ['of the store', () => ({})],
    ['of the application', () => ({ pool: newPool() })],
  ])('%s wait for the locks of other transactions for a second, and have no effect after that', async (_whose, on) => {
    const table = createTableName();
    const store = open({ table, ...on() });
    const first = await getWrittenVersion(store.write('held', A, null));
    const other = await createConnection(server.url);
    await other.query('START TRANSACTION');
    await other.query(`SELECT * FROM ${table} WHERE lock_key = 'held' FOR UPDATE`);
    const error = await captureError(store.write('held', B, first));
    expect(error.message).toMatch(/lock wait timeout/i);
    await other.query('COMMIT');
    await other.end();
    expect(await store.read('held')).toEqual({ version: first, value: A, ageMs });
  });

  it('work again after the table was emptied', async () => {
    const table = createTableName();
    const store = open({ table });
    await store.write('before', A, null);
    await admin.query(`TRUNCATE ${table}`);
    expect(await store.write('after', A, null)).toMatchObject({ ok: true });
  });

  it.each([
    ['a wrong password', () => server.url.replace('root@', 'root:swordfish@'), {}, 'Check user name and password'],
    ['a missing database', () => server.url.replace(/test$/, 'nothing'), {}, 'the database does not exist'],
    ['a missing table', () => server.url, { table: 'not_there' }, 'Set createTable: true'],
  ])('cause a LockConfigError with advice and without secrets: %s', async (_name, url, options, advice) => {
    const store = open({ url: url(), createTable: false, ...options });
    await expectAdvice(store.write('key', Buffer.from('swordfish'), null), advice);
  });

  it.each([
    ['the disk is full', 1114, LockBackendError, 'the disk is full'],
    ['its binary log repeats statements', 1665, LockConfigError, 'Set its binlog_format'],
  ])('cause an error at once if the server refuses a write, because %s', async (_name, code, type, reason) => {
    const table = createTableName();
    const store = open({ table });
    await store.read('key');
    await admin.query(
      `CREATE TRIGGER refuse_${table} BEFORE INSERT ON ${table} FOR EACH ROW
       SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = ${code}, MESSAGE_TEXT = 'as the server reports it'`,
    );
    const error = await captureError(store.write('key', A, null));
    expect(error).toBeInstanceOf(type);
    expect(error.message).toContain(reason);
  });

  it('cause an error that is asked again if the server is a replica that only reads', async () => {
    const table = createTableName();
    const store = open({ table });
    await store.write('key', A, null);
    const url = server.url.replace('root@', 'reader:swordfish@');
    await admin.query(
      `CREATE USER reader@'127.0.0.1' IDENTIFIED BY 'swordfish'; GRANT ALL ON test.* TO reader@'127.0.0.1'`,
    );
    await admin.query('SET GLOBAL read_only = 1');
    try {
      const error = await captureError(open({ url, table, createTable: false }).write('other', A, null));
      expect(error).not.toBeInstanceOf(LockConfigError);
      expect(error.message).toMatch(/read.only/i);
    } finally {
      await admin.query('SET GLOBAL read_only = 0');
    }
  });

  it('are given by a url or by a pool', () => {
    for (const wrong of [{}, { url: 'user:swordfish@host' }, { url: server.url, pool: newPool() }]) {
      expect(() => new MysqlStore(wrong)).toThrow(/^(?!.*swordfish)MysqlBackend: /);
    }
  });
});

describe('a pool of mysql2', () => {
  it.each([
    ['mysql2', () => newPool({ connectionLimit: 2 })],
    [
      'mysql2/promise',
      () => {
        const pool = createPool({ uri: server.url, connectionLimit: 2 });
        afterTest(() => pool.end());
        return pool;
      },
    ],
  ])('is left open and unchanged when the store is closed, from %s', async (_module, create) => {
    const pool = create();
    const core = 'pool' in pool ? pool.pool : pool;
    const settings = async (): Promise<unknown> => {
      const names = "'autocommit', 'sql_mode', 'tx_isolation', 'transaction_isolation'";
      const sql = `SHOW SESSION VARIABLES WHERE variable_name IN (${names}) OR variable_name LIKE '%timeout'`;
      const both = await Promise.all([core.promise().query(sql), core.promise().query(sql)]);
      return both.map(([rows]) => rows);
    };
    const listeners = (): number[] => ['acquire', 'connection', 'release'].map((event) => core.listenerCount(event));
    const before = { settings: await settings(), listeners: listeners() };
    const stores = Array.from({ length: 3 }, () => open({ pool, table: 'shared' }));
    const locks = new LockManager({ backend: new CasBackend({ store: stores[0]! }), waitMs: 20_000 });
    let sum = 0;
    await Promise.all(
      Array.from({ length: 50 }, () => locks.run('key', { mode: { limit: 2 } }, () => void (sum += 1))),
    );
    expect(sum).toBe(50);
    await locks.close();
    for (const store of stores) await store.close();
    expect({ settings: await settings(), listeners: listeners() }).toEqual(before);
  });

  it('loses no write and reads no old value if a connection was returned to it in the middle of a transaction', async () => {
    const table = createTableName();
    const pool = newPool({ connectionLimit: 1 });
    const store = open({ pool, table });
    const others = open({ table });
    const forget = async (): Promise<void> => {
      const forgetful = await pool.promise().getConnection();
      await forgetful.query('START TRANSACTION WITH CONSISTENT SNAPSHOT');
      forgetful.release();
    };
    await store.read('key');
    await forget();
    const written = await store.write('key', A, null);
    expect(await others.read('key')).toMatchObject({ value: A });
    await forget();
    await others.write('key', B, written.ok ? written.version : null);
    expect(await store.read('key')).toMatchObject({ value: B });
  });

  it('causes an error after commandTimeoutMs if it has no free connection, and works again when it has one', async () => {
    const pool = newPool({ connectionLimit: 1 });
    const store = open({ pool, table: createTableName(), commandTimeoutMs: 1_000 });
    const busy = await pool.promise().getConnection();
    const errors = await Promise.all([captureError(store.read('key')), captureError(store.write('key', A, null))]);
    for (const error of errors) {
      expect(error).toBeInstanceOf(NotSentError);
      expect(error.message).toContain('the pool provided no free or new connection');
    }
    // The connection comes too late for the two calls, and goes on to the application.
    const next = pool.promise().query('SELECT SLEEP(0.2) AS slept');
    busy.release();
    expect((await next)[0]).toEqual([{ slept: 0 }]);
    // This call creates the table, which may take longer than the short timeout of the store.
    expect(await until('the store works again', () => store.read('key'))).toBeNull();
  });

  it('costs one call if all its connections die in silence, whoever has used them', async () => {
    const proxy = await startProxy(server.port);
    const pool = newPool({ uri: server.url.replace(String(server.port), String(proxy.port)) });
    await Promise.all(Array.from({ length: 5 }, () => pool.promise().query('SELECT SLEEP(0.1)')));
    const store = open({ pool, table: createTableName(), createTable: false, commandTimeoutMs: 1_000 });
    stallConnections(proxy);
    expect((await captureError(store.read('key'))).message).toContain('the server did not answer');
    expect((await captureError(store.read('key'))).message).toContain('the table does not exist');
  });

  it('may change results and count rows in other ways', async () => {
    const typeCast = (): string => 'changed';
    const flags = ['-FOUND_ROWS'];
    const pool = newPool({ typeCast, rowsAsArray: true, nestTables: true, namedPlaceholders: true, flags });
    const store = open({ pool, table: createTableName() });
    const written = await store.write('key', A, null);
    const current = { version: written.ok && written.version, value: A, ageMs };
    expect(await store.read('key')).toEqual(current);
    expect(await store.write('key', B, null)).toEqual({ ok: false, current });
  });

  it.each([
    [
      'commits nothing by itself',
      'autocommit',
      async (pool: mysql.Pool) => {
        pool.on('connection', (connection) => connection.query('SET autocommit = 0'));
      },
    ],
    ['was ended', 'End it after the application has closed its locks', (pool: mysql.Pool) => pool.promise().end()],
  ])('causes a LockConfigError if it %s', async (_name, advice, spoil) => {
    const pool = mysql.createPool(server.url);
    const store = open({ pool, table: createTableName() });
    await spoil(pool);
    await expectAdvice(store.read('key'), advice);
    await store.close();
    await pool.promise().end();
  });
});

describe('the age of a value in MariaDB', () => {
  it('does not depend on the time zone of the connection', async () => {
    const table = createTableName();
    await open({ table }).write('key', A, null);
    await admin.query(`SET GLOBAL time_zone = '-07:00'`);
    try {
      const { ageMs: age } = (await open({ table }).read('key'))!;
      expect(age).toBeGreaterThan(0);
      expect(age).toBeLessThan(60_000);
    } finally {
      await admin.query(`SET GLOBAL time_zone = 'SYSTEM'`);
    }
  });
});
