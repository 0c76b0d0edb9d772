import { beforeEach, expect, it } from '@jest/globals';
import { DataSource } from 'typeorm';
import { type Lock, LockManager } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { fence, fenceTableSql } from 'nestjs-locked/transactions';
import { loadSqlite, type SqliteDatabase } from '../../../lib/backends/sqlite/sqlite.driver.js';
import { BrokenBackend } from '../../../demo/break-the-lock/broken.backend.js';
import { describeWithSqlite } from '../../support/backends/sqlite-node.js';

const TABLE = 'nestjs_locked_fences';

describeWithSqlite(import.meta.filename, 'a fenced transaction in SQLite', () => {
  const broken = new BrokenBackend();
  let database: SqliteDatabase;
  beforeEach(async () => {
    database = (await loadSqlite())(':memory:');
    database.exec('CREATE TABLE note (text)');
  });

  const query = async (sql: string, values: string[]): Promise<unknown[]> => database.prepare(sql).all(...values);
  /** Returns a lock that is granted to everybody, with a token above all earlier ones. */
  const acquire = (keys = ['a', 'b']): Promise<Lock> => new LockManager({ backend: broken }).acquire(keys);
  const notes = (): unknown[] => database.prepare('SELECT text FROM note').all();

  async function write(lock: Lock, text: string): Promise<void> {
    database.exec('BEGIN IMMEDIATE');
    try {
      await fence({ dialect: 'sqlite', query }, { lock });
      await query('INSERT INTO note VALUES (?)', [text]);
      database.exec('COMMIT');
    } catch (error) {
      database.exec('ROLLBACK');
      throw error;
    }
  }

  it.each([
    ['the table of fenceTableSql()', fenceTableSql('sqlite')],
    ['a connection that ignores CHECK constraints', `${fenceTableSql('sqlite')}; PRAGMA ignore_check_constraints = ON`],
    [
      'a table that an ORM has created',
      `CREATE TABLE ${TABLE} (lock_key text UNIQUE, token text, updated_at datetime)`,
    ],
  ])('is refused after a later holder of one of its keys, with %s', async (_name, setUp) => {
    database.exec(setUp);
    const [first, late] = [await acquire(), await acquire()];
    await write(first, 'first');
    await write(first, 'again');
    await write(await acquire(['b']), 'later');
    for (const lock of [first, late]) await expect(write(lock, 'late')).rejects.toMatchObject({ reason: 'fenced' });
    await write(await acquire(), 'last');
    expect(notes()).toEqual(['first', 'again', 'later', 'last'].map((text) => ({ text })));
  });

  it.each([
    ['has no primary key', 'lock_key text, token bigint, updated_at text'],
    ['lacks a column', 'lock_key text PRIMARY KEY, token bigint'],
    ['rounds tokens', 'lock_key text PRIMARY KEY, token real, updated_at text'],
  ])('does not run if the table %s', async (_problem, columns) => {
    database.exec(`CREATE TABLE ${TABLE} (${columns})`);
    const unsafe = { name: 'LockConfigError', message: expect.stringContaining('cannot protect lock') };
    await expect(write(await acquire(), 'unsafe')).rejects.toMatchObject(unsafe);
    expect(notes()).toEqual([]);
  });

  it('does not run without the table, and the error has the statement for the migration', async () => {
    await expect(write(await acquire(), 'missing')).rejects.toThrow(fenceTableSql('sqlite'));
    expect(notes()).toEqual([]);
  });

  it('must be open: { dialect, query } is refused outside of a transaction, and stores nothing', async () => {
    database.exec(fenceTableSql('sqlite'));
    const lock = await acquire();
    const calls = [1, 2, 3].map(() => fence({ dialect: 'sqlite', query }, { lock }).catch(String));
    const refusal = expect.stringMatching(/^LockConfigError: .*needs an open transaction/);
    expect(await Promise.all(calls)).toEqual([refusal, refusal, refusal]);
    expect(await query(`SELECT * FROM ${TABLE}`, [])).toEqual([]);
    await write(lock, 'next');
  });

  it('of TypeORM, which has one connection, is rolled back alone if all calls have the same key', async () => {
    const typeOrm = new DataSource({ type: 'better-sqlite3', database: ':memory:', driver: await driverOfTypeOrm() });
    await typeOrm.initialize();
    for (const sql of [fenceTableSql('sqlite'), 'CREATE TABLE note (text)']) await typeOrm.query(sql);
    const locks = new LockManager({ backend: new MemoryBackend() });
    const insert = (text: string): Promise<void> =>
      typeOrm.transaction(async (manager) => {
        await fence(manager);
        await manager.query('INSERT INTO note VALUES (?)', [text]);
        if (text === 'declined') throw new Error(text);
      });
    await Promise.allSettled(['first', 'declined', 'last'].map((text) => locks.run('database', () => insert(text))));
    expect(await typeOrm.query('SELECT text FROM note')).toEqual([{ text: 'first' }, { text: 'last' }]);
    await typeOrm.destroy();
  });

  it('of TypeORM is refused after a later holder', async () => {
    const typeOrm = new DataSource({ type: 'better-sqlite3', database: ':memory:', driver: await driverOfTypeOrm() });
    await typeOrm.initialize();
    for (const sql of [fenceTableSql('sqlite'), 'CREATE TABLE note (text)']) await typeOrm.query(sql);
    const insert = (lock: Lock, text: string): Promise<void> =>
      typeOrm.transaction(async (manager) => {
        await fence(manager, { lock });
        await manager.query('INSERT INTO note VALUES (?)', [text]);
      });
    const late = await acquire();
    await insert(await acquire(), 'later');
    await expect(insert(late, 'late')).rejects.toMatchObject({ reason: 'fenced' });
    expect(await typeOrm.query('SELECT text FROM note')).toEqual([{ text: 'later' }]);
    await typeOrm.destroy();
  });
});

/** Returns `node:sqlite` as TypeORM needs it: like `better-sqlite3`, which has to be compiled. */
async function driverOfTypeOrm(): Promise<unknown> {
  const open = await loadSqlite();
  return function Database(path: string): unknown {
    const database = open(path);
    const prepare = (sql: string): unknown =>
      Object.assign(database.prepare(sql), { reader: /^(select|pragma)/i.test(sql) });
    const pragma = (text: string): unknown => database.prepare(`PRAGMA ${text}`).all();
    return { prepare, pragma, close: () => database.close() };
  };
}
