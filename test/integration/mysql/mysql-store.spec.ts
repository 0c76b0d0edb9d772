import { randomUUID } from 'node:crypto';
import { connect, type LookupFunction, Socket } from 'node:net';
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { type Connection, createConnection, type RowDataPacket } from 'mysql2/promise';
import { MysqlPool } from '../../../lib/backends/mysql/mysql-pool.js';
import { MysqlStore } from '../../../lib/backends/mysql/mysql.store.js';
import { LockBackendError, LockConfigError, LockManager } from '../../../lib/core/index.js';
import { CasBackend } from '../../../lib/entries/backend.js';
import { describeStoreConformance } from '../../../lib/entries/conformance.js';
import { type MysqlBackendOptions, type MysqlConnectionOptions, mysqlTableSql } from '../../../lib/entries/mysql.js';
import { NotSentError } from '../../../lib/errors/not-sent.error.js';
import { append, edit, replace } from '../../../lib/testing/conformance/store/edits.cases.js';
import { createWrite, getVersion, writeAll } from '../../../lib/testing/conformance/store/store-calls.js';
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
  listKeys,
  stallConnections,
  getWrittenVersion,
} from '../../support/backends/store-setup.js';
import { type MariaDbServer, startMariaDb } from '../../support/servers/mariadb-server.js';
import { type MySqlServer, startMySql } from '../../support/servers/mysql-server.js';
import { testExpiryOfEdits, testOptionalFeatures } from '../../support/suites/store-extras.js';
import { until } from '../../support/time/until.js';

let server: MySqlServer | MariaDbServer;
let admin: Connection;

function open(options: Partial<MysqlBackendOptions> = {}): MysqlStore {
  const connection = options.options ? {} : { url: server.url };
  return closeAfterTest(new MysqlStore({ ...connection, createTable: true, commandTimeoutMs: 30_000, ...options }));
}

/** Returns the URL for a user with a password. Without TLS, MySQL 8 needs its public key for such a login. */
function getLoginUrl(user: string): string {
  return `${server.url.replace('root@', `${user}:swordfish@`)}?allowPublicKeyRetrieval=true`;
}

/** Returns the options of `mysql2` for the server. */
function getOptions(options: MysqlConnectionOptions = {}): MysqlConnectionOptions {
  return { host: '127.0.0.1', port: server.port, user: 'root', database: 'test', ...options };
}

async function createUser(user: string): Promise<void> {
  await admin.query(
    `CREATE USER ${user}@'127.0.0.1' IDENTIFIED BY 'swordfish'; GRANT ALL ON test.* TO ${user}@'127.0.0.1'`,
  );
}

async function rowsIn(table: string): Promise<number> {
  const [rows] = await admin.query<RowDataPacket[]>(`SELECT count(*) AS count FROM ${table} WHERE lock_key <> ''`);
  return Number(rows[0]!['count']);
}

/** Inserts rows whose values expired at this time, in seconds since 1970. */
async function plantRows(table: string, keys: readonly string[], expiresAt: number | null): Promise<void> {
  const rows = keys.map((key) => [key, A, 5, expiresAt]);
  await admin.query(`INSERT INTO ${table} (lock_key, value, version, expires_at) VALUES ?`, [rows]);
}

/** Returns the `expires_at` of all keys, in the order of the keys. */
async function readExpiries(table: string): Promise<(number | null)[]> {
  const sql = `SELECT expires_at FROM ${table} WHERE lock_key <> '' ORDER BY lock_key`;
  const [rows] = await admin.query<RowDataPacket[]>(sql);
  return rows.map((row) => row['expires_at']);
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

/** Returns the sum of the server's counters whose names match the pattern. */
async function readCounter(pattern: string): Promise<number> {
  const [rows] = await admin.query<RowDataPacket[]>('SHOW GLOBAL STATUS LIKE ?', [pattern]);
  return rows.reduce((sum, row) => sum + Number(row['Value']), 0);
}

/** Waits until the server has ended all sessions except that of `admin`. */
async function waitForSessionsToEnd(): Promise<void> {
  await until('the sessions have ended', async () => (await readCounter('Threads_connected')) === 1);
}

const countLockWaits = (): Promise<number> => readCounter('Innodb_row_lock_waits');
const createKeys = (length: number, prefix = 'key'): string[] =>
  Array.from({ length }, (_, index) => `${prefix} ${index}`);
const nowSeconds = (): number => Math.floor(Date.now() / 1_000);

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
])('$name', ({ name, start }) => {
  beforeAll(async () => {
    server = await start();
    admin = await createConnection({ uri: server.url, multipleStatements: true });
  });
  afterAll(async () => {
    await admin.end();
    await server.stop();
  });

  describe('a batch', () => {
    it('takes one statement to insert, to update and to delete its keys', async () => {
      const store = open({ table: createTableName() });
      await store.write(createWrite('first', A, null, true));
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
      const store = open({ table });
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

    it('updates and deletes its keys on a server with sql_safe_updates', async () => {
      await admin.query('SET GLOBAL sql_safe_updates = 1');
      try {
        const store = open({ table: createTableName() });
        const keys = createKeys(20);
        let versions = await insertAll(store, keys);
        for (const next of [B, null]) {
          const results = await store.writeBatch(keys.map((key, index) => createWrite(key, next, versions[index]!)));
          versions = results.map(getVersion);
        }
        expect(await listKeys(store, '')).toEqual([]);
      } finally {
        await admin.query('SET GLOBAL sql_safe_updates = 0');
      }
    });

    it('leaves a large value to a write of its own', async () => {
      const store = open({ table: createTableName() });
      const results = await store.writeBatch([
        createWrite('a', Buffer.alloc(100_000), null),
        createWrite('b', A, null),
      ]);
      expect(results.map((result) => result?.ok)).toEqual([undefined, true]);
    });
  });

  describe('rows that another transaction has locked', () => {
    it.each(['updates', 'insertions'])('make %s fail as writes that had no effect', async (kind) => {
      const table = createTableName();
      const store = open({ table });
      const keys = createKeys(3);
      const versions = await insertAll(store, keys);
      if (kind === 'insertions') await store.writeBatch(keys.map((key, n) => createWrite(key, null, versions[n]!)));
      await lockRows(table, keys);
      const errors = await Promise.all(
        keys.map((key, n) =>
          captureError(store.write(createWrite(key, B, kind === 'insertions' ? null : versions[n]!, true))),
        ),
      );
      expect(errors.filter((error) => error instanceof NotSentError)).toHaveLength(3);
      expect(errors.filter(({ message }) => /lock timeout/.test(message))).toHaveLength(3);
    });

    it('do not keep the cleanup from removing other rows', async () => {
      const table = createTableName();
      const store = open({ table });
      const keys = createKeys(3);
      const versions = await insertAll(store, keys);
      await store.writeBatch(keys.map((key, index) => createWrite(key, null, versions[index]!)));
      await plantRows(table, ['expired 0', 'expired 1'], 1);
      await lockRows(table, ['key 1', 'expired 1']);
      const waits = await countLockWaits();
      await store.deleteExpired();
      expect(await readExpiries(table)).toEqual([1, 0]);
      expect(await countLockWaits()).toBe(waits);
    });
  });

  describe('an edit', () => {
    testExpiryOfEdits(() => {
      const table = createTableName();
      const readExpiry = async () => (await readExpiries(table))[0];
      return { store: open({ table }), readExpiry };
    });

    it('is not reported as unsent if it has taken effect, and no connection is left to read its result', async () => {
      const store = open({ table: createTableName() });
      await store.write(createWrite('key', Buffer.from('\na,'), null));
      const { run } = MysqlPool.prototype;
      spyOnStatements()
        .mockImplementationOnce(run)
        .mockRejectedValueOnce(new NotSentError(new Error('no connection')));
      const error = await captureError(edit(store, append('b')));
      expect(await store.read('key')).toMatchObject({ value: Buffer.from('\na,\nb,') });
      expect([error.message, error instanceof NotSentError]).toEqual(['no connection', false]);
    });
  });

  describe('a value', () => {
    describeStoreConformance({
      name: 'MySQL',
      createStores: () => {
        const table = createTableName();
        return [open({ table }), open({ table })];
      },
    });
    testOptionalFeatures(() => open({ table: createTableName() }));

    it.each([
      ['emptied', 'TRUNCATE locks_table'],
      ['dropped', 'DROP TABLE locks_table'],
      ['emptied except for the version floor', "DELETE FROM locks_table WHERE lock_key <> ''"],
    ])('has versions that rise after the table was %s', async (_how, sql) => {
      const table = createTableName();
      const store = open({ table });
      await store.write(
        createWrite('other', null, await getWrittenVersion(store.write(createWrite('other', A, null, true))), true),
      );
      await store.deleteExpired();
      let highest = 0n;
      for (const keys of [['key'], ['key', 'other'], ['key']]) {
        const [version] = await insertAll(store, keys);
        expect(version).toBeGreaterThan(highest);
        highest = await getWrittenVersion(store.write(createWrite('key', B, version!, true)));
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
        if (removesRows) await store.deleteExpired();
        const [version] = await insertAll(store, keys);
        expect(version).toBeGreaterThan(highest!);
        highest = version;
      }
    });

    it('gives a deleted key a higher version in an edit, after the clock of the server was set back', async () => {
      const table = createTableName();
      const store = open({ table });
      await edit(store, append('a'));
      await admin.query(`UPDATE ${table} SET version = version + 3600000000 WHERE lock_key <> ''`);
      const { version } = (await store.read('key'))!;
      await edit(store, replace('\na,'));
      await edit(store, append('b'));
      expect((await store.read('key'))!.version).toBeGreaterThan(version);
    });

    it('has versions that rise in the order of the writes, while rows of deleted keys are removed', async () => {
      const table = createTableName();
      const stores = Array.from({ length: 4 }, () => open({ table, maxConnections: 13 }));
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
            await store.write(createWrite('key', null, written.version, true));
            if (turn % 3 === 0) await store.deleteExpired();
          }
        }),
      );
      await Promise.all(turns);
      expect(highest).toBeGreaterThan(0n);
    });
  });

  describe('the expiry of a row', () => {
    it.each([
      ['single writes', false],
      ['batches', true],
    ])('is twice the lifetime and five minutes ahead, or NULL without a lifetime, after %s', async (_how, isBatch) => {
      const table = createTableName();
      const store = open({ table });
      const keys = createKeys(3);
      let versions: (bigint | null)[] = keys.map(() => null);
      // The steps insert rows, update them, delete their keys, and use the rows again.
      for (const [next, lifetimes] of [
        [A, [undefined, 1, 3_600_000]],
        [B, [86_400_000, undefined, 1_500.5]],
        [A, [undefined, undefined, Infinity]],
        [null, [1, 1, undefined]],
        [A, [600_000, undefined, 3e12]],
      ] as const) {
        const writes = keys.map((key, index) => ({
          ...createWrite(key, next, versions[index]!),
          claimLifetimeMs: lifetimes[index],
        }));
        const before = Date.now();
        const results = isBatch ? [...(await store.writeBatch(writes))] : [];
        for (const { key, expected, claimLifetimeMs } of writes.slice(results.length))
          results.push(await store.write({ key, next, expected, notify: false, claimLifetimeMs }));
        versions = results.map(getVersion).map((version) => (next === null ? null : version));
        for (const [index, expiresAt] of (await readExpiries(table)).entries()) {
          const retentionMs = 2 * (lifetimes[index] ?? Infinity) + 300_000;
          if (next === null) expect(expiresAt).toBe(0);
          else if (retentionMs === Infinity) expect(expiresAt).toBeNull();
          else {
            expect(expiresAt! * 1_000).toBeGreaterThanOrEqual(before + retentionMs);
            expect(expiresAt! * 1_000).toBeLessThanOrEqual(Date.now() + retentionMs + 62_000);
          }
        }
      }
    });

    it('is not changed by an insertion that has a conflict', async () => {
      const table = createTableName();
      const store = open({ table });
      await store.write(createWrite('a', A, null, true));
      await store.write({ key: 'a', next: B, expected: null, notify: false, claimLifetimeMs: 1 });
      await store.writeBatch(['a', 'b'].map((key) => ({ ...createWrite(key, B, null), claimLifetimeMs: 1 })));
      expect(await readExpiries(table)).toEqual([null, expect.any(Number)]);
    });
  });

  describe('deleteExpired', () => {
    it('removes only expired rows and the rows of deleted keys', async () => {
      const table = createTableName();
      const store = open({ table });
      await store.write(
        createWrite('deleted', null, await getWrittenVersion(store.write(createWrite('deleted', A, null, true))), true),
      );
      await store.write(createWrite('for ever', A, null, true));
      await store.write({ key: 'short', next: A, expected: null, notify: false, claimLifetimeMs: 1 });
      await plantRows(table, ['expired'], nowSeconds() - 2);
      await plantRows(table, ['soon'], nowSeconds() + 120);
      expect(await store.deleteExpired()).toBe(false);
      expect(await listKeys(store, '')).toEqual(['for ever', 'short', 'soon']);
      expect(await rowsIn(table)).toBe(3);
    });

    it('removes an expired reservation after the margin', async () => {
      const table = createTableName();
      const store = open({ table });
      const backend = new CasBackend({ store });
      for (const [key, ttlMs] of [
        ['short', 1],
        ['long', 3_600_000],
      ] as const)
        await backend.updateReservation({ type: 'reserve', key, id: 'id', owner: 'ann', ttlMs });
      await admin.query(`UPDATE ${table} SET expires_at = expires_at - 600`);
      await store.deleteExpired();
      expect(await listKeys(store, '')).toEqual(['long']);
    });

    it('removes up to 1,000 rows with three statements, and reports whether more may remain', async () => {
      const table = createTableName();
      const store = open({ table });
      await store.read('key');
      await plantRows(table, createKeys(1_200), 1);
      const statements = spyOnStatements();
      expect([await store.deleteExpired(), await rowsIn(table)]).toEqual([true, 200]);
      expect([await store.deleteExpired(), await rowsIn(table)]).toEqual([false, 0]);
      expect(statements).toHaveBeenCalledTimes(6);
    });

    it('raises the version floor before it removes a row, so that the versions of its key still increase', async () => {
      const table = createTableName();
      const store = open({ table });
      // The row looks as if it was written an hour from now.
      const version = (await getWrittenVersion(store.write(createWrite('key', A, null, true)))) + 3_600_000_000n;
      await admin.query(`UPDATE ${table} SET version = ${version}, expires_at = 1 WHERE lock_key = 'key'`);
      await admin.query(`START TRANSACTION; SELECT * FROM ${table} WHERE lock_key = '' FOR UPDATE`);
      const error = await captureError(store.deleteExpired());
      await admin.query('COMMIT');
      expect([error.message, await rowsIn(table)]).toEqual([expect.stringMatching(/lock wait timeout/i), 1]);
      await store.deleteExpired();
      expect(await getWrittenVersion(store.write(createWrite('key', A, null, true)))).toBeGreaterThan(version);
    });

    it('keeps a row that is written after it was found', async () => {
      const table = createTableName();
      const [store, other] = [open({ table }), open({ table })];
      await store.read('key');
      await plantRows(table, ['renewed', 'expired'], 1);
      await admin.query(`UPDATE ${table} SET version = 100 WHERE lock_key = 'expired'`);
      const { run } = MysqlPool.prototype;
      spyOnStatements().mockImplementationOnce(async function (this: MysqlPool, statement) {
        const rows = await run.call(this, statement);
        await getWrittenVersion(
          other.write({ key: 'renewed', next: B, expected: 5n, notify: false, claimLifetimeMs: 1 }),
        );
        return rows;
      });
      await store.deleteExpired();
      expect(await listKeys(store, '')).toEqual(['renewed']);
    });

    it('keeps the versions of a key rising if the key is used and deleted again after its row was found', async () => {
      const table = createTableName();
      const [store, other] = [open({ table }), open({ table })];
      // The row looks as if it was deleted an hour from now.
      let highest = (await getWrittenVersion(store.write(createWrite('key', A, null)))) + 3_600_000_000n;
      await admin.query(
        `UPDATE ${table} SET version = ${highest}, value = NULL, expires_at = 0 WHERE lock_key = 'key'`,
      );
      const { run } = MysqlPool.prototype;
      spyOnStatements().mockImplementationOnce(async function (this: MysqlPool, statement) {
        const rows = await run.call(this, statement);
        highest = await getWrittenVersion(other.write(createWrite('key', A, null)));
        await getWrittenVersion(other.write(createWrite('key', null, highest)));
        return rows;
      });
      await store.deleteExpired();
      expect(await getWrittenVersion(store.write(createWrite('key', A, null)))).toBeGreaterThan(highest);
    });

    it('does not read the rows that have not expired', async () => {
      const table = createTableName();
      const store = open({ table });
      await store.read('key');
      await plantRows(table, createKeys(2_000, 'live'), nowSeconds() + 3_600);
      await plantRows(table, createKeys(2_000, 'for ever'), null);
      // Reading the counter also counts as reading rows.
      const start = await readCounter('Handler_read%');
      const overhead = (await readCounter('Handler_read%')) - start;
      for (const count of [0, 10, 200]) {
        if (count > 0) await plantRows(table, createKeys(count), 1);
        const reads = await readCounter('Handler_read%');
        await store.deleteExpired();
        expect((await readCounter('Handler_read%')) - reads - overhead).toBeLessThan(100 + 6 * count);
        expect(await rowsIn(table)).toBe(4_000);
      }
    });

    it('causes no deadlock with the writes of other processes', async () => {
      const table = createTableName();
      const stores = Array.from({ length: 3 }, () => open({ table }));
      for (const store of stores) await store.read('key');
      const statements = spyOnStatements();
      await Promise.all(
        stores.map(async (store, index) => {
          const keys = createKeys(10, `process ${index}`);
          for (let turn = 0; turn < 20; turn += 1) {
            const versions = await insertAll(store, keys);
            const cleanup = store.deleteExpired();
            await writeAll(
              store,
              keys.map((key, position) => createWrite(key, null, versions[position]!)),
            );
            await cleanup;
          }
        }),
      );
      const errors = await Promise.all(
        statements.mock.results.map(({ value }) => captureError(value as Promise<unknown>)),
      );
      expect(errors.filter(({ message }) => /deadlock/i.test(message))).toEqual([]);
    });
  });

  describe('the table', () => {
    it('is empty after more locks than one statement removes, also of a process that has crashed', async () => {
      const table = createTableName();
      await admin.query(mysqlTableSql(table));
      await admin.query(`INSERT INTO ${table} (lock_key, version, expires_at) VALUES ('left by a crash', 5, 0)`);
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
      await store.write(
        createWrite('key', null, await getWrittenVersion(store.write(createWrite('key', A, null, true))), true),
      );
      await plantRows(table, createKeys(3_000), 0);
      const statements = spyOnStatements();
      await store.close();
      expect(statements.mock.calls.length).toBeLessThanOrEqual(3);
    });

    it('gets no statement on close if the rows of the deleted keys are already removed', async () => {
      const store = open({ table: createTableName() });
      await store.write(
        createWrite('key', null, await getWrittenVersion(store.write(createWrite('key', A, null, true))), true),
      );
      await store.deleteExpired();
      const statements = spyOnStatements();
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
      ['expires_at bigint', 'expires_at int', 'expires_at is not a nullable bigint'],
      ['expires_at bigint', 'expires_at bigint DEFAULT 0', 'expires_at is not a nullable bigint without a default'],
      [' ON UPDATE CURRENT_TIMESTAMP(6)', '', 'written_at is not a timestamp(6)'],
      [/\(6\)/g, '', 'written_at is not a timestamp(6)'],
    ])('is refused if %s is replaced with "%s", even while the store is in use', async (right, wrong, problem) => {
      const table = createTableName();
      const store = open({ table });
      await store.write(createWrite('key', A, null, true));
      // MyISAM allows keys of up to 1,000 bytes.
      const sql = mysqlTableSql(table).replace(right, wrong);
      await admin.query(`DROP TABLE ${table}; ${wrong.includes('MyISAM') ? sql.replace('1024', '1000') : sql}`);
      await expectAdvice(open({ table }).read('key'), problem);
      await expectAdvice(store.write(createWrite('key', A, null, true)), 'create it with the SQL of mysqlTableSql()');
    });

    it('is refused if it has no column expires_at', async () => {
      const table = createTableName();
      await admin.query(`${mysqlTableSql(table)} ALTER TABLE ${table} DROP expires_at`);
      await expectAdvice(open({ table }).read('key'), 'expires_at is not a nullable bigint');
    });

    it('can be created by a migration, and then needs only the rights to read and write', async () => {
      const table = createTableName();
      await admin.query(mysqlTableSql(table));
      await admin.query(mysqlTableSql(table));
      await admin.query(`CREATE USER app@'127.0.0.1' IDENTIFIED BY 'swordfish'`);
      await admin.query(`GRANT SELECT, INSERT, UPDATE, DELETE ON test.${table} TO app@'127.0.0.1'`);
      const url = getLoginUrl('app');
      const store = open({ url, table, createTable: false });
      expect(await store.write(createWrite('key', A, null, true))).toMatchObject({ ok: true });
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

    it('wait for the locks of other transactions for a second, and have no effect after that', async () => {
      const table = createTableName();
      const store = open({ table });
      const first = await getWrittenVersion(store.write(createWrite('held', A, null, true)));
      const other = await createConnection(server.url);
      await other.query('START TRANSACTION');
      await other.query(`SELECT * FROM ${table} WHERE lock_key = 'held' FOR UPDATE`);
      const error = await captureError(store.write(createWrite('held', B, first, true)));
      expect(error.message).toMatch(/lock timeout/);
      await other.query('COMMIT');
      await other.end();
      expect(await store.read('held')).toEqual({ version: first, value: A, ageMs, writtenAt: expect.any(Number) });
    });

    it('work again after the table was emptied', async () => {
      const table = createTableName();
      const store = open({ table });
      await store.write(createWrite('before', A, null, true));
      await admin.query(`TRUNCATE ${table}`);
      expect(await store.write(createWrite('after', A, null, true))).toMatchObject({ ok: true });
    });

    it.each([
      ['a wrong password', () => getLoginUrl('root'), {}, 'Check user name and password'],
      ['a missing database', () => server.url.replace(/test$/, 'nothing'), {}, 'the database does not exist'],
      ['a missing table', () => server.url, { table: 'not_there' }, '--table in the CLI. Otherwise, set createTable'],
    ])('cause a LockConfigError with advice and without secrets: %s', async (_name, url, options, advice) => {
      const store = open({ url: url(), createTable: false, ...options });
      await expectAdvice(store.write(createWrite('key', Buffer.from('swordfish'), null, true)), advice);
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
      const error = await captureError(store.write(createWrite('key', A, null, true)));
      expect(error).toBeInstanceOf(type);
      expect(error.message).toContain(reason);
    });

    it('cause an error that is asked again if the server is a replica that only reads', async () => {
      const table = createTableName();
      const store = open({ table });
      await store.write(createWrite('key', A, null, true));
      const url = getLoginUrl('reader');
      await createUser('reader');
      await admin.query('SET GLOBAL read_only = 1');
      try {
        const error = await captureError(
          open({ url, table, createTable: false }).write(createWrite('other', A, null, true)),
        );
        expect(error).not.toBeInstanceOf(LockConfigError);
        expect(error.message).toMatch(/read.only/i);
      } finally {
        await admin.query('SET GLOBAL read_only = 0');
      }
    });

    it.each([
      [undefined, 3],
      [2, 1],
    ])(
      'leave one of maxConnections = %s for killing statements, and end without a warning',
      async (maxConnections, count) => {
        await waitForSessionsToEnd();
        const [opened, aborted] = [await readCounter('Connections'), await readCounter('Aborted_c%')];
        const store = open({ table: createTableName(), maxConnections });
        await store.write(createWrite('first', A, null, true));
        await Promise.all(createKeys(100).map((key) => store.write(createWrite(key, A, null, true))));
        await store.close();
        await waitForSessionsToEnd();
        expect((await readCounter('Connections')) - opened).toBe(count);
        expect(await readCounter('Aborted_c%')).toBe(aborted);
      },
    );

    it('cost one call if they all die in silence', async () => {
      const proxy = await startProxy(server.port);
      const table = createTableName();
      await admin.query(mysqlTableSql(table));
      const store = open({ options: getOptions({ port: proxy.port }), table, commandTimeoutMs: 2_000 });
      await until('the connections are open', () => Promise.all(createKeys(30).map((key) => store.read(key))));
      stallConnections(proxy);
      expect((await captureError(store.read('key'))).message).toContain('the server did not answer');
      expect(await store.read('key')).toBeNull();
    });

    it('do not keep the process alive if the first address of the host refuses them', async () => {
      const addresses = ['127.0.0.2', '127.0.0.1'].map((address) => ({ address, family: 4 }));
      const lookup: LookupFunction = (_host, _options, callback) => setImmediate(callback, null, addresses);
      let socket!: Socket;
      const stream = (): Socket => (socket = connect({ host: 'database', port: server.port, lookup }));
      await open({ options: getOptions({ stream }), table: createTableName() }).read('key');
      expect(Reflect.get(socket, '_handle').hasRef()).toBe(false);
    });

    if (name === 'MySQL') {
      it.each([
        ['with_key', 'allowPublicKeyRetrieval=true'],
        ['with_tls', 'ssl={"rejectUnauthorized":false}'],
      ])('cause advice that works if a password would be sent without TLS: %s', async (user, parameter) => {
        await createUser(user);
        const url = server.url.replace('root@', `${user}:swordfish@`);
        const table = createTableName();
        await expectAdvice(open({ url, table }).read('key'), 'Use TLS, or add allowPublicKeyRetrieval=true to the URL');
        expect(await open({ url: `${url}?${parameter}`, table }).read('key')).toBeNull();
      });
    }
  });

  describe('the options of mysql2', () => {
    it('may have functions for the password and the stream, which are called for each connection', async () => {
      await createUser('token');
      const password = jest.fn(async () => 'swordfish').mockRejectedValueOnce(new Error('no token'));
      const stream = jest.fn(() => connect(server.port, '127.0.0.1'));
      const options = getOptions({ port: 1, user: 'token', password, stream, allowPublicKeyRetrieval: true });
      const store = open({ options, table: createTableName() });
      expect(await captureError(store.read('key'))).toBeInstanceOf(NotSentError);
      await Promise.all(createKeys(30).map((key) => store.read(key)));
      await until('three connections are opened', () => stream.mock.calls.length === 3);
      expect(password).toHaveBeenCalledTimes(4);
    });

    it('may change statements and results, and count rows in other ways', async () => {
      const options = getOptions({
        ...{ typeCast: () => 'changed', queryFormat: () => 'changed', namedPlaceholders: true },
        ...{ rowsAsArray: true, nestTables: true, supportBigNumbers: true, bigNumberStrings: true },
        flags: ['-FOUND_ROWS'],
      });
      const table = createTableName();
      const store = open({ options, table });
      const version = await getWrittenVersion(store.write(createWrite('key', A, null, true)));
      const current = { version, value: A, ageMs, writtenAt: expect.any(Number) };
      expect(await store.read('key')).toEqual(current);
      expect(await store.write(createWrite('key', B, null, true))).toEqual({ ok: false, current });
      const [other] = await insertAll(store, ['a', 'b']);
      await store.writeBatch([createWrite('key', null, version), createWrite('a', null, other!)]);
      await store.close();
      expect(await rowsIn(table)).toBe(1);
    });

    it('cause one warning for an unknown parameter, and not one for each connection', async () => {
      const warn = jest.spyOn(console, 'error').mockImplementation(() => undefined);
      afterTest(() => warn.mockRestore());
      await open({ url: `${server.url}?connection_limit=5`, table: createTableName() }).read('key');
      expect(warn).toHaveBeenCalledTimes(1);
    });

    it('are refused at once if they are invalid, missing, or set together with a url', () => {
      for (const wrong of [
        {},
        { url: 'user:swordfish@host' },
        { url: server.url, options: getOptions() },
        { options: { uri: 'mysql://user:swordfish@host:port/shop' } },
        { options: { uri: 'mysql://user:swordfish@host/shop?ssl=true' } },
        { options: getOptions({ password: 'swordfish', charset: 'unknown' }) },
      ]) {
        expect(() => new MysqlStore(wrong)).toThrow(/^(?!.*swordfish)MysqlBackend: /);
      }
    });
  });

  describe('the age of a value', () => {
    it('does not depend on the time zone of the connection', async () => {
      const table = createTableName();
      await open({ table }).write(createWrite('key', A, null, true));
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
