import { AsyncResource } from 'node:async_hooks';
import { beforeEach, expect, it } from '@jest/globals';
import { type Lock, LockManager } from 'nestjs-locked';
import { type LockBackend } from 'nestjs-locked/backend';
import { fence, fenceTableSql } from 'nestjs-locked/transactions';
import { BrokenBackend } from '../../../demo/break-the-lock/broken.backend.js';
import { type Database } from '../../../demo/break-the-lock/database.js';
import { runFenced } from '../applications/run-fenced.js';
import { type StartServer, useDatabase } from '../servers/use-database.js';

const TABLE = 'nestjs_locked_fences';

/** Returns the statement for a table as an ORM creates it from a model, with the default collation. */
const createModel = ({ key = 'varchar(191)', token = 'bigint', rest = ', PRIMARY KEY (lock_key)' }): string =>
  `CREATE TABLE ${TABLE} (lock_key ${key} NOT NULL, token ${token} NOT NULL, updated_at timestamp NULL${rest})`;

const UNSAFE_TABLES = {
  'has no primary key': createModel({ rest: '' }),
  'has a generated primary key': createModel({ rest: ', id serial PRIMARY KEY' }),
  'has a second column in its primary key': createModel({ rest: ', PRIMARY KEY (lock_key, token)' }),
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
  const isolationLevel = 'REPEATABLE READ';
  const createManager = (): LockManager => new LockManager({ backend: broken });
  const call = (
    { locks = createManager(), key = 'wallet', setting = 'SELECT 1', table = TABLE } = {},
    body = (): unknown => (calls += 1),
  ): Promise<unknown> => locks.run(key, () => runFenced(database, { isolationLevel, setting, table }, body));
  const fenceAfter = (setting: string, lock: Lock): Promise<unknown> =>
    runFenced(database, { isolationLevel, setting, lock });
  const unsafe = (problem = ''): object => ({
    name: 'LockConfigError',
    message: expect.stringMatching(new RegExp(`cannot protect lock "\\w+", because .*${problem}.*CREATE TABLE`, 's')),
  });
  const settings =
    dialect === 'mysql' ? ["SET sql_mode = 'STRICT_ALL_TABLES'", "SET sql_mode = ''"] : ['SET lock_timeout = 0'];

  it('refuses a late transaction without a CHECK constraint', async () => {
    await query(createModel({}));
    for (const setting of settings) {
      const late = await createManager().acquire('wallet');
      await call({ setting });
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
        const options = { locks: createManager(), setting };
        await query(fenceTableSql(dialect));
        await call(options);
        await query(`DROP TABLE ${TABLE}`);
        await query(statement);
        calls = 0;
        await expect(call(options)).rejects.toMatchObject(unsafe());
        await expect(call(options)).rejects.toMatchObject(unsafe());
        expect(calls).toBe(0);
        await query(`DROP TABLE ${TABLE}`);
      }
    },
  );

  if (dialect === 'postgres') {
    it('is closed to anonymous roles despite default privileges, and open to the role of the application', async () => {
      await query(`
        CREATE ROLE anon; CREATE ROLE authenticated; CREATE ROLE other; CREATE ROLE app;
        ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO PUBLIC, anon, authenticated, app`);
      await query(fenceTableSql(dialect));
      await call();
      for (const role of ['anon', 'authenticated', 'other']) {
        const sql = `SELECT has_table_privilege($1, '${TABLE}', 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE') AS allowed`;
        expect(await query(sql, [role])).toEqual([{ allowed: false }]);
        await expect(call({ setting: `SET LOCAL ROLE ${role}` })).rejects.toMatchObject({
          name: 'LockConfigError',
          message: expect.stringContaining('Grant it SELECT, INSERT and UPDATE'),
        });
      }
      await call({ setting: 'SET LOCAL ROLE app' });
      expect(calls).toBe(2);
    });

    it('accepts parameters that the client declares as text, as the Rust engine of Prisma does', async () => {
      await query(fenceTableSql(dialect));
      const queryWithText = async (sql: string, values: string[]): Promise<unknown> => {
        if (values.length === 0) return query(sql);
        await query(`PREPARE typed (${values.map(() => 'text').join()}) AS ${sql}`);
        const result = await query(`EXECUTE typed (${values.map((value) => `'${value}'`).join()})`);
        return query('DEALLOCATE typed').then(() => result);
      };
      // The first fence of a lock has another statement than the later ones.
      const run = (): Promise<void> =>
        database.transaction('READ COMMITTED', () => fence({ dialect, query: queryWithText }));
      await createManager().run('wallet', () => run().then(run));
    });
    return;
  }

  it('refuses a late transaction if the server ignores CHECK constraints', async () => {
    await query(fenceTableSql(dialect));
    // Only MariaDB runs the statement in the comment. MySQL 5.7 always ignores the constraints.
    const setting = 'SET @unused = 0 /*M!, check_constraint_checks = OFF */';
    const late = await createManager().acquire('wallet');
    await call({ setting });
    await expect(fenceAfter(setting, late)).rejects.toMatchObject({ reason: 'fenced' });
  });

  it('refuses a late transaction whose snapshot is older than the later token', async () => {
    await query(fenceTableSql(dialect));
    const late = await createManager().acquire('wallet');
    const callOutside = AsyncResource.bind(() => call());
    const fencing = database.transaction('REPEATABLE READ', async () => {
      await query(`SELECT * FROM ${TABLE}`);
      await callOutside();
      await fence({ dialect, query }, { lock: late });
    });
    await expect(fencing).rejects.toMatchObject({ reason: 'fenced' });
  });

  it('reports a collation that confuses two keys', async () => {
    await query(createModel({}));
    await call({ key: 'wallet' });
    await expect(call({ key: 'WALLET' })).rejects.toMatchObject(unsafe('confuses different keys'));
  });

  it.each(['MyISAM', 'MEMORY'])('runs no method once the engine of the table is %s', async (engine) => {
    for (const table of [TABLE, '`test`.`other_fences`']) {
      const locks = createManager();
      await query(createModel({}).replace(TABLE, table));
      await call({ locks, table });
      await query(`ALTER TABLE ${table} ENGINE=${engine}`);
      await expect(call({ locks, table })).rejects.toMatchObject(unsafe(`engine is ${engine}`));
      await query(`DROP TABLE ${table}`);
    }
    expect(calls).toBe(2);
  });

  it('reads the engine in the SQL mode ANSI too, and keeps that mode', async () => {
    await query(fenceTableSql(dialect));
    const setting = "SET sql_mode = 'ANSI'";
    const readMode = (): Promise<unknown> =>
      query('SELECT @@sql_mode AS mode').finally(() => query("SET sql_mode = ''"));
    expect(await call({ setting }, readMode)).toEqual([{ mode: expect.stringContaining('ANSI') }]);
    await query(`DROP TABLE ${TABLE}`);
    await query(`${createModel({})} ENGINE=MyISAM`);
    await expect(call({ setting })).rejects.toMatchObject(unsafe('engine is MyISAM'));
  });

  it.each(["''", "'ANSI'"])('does not begin the snapshot of the transaction, in the SQL mode %s', async (mode) => {
    await query(fenceTableSql(dialect));
    await query('CREATE TABLE IF NOT EXISTS ticket (id int)');
    await query('DELETE FROM ticket');
    const sellOutside = AsyncResource.bind(() => query('INSERT INTO ticket VALUES (1)'));
    const readAfterSale = (): Promise<unknown> => sellOutside().then(() => query('SELECT id FROM ticket'));
    const options = { isolationLevel, setting: `SET sql_mode = ${mode}` };
    await createManager().run('wallet', async () => {
      expect(await runFenced(database, options, readAfterSale)).toEqual([{ id: 1 }]);
      // A later fence of the same lock sends other statements.
      expect(await runFenced(database, options, readAfterSale)).toHaveLength(2);
    });
  });

  it('creates the table with InnoDB if the server has another default engine', async () => {
    // The transaction keeps both statements on one connection.
    await database.transaction(isolationLevel, async () => {
      await query('SET default_storage_engine = MyISAM');
      await query(fenceTableSql(dialect));
    });
    expect(await query(`SHOW TABLE STATUS LIKE '${TABLE}'`)).toMatchObject([{ Engine: 'InnoDB' }]);
  });
}
