import { AsyncResource } from 'node:async_hooks';
import { beforeEach, expect, it } from '@jest/globals';
import { type Lock, LockManager } from 'nestjs-locked';
import { type LockBackend } from 'nestjs-locked/backend';
import { fence, FencedTransactions, fenceTableSql } from 'nestjs-locked/transactions';
import { BrokenBackend } from '../../../demo/break-the-lock/broken.backend.js';
import { type Database } from '../../../demo/break-the-lock/database.js';
import { type StartServer, useDatabase } from '../servers/use-database.js';

const TABLE = 'nestjs_locked_fences';
const MODES = ['exclusive', 'shared'] as const;
type Mode = (typeof MODES)[number];

/** Returns the statement for a table as an ORM creates it from a model, with the default collation. */
const createModel = ({ key = 'varchar(191)', token = 'bigint', rest = ', PRIMARY KEY (lock_key, mode)' }): string =>
  `CREATE TABLE ${TABLE} (lock_key ${key} NOT NULL, mode varchar(20) NOT NULL, token ${token} NOT NULL, ` +
  `writer varchar(191), updated_at timestamp NULL${rest})`;

const UNSAFE_TABLES = {
  'has no primary key': createModel({ rest: '' }),
  'has a generated primary key': createModel({ rest: ', id serial PRIMARY KEY' }),
  'has only the key as its primary key': createModel({ rest: ', PRIMARY KEY (lock_key)' }),
  'has too narrow an integer': createModel({ token: 'int' }),
  'rounds tokens': createModel({ token: 'float4' }),
  'has too short a key': createModel({ key: 'varchar(3)' }),
  'has other names of columns': createModel({}).replaceAll('lock_key', 'lockKey'),
  'lacks the column updated_at': createModel({}).replace('updated_at', 'updatedAt'),
};

/** Tests fencing with tables that `fenceTableSql` has not created, and with settings that weaken a table. */
export function testChangedFenceTables(start: StartServer, dialect: 'postgres' | 'mysql'): void {
  const { database: current } = useDatabase(start);
  let database: Database;
  let calls = 0;
  beforeEach(async () => {
    database = current();
    calls = 0;
    await database.query(`DROP TABLE IF EXISTS ${TABLE}`);
  });

  const broken = new BrokenBackend();
  const query = (sql: string, values: string[] = []): Promise<unknown> => database.query(sql, values);
  const createManager = (setting = 'SELECT 1', table = TABLE): LockManager =>
    new LockManager({
      backend: broken,
      transactions: new FencedTransactions({
        dialect,
        table,
        createTable: true,
        run: (body) => database.transaction('REPEATABLE READ', () => query(setting).then(body)),
        query,
        isActive: () => database.isActive(),
      }),
    });
  const call = (locks: LockManager, mode: Mode, key = 'wallet'): Promise<number> =>
    locks.run(key, { transaction: true, mode }, () => (calls += 1));
  const fenceAfter = (statement: string, lock: Lock): Promise<void> =>
    database.transaction('REPEATABLE READ', () => query(statement).then(() => fence(lock, query, { dialect })));
  const unsafe = (problem = ''): object => ({
    name: 'LockConfigError',
    message: expect.stringMatching(new RegExp(`cannot protect lock "\\w+", because .*${problem}.*CREATE TABLE`, 's')),
  });
  const settings =
    dialect === 'mysql' ? ["SET sql_mode = 'STRICT_ALL_TABLES'", "SET sql_mode = ''"] : ['SET lock_timeout = 0'];

  it.each(MODES)('refuses a late transaction after one that is %s, without a CHECK constraint', async (mode) => {
    await query(createModel({}));
    for (const setting of settings) {
      const late = await createManager().acquire('wallet');
      await call(createManager(setting), mode);
      await expect(fenceAfter(setting, late)).rejects.toMatchObject({ reason: 'fenced' });
    }
  });

  it('compares tokens as numbers if their column is text', async () => {
    await query(createModel({ token: 'varchar(30)' }));
    const acquire = (sequence: bigint): Promise<Lock> => {
      const backend: LockBackend = Object.assign(new BrokenBackend(), { sequence: sequence - 1n });
      return new LockManager({ backend }).acquire('wallet');
    };
    for (const token of [8n, 11n]) await fenceAfter('SELECT 1', await acquire(token));
    await expect(fenceAfter('SELECT 1', await acquire(9n))).rejects.toMatchObject({ reason: 'fenced' });
  });

  it.each(Object.entries(UNSAFE_TABLES))(
    'runs no method once the table has been replaced with one that %s',
    async (_problem, statement) => {
      for (const setting of settings) {
        for (const mode of MODES) {
          const locks = createManager(setting);
          await call(locks, mode);
          await query(`DROP TABLE ${TABLE}`);
          await query(statement);
          calls = 0;
          await expect(call(locks, mode)).rejects.toMatchObject(unsafe());
          await expect(call(locks, mode)).rejects.toMatchObject(unsafe());
          expect(calls).toBe(0);
          await query(`DROP TABLE ${TABLE}`);
        }
      }
    },
  );

  if (dialect === 'postgres') {
    it('is closed to anonymous roles despite default privileges, and open to the role of the application', async () => {
      await query(`
        CREATE ROLE anon; CREATE ROLE authenticated; CREATE ROLE other; CREATE ROLE app;
        ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO PUBLIC, anon, authenticated, app`);
      await call(createManager(), 'exclusive');
      for (const role of ['anon', 'authenticated', 'other']) {
        const sql = `SELECT has_table_privilege($1, '${TABLE}', 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE') AS allowed`;
        expect(await query(sql, [role])).toEqual([{ allowed: false }]);
        await expect(call(createManager(`SET LOCAL ROLE ${role}`), 'exclusive')).rejects.toMatchObject({
          name: 'LockConfigError',
          message: expect.stringContaining('Grant it SELECT, INSERT and UPDATE'),
        });
      }
      for (const mode of MODES) await call(createManager('SET LOCAL ROLE app'), mode);
      expect(calls).toBe(3);
    });

    it('accepts parameters that the client declares as text, as the Rust engine of Prisma does', async () => {
      await query(fenceTableSql(dialect));
      const queryWithText = async (sql: string, values: string[]): Promise<unknown> => {
        await query(`PREPARE typed (${values.map(() => 'text').join()}) AS ${sql}`);
        const result = await query(`EXECUTE typed (${values.map((value) => `'${value}'`).join()})`);
        return query('DEALLOCATE typed').then(() => result);
      };
      const run = (lock: Lock): Promise<void> =>
        database.transaction('READ COMMITTED', () => fence(lock, queryWithText));
      for (const mode of MODES) await createManager().run('wallet', { mode }, run);
    });
    return;
  }

  it('refuses a late transaction if the server ignores CHECK constraints', async () => {
    // Only MariaDB runs the statement in the comment. MySQL 5.7 always ignores the constraints.
    const setting = 'SET @unused = 0 /*M!, check_constraint_checks = OFF */';
    const late = await createManager().acquire('wallet');
    await call(createManager(setting), 'exclusive');
    await expect(fenceAfter(setting, late)).rejects.toMatchObject({ reason: 'fenced' });
  });

  it('refuses a late transaction whose snapshot is older than the later token', async () => {
    await query(fenceTableSql(dialect));
    const late = await createManager().acquire('wallet');
    const callOutside = AsyncResource.bind(() => call(createManager(), 'exclusive'));
    const fencing = database.transaction('REPEATABLE READ', async () => {
      await query(`SELECT * FROM ${TABLE}`);
      await callOutside();
      await fence(late, query, { dialect });
    });
    await expect(fencing).rejects.toMatchObject({ reason: 'fenced' });
  });

  it.each(MODES)('reports a collation that confuses two keys, if the lock is %s', async (mode) => {
    await query(createModel({}));
    await call(createManager(), mode, 'wallet');
    await expect(call(createManager(), mode, 'WALLET')).rejects.toMatchObject(unsafe('confuses different keys'));
  });

  it.each(['MyISAM', 'MEMORY'])('runs no method once the engine of the table is %s', async (engine) => {
    for (const table of [TABLE, '`test`.`other_fences`']) {
      const locks = createManager('SELECT 1', table);
      await query(createModel({}).replace(TABLE, table));
      await call(locks, 'exclusive');
      await query(`ALTER TABLE ${table} ENGINE=${engine}`);
      for (const mode of MODES) await expect(call(locks, mode)).rejects.toMatchObject(unsafe(`engine is ${engine}`));
      await query(`DROP TABLE ${table}`);
    }
    expect(calls).toBe(2);
  });

  it('reads the engine in the SQL mode ANSI too, and keeps that mode', async () => {
    const locks = createManager("SET sql_mode = 'ANSI'");
    const readMode = (): Promise<unknown> =>
      query('SELECT @@sql_mode AS mode').finally(() => query("SET sql_mode = ''"));
    expect(await locks.run('wallet', { transaction: true }, readMode)).toEqual([
      { mode: expect.stringContaining('ANSI') },
    ]);
    await query(`DROP TABLE ${TABLE}`);
    await query(`${createModel({})} ENGINE=MyISAM`);
    await expect(call(locks, 'exclusive')).rejects.toMatchObject(unsafe('engine is MyISAM'));
  });

  it.each(["''", "'ANSI'"])('does not begin the snapshot of the transaction, in the SQL mode %s', async (mode) => {
    await query(fenceTableSql(dialect));
    await query('CREATE TABLE IF NOT EXISTS ticket (id int)');
    await query('DELETE FROM ticket');
    const sellOutside = AsyncResource.bind(() => query('INSERT INTO ticket VALUES (1)'));
    const readAfterSale = (): Promise<unknown> => sellOutside().then(() => query('SELECT id FROM ticket'));
    const locks = createManager(`SET sql_mode = ${mode}`);
    expect(await locks.run('wallet', { transaction: true }, readAfterSale)).toEqual([{ id: 1 }]);
    const readAfterFence = (lock: Lock): Promise<unknown> =>
      database.transaction('REPEATABLE READ', () => fence(lock, query, { dialect }).then(readAfterSale));
    expect(await locks.run('wallet', readAfterFence)).toHaveLength(2);
  });

  it('creates the table with InnoDB if the server has another default engine', async () => {
    await call(createManager('SET default_storage_engine = MyISAM'), 'exclusive');
    expect(await query(`SHOW TABLE STATUS LIKE '${TABLE}'`)).toMatchObject([{ Engine: 'InnoDB' }]);
  });
}
