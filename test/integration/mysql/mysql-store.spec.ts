import { randomUUID } from 'node:crypto';
import { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import mysql from 'mysql2';
import { type Connection, createConnection, createPool, type PoolOptions, type RowDataPacket } from 'mysql2/promise';
import { CasBackend } from '../../../lib/backends/index.js';
import { type MysqlBackendOptions, mysqlTableSql } from '../../../lib/backends/mysql/index.js';
import type { MysqlCleanup } from '../../../lib/backends/mysql/mysql-cleanup.js';
import { MysqlPool } from '../../../lib/backends/mysql/mysql-pool.js';
import { MysqlStore } from '../../../lib/backends/mysql/mysql.store.js';
import { LockBackendError, LockConfigError, LockManager } from '../../../lib/core/index.js';
import { NotSentError } from '../../../lib/errors/not-sent.error.js';
import { type MariaDbServer, startMariaDb } from '../../support/mariadb-server.js';
import { type MySqlServer, startMySql } from '../../support/mysql-server.js';
import { testReservationSweep } from '../../support/suites/reservation-sweep.js';
import { createWrite, getVersion, testValues, writeAll } from '../../support/suites/store-contract.js';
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

let server: MySqlServer | MariaDbServer;
let admin: Connection;

function open(options: Partial<MysqlBackendOptions> = {}): MysqlStore {
  const connection = options.pool ? {} : { url: server.url };
  return closeAfterTest(new MysqlStore({ ...connection, createTable: true, commandTimeoutMs: 30_000, ...options }));
}

/** Returns the URL for a user with a password. Without TLS, MySQL 8 needs its public key for such a login. */
function getLoginUrl(user: string): string {
  return `${server.url.replace('root@', `${user}:swordfish@`)}?allowPublicKeyRetrieval=true`;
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

/** Removes the rows of deleted keys at once, and not after some seconds. */
function cleanUp(store: MysqlStore): Promise<void> {
  return (store as unknown as { cleanup: MysqlCleanup }).cleanup.run();
}

/** Records the statements of all stores until the end of the test. */
function spyOnStatements(): jest.SpiedFunction<MysqlPool['run']> {
  const run = jest.spyOn(MysqlPool.prototype, 'run');
  afterTest(() => run.mockRestore());
  return run;
}

/** Locks the rows of these keys in a transaction that lasts until the end of the test. */
async function lockRows(table: string, keys: readonly string[]): Promise<void> {
  const other = await createConnection(server.url);
  afterTest(() => other.end());
  await other.query('START TRANSACTION');
  for (const key of keys) await other.query(`SELECT * FROM ${table} WHERE lock_key = ? FOR UPDATE`, [key]);
}

async function countLockWaits(): Promise<unknown> {
  const [rows] = await admin.query<RowDataPacket[]>("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_waits'");
  return rows[0]!['Value'];
}

const createKeys = (length: number): string[] => Array.from({ length }, (_, index) => `key ${index}`);

async function insertAll(store: MysqlStore, keys: readonly string[]): Promise<bigint[]> {
  const results = await writeAll(
    store,
    keys.map((key) => createWrite(key, A, null)),
  );
  return results.map(getVersion);
}

describe.each([
  { name: 'MySQL', start: startMySql },
  { name: 'MariaDB', start: startMariaDb },
])('$name', ({ start }) => {
  beforeAll(async () => {
    server = await start();
    admin = await createConnection({ uri: server.url, multipleStatements: true });
  });
  afterAll(async () => {
    await admin.end();
    await server.stop();
  });

  describe.each([
    ['of the store', () => ({})],
    ['of the application', () => ({ pool: newPool() })],
  ])('a batch on a pool %s', (_whose, on) => {
    it('takes one statement to insert, to update and to delete its keys', async () => {
      const store = open({ table: createTableName(), ...on() });
      await store.write('first', A, null);
      const keys = createKeys(store.maxBatchSize);
      const statements = spyOnStatements();
      let versions: (bigint | null)[] = keys.map(() => null);
      for (const next of [A, B, null]) {
        const results = await store.writeBatch(keys.map((key, index) => createWrite(key, next, versions[index]!)));
        versions = results.map(getVersion);
      }
      expect(statements).toHaveBeenCalledTimes(3);
    });

    it('does not wait for a row that another transaction has locked, and writes the other keys', async () => {
      const table = createTableName();
      const store = open({ table, ...on() });
      const keys = ['a', 'locked', 'z'];
      let versions = await insertAll(store, keys);
      await lockRows(table, ['locked']);
      const waits = await countLockWaits();
      for (const next of [B, null]) {
        const results = await store.writeBatch(keys.map((key, index) => createWrite(key, next, versions[index]!)));
        expect(results.map((result) => result?.ok)).toEqual([true, undefined, true]);
        versions = versions.map((version, index) => (results[index] ? getVersion(results[index]) : version));
      }
      expect(await countLockWaits()).toBe(waits);
      const results = await store.writeBatch(keys.map((key) => createWrite(key, A, null)));
      expect(results.map((result) => result?.ok)).toEqual([true, false, true]);
    });

    it('leaves a large value to a write of its own', async () => {
      const store = open({ table: createTableName(), ...on() });
      const results = await store.writeBatch([
        createWrite('a', Buffer.alloc(100_000), null),
        createWrite('b', A, null),
      ]);
      expect(results.map((result) => result?.ok)).toEqual([undefined, true]);
    });
  });

  describe('rows that another transaction has locked', () => {
    it('keep at most half of the connections waiting', async () => {
      const table = createTableName();
      const store = open({ table });
      const keys = createKeys(store.maxConcurrentRequests);
      const versions = await insertAll(store, keys);
      await lockRows(table, keys);
      const errors = await Promise.all(keys.map((key, index) => captureError(store.write(key, B, versions[index]!))));
      expect(errors.filter(({ message }) => /lock wait timeout/i.test(message))).toHaveLength(keys.length / 2);
      expect(errors.filter((error) => error instanceof NotSentError)).toHaveLength(keys.length / 2);
    });

    it('do not keep the cleanup from removing other rows', async () => {
      const table = createTableName();
      const store = open({ table });
      const keys = createKeys(3);
      const versions = await insertAll(store, keys);
      await store.writeBatch(keys.map((key, index) => createWrite(key, null, versions[index]!)));
      await lockRows(table, ['key 1']);
      await store.close();
      expect(await rowsIn(table)).toBe(1);
    });
  });

  describe('a value', () => {
    testValues(() => {
      const table = createTableName();
      return [open({ table }), open({ table })];
    });
    testReservationSweep(() => open({ table: createTableName() }));

    it.each([
      ['emptied', 'TRUNCATE locks_table'],
      ['dropped', 'DROP TABLE locks_table'],
      ['emptied except for the version floor', "DELETE FROM locks_table WHERE lock_key <> ''"],
    ])('has versions that rise after the table was %s', async (_how, sql) => {
      const table = createTableName();
      const store = open({ table });
      await store.write('other', null, await getWrittenVersion(store.write('other', A, null)));
      await cleanUp(store);
      let highest = 0n;
      for (const keys of [['key'], ['key', 'other'], ['key']]) {
        const [version] = await insertAll(store, keys);
        expect(version).toBeGreaterThan(highest);
        highest = await getWrittenVersion(store.write('key', B, version!));
        await admin.query(sql.replace('locks_table', table));
      }
    });

    it('has versions that rise after the clock of the server was set back', async () => {
      const table = createTableName();
      const store = open({ table });
      const keys = createKeys(2);
      let [highest] = await insertAll(store, keys);
      // The rows look as if they were written an hour from now.
      await admin.query(`UPDATE ${table} SET version = version + 3600000000 WHERE lock_key <> ''`);
      highest! += 3_600_000_000n;
      for (const removesRows of [false, true]) {
        await writeAll(
          store,
          keys.map((key) => createWrite(key, null, highest!)),
        );
        if (removesRows) await cleanUp(store);
        const [version] = await insertAll(store, keys);
        expect(version).toBeGreaterThan(highest!);
        highest = version;
      }
    });

    it('has versions that rise in the order of the writes, while rows of deleted keys are removed', async () => {
      const table = createTableName();
      const stores = Array.from({ length: 4 }, () => open({ table }));
      let highest = 0n;
      const turns = stores.flatMap((store) =>
        Array.from({ length: 4 }, async (_, caller) => {
          for (let turn = 0; turn < 60; turn += 1) {
            // Half of the callers insert the key in a batch.
            const keys = caller % 2 === 0 ? ['key'] : ['key', randomUUID()];
            const [written] = await writeAll(
              store,
              keys.map((key) => createWrite(key, A, null)),
            );
            if (!written?.ok) continue;
            // Nobody else can write now.
            expect(written.version).toBeGreaterThan(highest);
            highest = written.version;
            await store.write('key', null, written.version);
            if (turn % 3 === 0) await cleanUp(store);
          }
        }),
      );
      await Promise.all(turns);
      expect(highest).toBeGreaterThan(0n);
    });
  });

  describe('the table', () => {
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

    it('is cleaned up with three statements on close, however many keys other processes have deleted', async () => {
      const table = createTableName();
      const store = open({ table });
      await store.write('key', null, await getWrittenVersion(store.write('key', A, null)));
      await admin.query(`INSERT INTO ${table} (lock_key, version) VALUES ?`, [
        createKeys(3_000).map((key) => [key, 5]),
      ]);
      const statements = spyOnStatements();
      await store.close();
      expect(statements.mock.calls.length).toBeLessThanOrEqual(3);
    });

    it('is cleaned up once after a deletion, and then gets no more statements', async () => {
      const table = createTableName();
      const store = open({ table });
      await store.write('key', null, await getWrittenVersion(store.write('key', A, null)));
      await until('the row is removed', async () => (await rowsIn(table)) === 0);
      await cleanUp(store);
      const statements = spyOnStatements();
      // A cleanup that repeats itself would run again after five seconds.
      await sleep(5_500);
      await store.close();
      expect(statements).not.toHaveBeenCalled();
    });

    it.each([
      ['ENGINE=InnoDB', 'ENGINE=MyISAM', 'its engine is not InnoDB'],
      [' PRIMARY KEY', '', 'lock_key is not its primary key'],
      [/ PRIMARY KEY/, ', PRIMARY KEY (lock_key(100))', 'lock_key is not its primary key'],
      ['unsigned NOT NULL', 'unsigned NOT NULL UNIQUE', 'its only unique key'],
      ['varbinary(1024)', 'varchar(700)', 'lock_key is not a varbinary(1024)'],
      ['varbinary(1024)', 'binary(255)', 'lock_key is not a varbinary(1024)'],
      ['varbinary(1024)', 'varbinary(255)', 'lock_key is not a varbinary(1024)'],
      ['mediumblob', 'blob', 'value is not a nullable mediumblob'],
      ['mediumblob', 'mediumblob NOT NULL', 'value is not a nullable mediumblob'],
      ['bigint', 'int', 'version is not a bigint'],
      [' ON UPDATE CURRENT_TIMESTAMP(6)', '', 'written_at is not a timestamp(6)'],
      [/\(6\)/g, '', 'written_at is not a timestamp(6)'],
    ])('is refused if %s is replaced with "%s", even while the store is in use', async (right, wrong, problem) => {
      const table = createTableName();
      const store = open({ table });
      await store.write('key', A, null);
      // MyISAM allows keys of up to 1,000 bytes.
      const sql = mysqlTableSql(table).replace(right, wrong);
      await admin.query(`DROP TABLE ${table}; ${wrong.includes('MyISAM') ? sql.replace('1024', '1000') : sql}`);
      await expectAdvice(open({ table }).read('key'), problem);
      await expectAdvice(store.write('key', A, null), 'create it with the SQL of mysqlTableSql()');
    });

    it('can be created by a migration, and then needs only the rights to read and write', async () => {
      const table = createTableName();
      await admin.query(mysqlTableSql(table));
      await admin.query(mysqlTableSql(table));
      await admin.query(`CREATE USER app@'127.0.0.1' IDENTIFIED BY 'swordfish'`);
      await admin.query(`GRANT SELECT, INSERT, UPDATE, DELETE ON test.${table} TO app@'127.0.0.1'`);
      const url = getLoginUrl('app');
      const store = open({ url, table, createTable: false });
      expect(await store.write('key', A, null)).toMatchObject({ ok: true });
      // In the database `test`, MariaDB lets every user create tables.
      await admin.query(`CREATE DATABASE shop; GRANT SELECT, INSERT, UPDATE, DELETE ON shop.* TO app@'127.0.0.1'`);
      await expectAdvice(open({ url, table: 'shop.locks' }).read('key'), 'Create the table in a migration');
    });
  });

  describe('the connections', () => {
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
    ])(
      '%s wait for the locks of other transactions for a second, and have no effect after that',
      async (_whose, on) => {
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
      },
    );

    it('work again after the table was emptied', async () => {
      const table = createTableName();
      const store = open({ table });
      await store.write('before', A, null);
      await admin.query(`TRUNCATE ${table}`);
      expect(await store.write('after', A, null)).toMatchObject({ ok: true });
    });

    it.each([
      ['a wrong password', () => getLoginUrl('root'), {}, 'Check user name and password'],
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
      const url = getLoginUrl('reader');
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

  describe('the age of a value', () => {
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
});
