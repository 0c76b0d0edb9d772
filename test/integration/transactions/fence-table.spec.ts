import { AsyncLocalStorage } from 'node:async_hooks';
import { afterEach, beforeEach, expect, it } from '@jest/globals';
import { type LockBackend } from 'nestjs-locked/backend';
import { LockConfigError, LockManager, type RunOptions } from 'nestjs-locked';
import { fence, FencedTransactions, type FencedTransactionsOptions, fenceTableSql } from 'nestjs-locked/transactions';
import { BrokenBackend } from '../../../demo/break-the-lock/broken.backend.js';
import { type Database } from '../../../demo/break-the-lock/database.js';
import { openDatabase } from '../../../demo/break-the-lock/open-database.js';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import { type Clock, systemClock } from '../../../lib/utils/clock.js';
import { describeDatabases } from './databases.js';

const TABLE = 'nestjs_locked_fences';
const MODES = ['exclusive', 'shared'] as const;
const STOPPED_CLOCK: Clock = {
  now: () => 0,
  wall: () => 0,
  setTimeout: (callback, delayMs) => systemClock.setTimeout(callback, delayMs),
  setImmediate: (callback) => systemClock.setImmediate(callback),
};
const outside = AsyncLocalStorage.snapshot();

const KEYS = [
  ...[
    'order',
    'Order',
    'order ',
    ' order',
    'order\0',
    'order\\0',
    'order\\\\0',
    'order\n',
    "order'",
    'order"',
    'order?',
  ],
  ...['user:李', 'user:王', 'user:😀', 'user:😁', 'user:Łukasz', 'user:Šukasz', 'user:Zoë', 'user:Zoe\u0308', 'user:?'],
  ...['base64:b3JkZXIg', 'b3JkZXIg', '$1', 'x'.repeat(1024), '李'.repeat(341), '王'.repeat(341)],
];

/** Connections that send text in another way, as an addition to the URL and a statement. */
const CONNECTIONS = {
  mysql: [
    ['?charset=latin1', 'SELECT 1'],
    ['?charset=UTF8_GENERAL_CI', 'SELECT 1'],
    ['', 'SET collation_connection = utf16_general_ci'],
    ['', "SET sql_mode = 'NO_BACKSLASH_ESCAPES'"],
  ],
  postgres: [
    ['?client_encoding=LATIN1', 'SELECT 1'],
    ['?client_encoding=SQL_ASCII', 'SELECT 1'],
  ],
  sqlite: [],
} as const;

const ENCODINGS = {
  mysql: ['CHARACTER SET latin1', 'CHARACTER SET utf16'],
  postgres: ["ENCODING 'LATIN1' TEMPLATE template0", "ENCODING 'SQL_ASCII' TEMPLATE template0"],
  sqlite: [],
} as const;

describeDatabases('the table of fencing tokens', (current, url) => {
  const broken = new BrokenBackend();
  let opened: { close(): Promise<unknown> }[] = [];
  beforeEach(() => current().query(`DROP TABLE IF EXISTS ${TABLE}`));
  afterEach(async () => {
    for (const each of opened.toReversed()) await each.close();
    opened = [];
  });

  /** Opens another database of the server, or the same one as another user. */
  const open = ({ name = /\w+$/.exec(url())![0], user = /\w+(?=@)/.exec(url())![0], suffix = '' }): Database => {
    const database = openDatabase(url().replace(/\w+(@.*\/)\w+$/, (_, host) => user + host + name + suffix));
    opened.push(database);
    return database;
  };
  const transactionsOf = (
    database: () => Database,
    options: Partial<FencedTransactionsOptions> = {},
  ): FencedTransactions =>
    new FencedTransactions({
      dialect: current().dialect,
      createTable: true,
      run: (body) => database().transaction('READ COMMITTED', body),
      query: (sql, values) => database().query(sql, values),
      isActive: () => database().isActive(),
      ...options,
    });
  const manager = (backend: LockBackend, transactions: FencedTransactions, clock = systemClock): LockManager => {
    const locks = new LockManager({ backend, transactions, drainMs: 0 }, { clock });
    opened.push(locks);
    return locks;
  };
  const replica = (database = current(), options: Partial<FencedTransactionsOptions> = {}): LockManager =>
    manager(
      broken,
      transactionsOf(() => database, options),
    );
  const inTransaction = (mode: (typeof MODES)[number]): RunOptions => ({ transaction: true, mode });

  it.each(MODES)('is created again if it disappears while the application runs, if the lock is %s', async (mode) => {
    const locks = replica();
    let calls = 0;
    for (let test = 1; test <= 3; test += 1) {
      await locks.run('wallet', inTransaction(mode), () => (calls += 1));
      expect(calls).toBe(test);
      await current().query(`DROP TABLE ${TABLE}`);
    }
  });

  it.each(MODES)('has the time of the last use by a lock that is %s, so that old rows can be deleted', async (mode) => {
    const locks = replica();
    const use = (key: string): Promise<string> => locks.run(key, inTransaction(mode), () => 'done');
    const readRows = async (): Promise<string[]> =>
      (await current().query(`SELECT lock_key, mode FROM ${TABLE} ORDER BY lock_key, mode`)).map(
        (row) => `${row['lock_key']} ${row['mode']}`,
      );
    for (const key of ['old', 'used']) await use(key);
    await current().query(`UPDATE ${TABLE} SET updated_at = now() - INTERVAL '31' DAY`);
    for (const key of ['new', 'used']) await use(key);
    await current().query(`DELETE FROM ${TABLE} WHERE updated_at < now() - INTERVAL '30' DAY`);
    // A shared lock does not write the exclusive row, so that row can be deleted while the key is in use.
    const used = mode === 'exclusive' ? ['used exclusive', 'used shared'] : ['used shared'];
    expect(await readRows()).toEqual(['new exclusive', 'new shared', ...used]);
    for (const key of ['old', 'used']) expect(await use(key)).toBe('done');
    expect(await readRows()).toHaveLength(6);
  });

  it('is created if the client wraps the error of the database, as Sequelize does', async () => {
    const query = (sql: string, values: string[]): Promise<unknown> =>
      current()
        .query(sql, values)
        .catch((parent: Error) => {
          throw Object.assign(new Error(parent.message), { parent });
        });
    expect(await replica(current(), { query }).run('wallet', inTransaction('exclusive'), () => 'done')).toBe('done');
  });

  it('is created by many processes at once', async () => {
    const starting = Array.from({ length: 12 }, (_, n) =>
      replica().run(`start ${n}`, inTransaction(MODES[n % 2]!), () => n),
    );
    expect(await Promise.all(starting)).toHaveLength(12);
  });

  it('is created in the database of each tenant, and has the token of a claim that tenants share', async () => {
    const tenants = new AsyncLocalStorage<Database>();
    const locks = manager(
      new MemoryBackend(),
      transactionsOf(() => tenants.getStore()!),
      // A reader joins a claim only in its first 50 ms, so the time stands still.
      STOPPED_CLOCK,
    );
    const databases: Database[] = [];
    for (const name of ['tenant_a', 'tenant_b']) {
      await current().query(`CREATE DATABASE ${name}`);
      databases.push(open({ name }));
    }
    const [a, b] = databases as [Database, Database];
    for (const mode of MODES) {
      for (const tenant of databases) {
        expect(await tenants.run(tenant, () => locks.run('wallet', inTransaction(mode), () => 'done'))).toBe('done');
      }
    }
    const readInB = (): Promise<string> =>
      outside(() => tenants.run(b, () => locks.run('catalog', inTransaction('shared'), () => 'read')));
    expect(await tenants.run(a, () => locks.run('catalog', inTransaction('shared'), readInB))).toBe('read');
    const tokens = databases.map((tenant) => tenant.query(`SELECT token FROM ${TABLE} WHERE lock_key = 'catalog'`));
    const [inA, inB] = await Promise.all(tokens);
    expect(inB).toEqual(inA);
    expect(inB).toHaveLength(2);
  });

  it('needs no right to create tables if it exists, and otherwise the error says so', async () => {
    const { dialect } = current();
    await current().query('CREATE DATABASE rights');
    const admin = open({ name: 'rights' });
    const setUp = {
      mysql: ['CREATE USER app', 'GRANT SELECT, INSERT, UPDATE ON rights.* TO app'],
      postgres: ['CREATE ROLE app LOGIN', `GRANT SELECT, INSERT, UPDATE ON ${TABLE} TO app`],
      sqlite: [],
    }[dialect];
    for (const sql of [fenceTableSql(dialect), ...setUp]) await admin.query(sql);
    const locks = replica(open({ name: 'rights', user: 'app' }));
    for (const mode of MODES) expect(await locks.run('wallet', inTransaction(mode), () => 'done')).toBe('done');

    await admin.query(`DROP TABLE ${TABLE}`);
    for (const mode of MODES) {
      const error = await locks.run('wallet', inTransaction(mode), () => 'done').catch((reason: unknown) => reason);
      expect(error).toBeInstanceOf(LockConfigError);
      expect(error).toMatchObject({
        message: expect.stringMatching(/does not exist\. Grant .* permission to create tables, or .*CREATE TABLE/),
        cause: { message: expect.stringMatching(/denied/) },
      });
    }
  });

  it('is not created without createTable, and the error has the statement for the migration', async () => {
    const { dialect } = current();
    const missing = { name: 'LockConfigError', message: expect.stringContaining(fenceTableSql(dialect, 'other')) };
    const locks = replica(current(), { createTable: false, table: 'other' });
    const query = (sql: string, values: string[]): Promise<unknown> => current().query(sql, values);
    for (const mode of MODES) {
      await expect(locks.run('wallet', inTransaction(mode), () => 'done')).rejects.toMatchObject(missing);
      const lock = await replica().acquire('wallet', { mode });
      await expect(fence(lock, query, { dialect, table: 'other' })).rejects.toMatchObject(missing);
    }
  });

  it('is no reason to run a method again whose own statement finds no table', async () => {
    const other = replica(current(), { createTable: false, table: 'other', insideTransaction: 'allow' });
    const { dialect } = current();
    const query = (sql: string, values: string[]): Promise<unknown> => current().query(sql, values);
    const failing = [
      () => query('SELECT * FROM missing', []),
      async () => fence(await other.acquire('inner'), query, { dialect, table: 'other' }),
    ];
    for (const statement of failing) {
      let calls = 0;
      const running = replica().run('wallet', inTransaction('exclusive'), async () => {
        calls += 1;
        await statement();
      });
      await expect(running).rejects.toThrow(/exist/);
      expect(calls).toBe(1);
    }
  });

  it('has rows of its own for each key, whatever its characters are', async () => {
    const held = [];
    for (const key of KEYS) held.push(await replica().acquire(key));
    const query = (sql: string, values: string[]): Promise<unknown> => current().query(sql, values);
    await query(fenceTableSql(current().dialect), []);
    // An earlier token is refused if a later one has the same row.
    for (const lock of held.toReversed()) await fence(lock, query, { dialect: current().dialect });
    const rows = await current().query(`SELECT lock_key FROM ${TABLE} WHERE mode = 'shared'`);
    expect(rows).toHaveLength(KEYS.length);
    expect(rows.map((row) => row['lock_key'])).toContain('order');
  });

  it('refuses a late write over a connection that sends text in another way', async () => {
    const { dialect } = current();
    for (const [suffix, setting] of CONNECTIONS[dialect]) {
      const late = [];
      for (const key of KEYS) {
        late.push(await replica().acquire(key));
        await replica().run(key, { transaction: true }, () => undefined);
      }
      const connection = open({ suffix });
      for (const lock of late) {
        const writing = connection.transaction('READ COMMITTED', async () => {
          await connection.query(setting);
          await fence(lock, (sql, values) => connection.query(sql, values), { dialect });
        });
        const outcome = await writing.then(
          () => 'accepted',
          (error: { reason?: string }) => error.reason ?? error,
        );
        expect({ suffix, setting, key: lock.key, outcome }).toMatchObject({ outcome: 'fenced' });
      }
    }
  });

  it('has rows of its own for each key in a database with another encoding', async () => {
    for (const [n, encoding] of ENCODINGS[current().dialect].entries()) {
      await current().query(`CREATE DATABASE encoding_${n} ${encoding}`);
      const database = open({ name: `encoding_${n}` });
      for (const key of KEYS) await replica(database).run(key, inTransaction('exclusive'), () => undefined);
      expect(await database.query(`SELECT lock_key FROM ${TABLE} WHERE mode = 'shared'`)).toHaveLength(KEYS.length);
    }
  });
});
