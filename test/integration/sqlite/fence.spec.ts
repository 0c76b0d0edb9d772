import { AsyncLocalStorage } from 'node:async_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import { DataSource } from 'typeorm';
import { LockManager, type RunOptions } from 'nestjs-locked';
import { fence, FencedTransactions, fromTransactionHost } from 'nestjs-locked/transactions';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import { loadSqlite, type SqliteDatabase } from '../../../lib/backends/sqlite/sqlite.driver.js';
import { BrokenBackend } from '../../../demo/break-the-lock/broken.backend.js';
import { createTypeOrmHost } from '../../support/applications/create-transaction-host.js';
import { describeWithSqlite } from '../../support/backends/sqlite-node.js';

const TABLE = 'nestjs_locked_fences';
const inTransaction: RunOptions = { transaction: true };
const shared: RunOptions = { ...inTransaction, mode: 'shared' };
const outside = AsyncLocalStorage.snapshot();

describeWithSqlite(import.meta.filename, 'a fenced transaction in SQLite', () => {
  const broken = new BrokenBackend();
  let database: SqliteDatabase;
  const open = new AsyncLocalStorage<boolean>();
  beforeEach(async () => {
    database = (await loadSqlite())(':memory:');
    database.exec('CREATE TABLE note (text)');
  });

  afterEach(() => void jest.useRealTimers());

  const query = async (sql: string, values: string[]): Promise<unknown[]> => database.prepare(sql).all(...values);
  /**
   * Returns a manager whose lock is granted to everybody, and whose transactions begin after those of `laterHolder`.
   */
  const replica = (laterHolder?: () => Promise<unknown>): LockManager => {
    const transactions = new FencedTransactions({
      dialect: 'sqlite',
      createTable: true,
      async run(body) {
        await laterHolder?.();
        database.exec('BEGIN IMMEDIATE');
        try {
          const result = await open.run(true, body);
          database.exec('COMMIT');
          return result;
        } catch (error) {
          database.exec('ROLLBACK');
          throw error;
        }
      },
      query,
      isActive: () => open.getStore() === true,
    });
    return new LockManager({ backend: broken, transactions });
  };
  const write = (locks: LockManager, text: string, keys = ['a', 'b']): Promise<unknown> =>
    locks.run(keys, { ...inTransaction, reentrant: 'wait' }, () => query('INSERT INTO note VALUES (?)', [text]));
  const notes = (): unknown[] => database.prepare('SELECT text FROM note').all();

  it('is refused after a later writer or reader, and is rolled back', async () => {
    await write(replica(), 'first');
    await expect(
      write(
        replica(() => write(replica(), 'later')),
        'late',
      ),
    ).rejects.toMatchObject({ reason: 'fenced' });
    const read = (): Promise<unknown> => replica().run('b', { ...shared, reentrant: 'wait' }, () => undefined);
    await expect(write(replica(read), 'late')).rejects.toMatchObject({ reason: 'fenced' });
    await write(replica(), 'last');
    expect(notes()).toEqual([{ text: 'first' }, { text: 'later' }, { text: 'last' }]);
  });

  it('of a reader is refused after a later writer, but not after a later reader', async () => {
    const read = (locks: LockManager): Promise<unknown> =>
      locks.run(['a', 'b'], { ...shared, reentrant: 'wait' }, notes);
    expect(await read(replica(() => read(replica())))).toEqual([]);
    await expect(read(replica(() => write(replica(), 'later', ['b'])))).rejects.toMatchObject({ reason: 'fenced' });
  });

  it('is refused if the connection ignores CHECK constraints', async () => {
    database.exec('PRAGMA ignore_check_constraints = ON');
    await write(replica(), 'first');
    const late = replica(() => write(replica(), 'later'));
    await expect(write(late, 'late')).rejects.toMatchObject({ reason: 'fenced' });
    expect(notes()).toEqual([{ text: 'first' }, { text: 'later' }]);
  });

  it('is refused by a table that an ORM has created', async () => {
    const columns = 'lock_key text, mode text, token text, writer text, updated_at datetime';
    database.exec(`CREATE TABLE ${TABLE} (${columns}, UNIQUE (lock_key, mode))`);
    const late = replica(() => write(replica(), 'later'));
    await expect(write(late, 'late')).rejects.toMatchObject({ reason: 'fenced' });
    expect(notes()).toEqual([{ text: 'later' }]);
  });

  it.each([
    ['has no primary key', 'lock_key text, mode text, token bigint, writer text'],
    ['lacks a column', 'lock_key text, mode text, token bigint, PRIMARY KEY (lock_key, mode)'],
    ['rounds tokens', 'lock_key text, mode text, token real, writer text, PRIMARY KEY (lock_key, mode)'],
  ])('does not run if the table %s', async (_problem, columns) => {
    database.exec(`CREATE TABLE ${TABLE} (updated_at text, ${columns})`);
    const unsafe = { name: 'LockConfigError', message: expect.stringContaining('cannot protect lock') };
    await expect(write(replica(), 'exclusive')).rejects.toMatchObject(unsafe);
    await expect(replica().run('a', shared, notes)).rejects.toMatchObject(unsafe);
    expect(notes()).toEqual([]);
  });

  it('may call fence itself', async () => {
    await write(replica(), 'first', ['a']);
    const early = await replica().acquire('a');
    await write(replica(), 'later', ['a']);
    await expect(fence(early, query, { dialect: 'sqlite' })).rejects.toMatchObject({ reason: 'fenced' });
  });

  it('does not begin if its lock is lost before its turn', async () => {
    const locks = replica();
    let end: () => void;
    const hanging = locks.run('hanging', inTransaction, () => new Promise<void>((resolve) => (end = resolve)));
    let calls = 0;
    const waiting = locks.run('other', { ...inTransaction, maxHoldMs: 3_000 }, () => (calls += 1));
    await expect(waiting).rejects.toMatchObject({ reason: 'max-hold' });
    end!();
    await hanging;
    expect(await write(locks, 'next')).toEqual([]);
    expect(calls).toBe(0);
  });

  it('waits 20 seconds for its turn, and then fails, for example if the earlier one awaits it', async () => {
    jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate'] });
    const locks = replica();
    const waiting = locks.run('outer', inTransaction, () =>
      outside(() => locks.run('inner', { ...inTransaction, reentrant: 'wait' }, () => 'never')),
    );
    const outcome = waiting.catch((error: unknown) => error);
    await jest.advanceTimersByTimeAsync(19_000);
    expect(await Promise.race([outcome, 'waits'])).toBe('waits');
    await jest.advanceTimersByTimeAsync(2000);
    expect(await outcome).toMatchObject({
      name: 'LockNotAcquiredError',
      key: 'inner',
      message: expect.stringContaining('SQLite runs one transaction at a time'),
    });
    expect(await write(locks, 'next')).toEqual([]);
  });

  it('takes turns with others of TypeORM, which has one connection for all of them', async () => {
    const typeOrm = new DataSource({ type: 'better-sqlite3', database: ':memory:', driver: await driverOfTypeOrm() });
    await typeOrm.initialize();
    await typeOrm.query('CREATE TABLE note (text)');
    const host = createTypeOrmHost(typeOrm);
    const transactions = fromTransactionHost(host, { createTable: true });
    const locks = new LockManager({ backend: new MemoryBackend(), transactions });
    const failed = new Error('of the method');
    const calls = Array.from({ length: 8 }, (_, n) =>
      locks.run(`key ${n}`, n % 4 < 2 ? inTransaction : shared, async () => {
        await host.tx.query('INSERT INTO note VALUES (?)', [n]);
        await sleep(5);
        if (n % 2 === 0) throw failed;
        return n;
      }),
    );
    const outcomes = await Promise.allSettled(calls);
    expect(outcomes.map((call) => (call.status === 'fulfilled' ? call.value : call.reason))).toEqual(
      Array.from({ length: 8 }, (_, n) => (n % 2 === 0 ? failed : n)),
    );
    expect(await typeOrm.query('SELECT text FROM note')).toEqual([1, 3, 5, 7].map((text) => ({ text })));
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
