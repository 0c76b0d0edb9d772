import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeEach, expect, it } from '@jest/globals';
import { type Lock, LockConfigError, LockLostError, LockManager, type RunOptions } from 'nestjs-locked';
import { fence, FencedTransactions, fenceTableSql, type FencedTransactionsOptions } from 'nestjs-locked/transactions';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import { INTERNALS } from '../../../lib/core/api/internals.js';
import { CallCounter } from '../../../lib/features/diagnostics/reports/call-counter.js';
import { type Outcome, sum } from '../../../lib/features/diagnostics/reports/operation-report.js';
import { systemClock } from '../../../lib/utils/clock.js';
import { readBalance, createAccount, createTransactions } from '../../../demo/break-the-lock/break-the-lock.js';
import { BrokenBackend } from '../../../demo/break-the-lock/broken.backend.js';
import { type Database } from '../../../demo/break-the-lock/database.js';
import { type StartServer, useDatabase } from '../servers/use-database.js';

const inTransaction: RunOptions = { transaction: true };
const outside = AsyncLocalStorage.snapshot();

/** Tests fenced transactions on the database that `start` starts. */
export function testFencedTransactions(start: StartServer): void {
  const { database: current } = useDatabase(start);
  let database: Database;
  let statements: string[] = [];
  beforeEach(() => {
    database = current();
    statements = [];
  });

  const transactions = (options: Partial<FencedTransactionsOptions> = {}): FencedTransactions =>
    new FencedTransactions({
      dialect: database.dialect,
      createTable: true,
      run: (body) => database.transaction('READ COMMITTED', body),
      query: (sql, values) => {
        statements.push(sql);
        return database.query(sql, values);
      },
      isActive: () => database.isActive(),
      ...options,
    });
  /** Returns a manager whose lock is granted to everybody, with a token above all earlier ones. */
  const broken = new BrokenBackend();
  const replica = (): LockManager => new LockManager({ backend: broken, transactions: transactions() });
  /** Returns a manager whose locks work. */
  const working = (): LockManager => new LockManager({ backend: new MemoryBackend(), transactions: transactions() });

  it('costs two statements (four on MySQL), and two more for the first caller of a shared claim', async () => {
    // A caller joins a shared claim only for a short time. On a busy machine, that could be over.
    const clock = { ...systemClock, now: () => 0, wall: () => 0 };
    const locks = new LockManager({ backend: new MemoryBackend(), transactions: transactions() }, { clock });
    const cost = async (mode: 'exclusive' | 'shared', body: () => unknown = () => undefined): Promise<number> => {
      statements = [];
      await locks.run(['cost', 'of two'], { ...inTransaction, mode }, body);
      return statements.length;
    };
    // The first call creates the table.
    await cost('exclusive');
    expect(await cost('exclusive')).toBe(database.dialect === 'mysql' ? 4 : 2);
    expect(await cost('shared')).toBe(4);
    let ofNext: number | undefined;
    await cost('shared', async () => (ofNext = await outside(() => cost('shared'))));
    expect(ofNext).toBe(2);
    await locks.close();
  });

  /** Returns a manager whose transactions begin late: after those of later holders. */
  function lateReplica(laterHolders: () => Promise<unknown>): LockManager {
    const run: FencedTransactionsOptions['run'] = async (body) => {
      await laterHolders();
      return database.transaction('READ COMMITTED', body);
    };
    return new LockManager({ backend: broken, transactions: transactions({ run }) });
  }
  /** The call is made inside of another one only in this test. */
  const apart: RunOptions = { ...inTransaction, reentrant: 'wait' };

  it('is refused if a later holder came first, and is rolled back', async () => {
    await database.query('CREATE TABLE IF NOT EXISTS note (text varchar(20))');
    const late = lateReplica(() => replica().run('order', apart, () => undefined));
    const writing = late.run('order', inTransaction, () => database.query("INSERT INTO note VALUES ('late')"));
    const error = await writing.catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(LockLostError);
    expect(error).toMatchObject({ key: 'order', reason: 'fenced' });
    expect(await database.query('SELECT * FROM note')).toEqual([]);
    expect(await replica().run('order', inTransaction, () => 'next')).toBe('next');
  });

  it('of a reader refuses a late writer, and no other reader', async () => {
    const readTwice = async (): Promise<void> => {
      for (let n = 0; n < 2; n += 1) await replica().run('read', { ...apart, mode: 'shared' }, () => undefined);
    };
    const writing = lateReplica(readTwice).run('read', inTransaction, () => undefined);
    await expect(writing).rejects.toMatchObject({ reason: 'fenced' });
    const late = lateReplica(readTwice);
    expect(await late.run('read', { ...inTransaction, mode: 'shared' }, () => 'read')).toBe('read');
    expect(await replica().run('read', inTransaction, () => 'written')).toBe('written');
  });

  it('of a reader is refused if a later writer came before its end, and is rolled back', async () => {
    const reading = replica().run('stale', { ...inTransaction, mode: 'shared' }, () =>
      // Not in the transaction of the reader, because another replica does it.
      outside(() => replica().run('stale', inTransaction, () => undefined)),
    );
    await expect(reading).rejects.toMatchObject({ reason: 'fenced' });
  });

  it('counts as one failed call if it is refused although its lock is held', async () => {
    const locks = working();
    const count = countCalls(locks);
    await locks.run('foreign', inTransaction, () => undefined);
    // The token of another namespace that uses the same table.
    await database.query("UPDATE nestjs_locked_fences SET token = 9000000000000000000 WHERE lock_key = 'foreign'");
    const { dialect } = database;
    const runOwnTransaction = (lock: Lock): Promise<void> =>
      database.transaction('READ COMMITTED', () =>
        fence(lock, (sql, values) => database.query(sql, values), { dialect }),
      );
    const calls = [
      () => locks.run('foreign', inTransaction, () => undefined),
      () => locks.run('foreign', { ...inTransaction, mode: 'shared' }, () => undefined),
      () => locks.run('foreign', runOwnTransaction),
      () => locks.run('outer', () => locks.run('foreign', runOwnTransaction)),
      () => locks.run('foreign', () => locks.run('foreign', { reentrant: true }, runOwnTransaction)),
      () => locks.run('foreign', () => locks.run('foreign', { ...inTransaction, reentrant: true }, () => undefined)),
    ];
    const counts: number[] = [];
    for (const call of calls) {
      await expect(call()).rejects.toMatchObject({ reason: 'fenced' });
      // An error of the application does not count.
      await expect(locks.run('other', inTransaction, () => Promise.reject(new Error('own')))).rejects.toThrow('own');
      counts.push(count('failed'));
    }
    expect(counts).toEqual([1, 2, 3, 4, 5, 6]);
    // The call also counts if its code catches the error.
    await locks.run('foreign', (lock) => runOwnTransaction(lock).catch(() => undefined));
    const acquired = await locks.acquire('foreign');
    await runOwnTransaction(acquired).catch(() => acquired.release());
    expect(count('failed')).toBe(8);

    // Only the release shows that this lock was taken away. The call counts once.
    const forgetful = new BrokenBackend();
    forgetful.claim = () => ({ ...broken.claim(), withdraw: () => false });
    const unaware = new LockManager({ backend: forgetful });
    const countUnaware = countCalls(unaware);
    await expect(unaware.run('foreign', runOwnTransaction)).rejects.toMatchObject({ reason: 'fenced' });
    expect([countUnaware('failed'), countUnaware('lost')]).toEqual([1, 0]);
    await unaware.close();
    await locks.close();
  });

  it('of a reader waits for no other reader, and none fails', async () => {
    for (const level of database.isolationLevels) {
      const run: FencedTransactionsOptions['run'] = (body) => database.transaction(level, body);
      for (let round = 0; round < 5; round += 1) {
        let reading = 0;
        let allRead: () => void;
        const all = new Promise<void>((resolve) => (allRead = resolve));
        const readers = Array.from({ length: 6 }, async () => {
          const locks = new LockManager({ backend: broken, transactions: transactions({ run }) });
          await locks.run(['many', `many ${level}`], { ...inTransaction, mode: 'shared' }, async () => {
            await database.query('SELECT 1');
            if ((reading += 1) === 6) allRead();
            await all;
          });
        });
        await Promise.all(readers);
      }
    }
  });

  it('of a reader does not deadlock with other readers of a new key', async () => {
    const table = 'slow_fences';
    await database.query(fenceTableSql(database.dialect, table));
    // The delay makes the statements of the readers overlap. Only MySQL has deadlocked in that case.
    if (database.dialect === 'mysql')
      await database.query(`CREATE TRIGGER delay BEFORE INSERT ON ${table} FOR EACH ROW SET @delay = SLEEP(0.1)`);
    const read = (): Promise<string> => {
      const locks = new LockManager({ backend: broken, transactions: transactions({ table }) });
      return locks.run('new', { ...inTransaction, mode: 'shared' }, () => 'read');
    };
    expect(await Promise.all([read(), read(), read()])).toEqual(['read', 'read', 'read']);
  });

  it('waits for no transaction of another key', async () => {
    for (const [index, level] of database.isolationLevels.entries()) {
      const run: FencedTransactionsOptions['run'] = (body) => database.transaction(level, body);
      // With so few rows, a database prefers to scan the whole table.
      const options = { run, table: `few_fences_${index}` };
      const locks = new LockManager({ backend: broken, transactions: transactions(options) });
      const runNested = ([keys, ...others]: string[][]): Promise<unknown> =>
        keys === undefined
          ? Promise.resolve('done')
          : locks.run(keys, inTransaction, () => outside(() => runNested(others)));
      // MySQL 5.7 also locks the gap before a row, so a new key may have to wait.
      await runNested([['a', 'b', 'c', 'd', 'e']]);
      expect(await runNested([['b'], ['c', 'e'], ['a'], ['d']])).toBe('done');
    }
  });

  it('shows the last write to a reader that calls fence before it begins and at its end', async () => {
    const { dialect, isolationLevels } = database;
    for (const level of isolationLevels) {
      await createAccount(database);
      const writer = new LockManager({ backend: broken, transactions: createTransactions(database, level, 'fence') });
      let written: () => void;
      const hasWritten = new Promise<void>((resolve) => (written = resolve));
      const writing = writer.run('read', { transaction: true }, async () => {
        await database.query('UPDATE account SET balance = 1');
        written();
        // The reader should begin before the commit. If it begins later, it must see the write all the same.
        await sleep(100);
      });
      await hasWritten;
      const reading = new LockManager({ backend: broken }).run('read', { mode: 'shared' }, async (lock) => {
        const raise = (): Promise<void> => fence(lock, (sql, values) => database.query(sql, values), { dialect });
        await raise();
        return database.transaction(level, async () => {
          const balance = await readBalance(database);
          await raise();
          return balance;
        });
      });
      expect({ level, balance: await reading }).toEqual({ level, balance: 1 });
      await writing;
    }
  });

  it('is joined by nested calls for its keys, without a statement', async () => {
    const locks = replica();
    for (const mode of ['exclusive', 'shared'] as const) {
      const nested: RunOptions = { ...inTransaction, mode, reentrant: true };
      await locks.run(['nested a', 'nested b'], { ...inTransaction, mode }, async () => {
        statements = [];
        const inner = locks.run('nested a', nested, () =>
          locks.run('nested b', nested, () => database.query('SELECT 1 AS one')),
        );
        expect(await inner).toEqual([{ one: 1 }]);
        expect(statements).toEqual([]);
      });
    }
  });

  it('is refused inside any other transaction, without a statement that may wait for a connection', async () => {
    const locks = new LockManager({ backend: broken, transactions: transactions({ insideTransaction: 'allow' }) });
    let reached = 0;
    let reentrant: true | 'wait' = true;
    const nested = async (mode: 'exclusive' | 'shared'): Promise<void> => {
      reached += 1;
      statements = [];
      const running = locks.run('inner', { ...inTransaction, mode, reentrant }, () => undefined);
      await expect(running).rejects.toThrow(
        /^Lock "inner" with transaction: true was requested inside an open transaction/,
      );
      expect(statements).toEqual([]);
    };
    for (const mode of ['exclusive', 'shared'] as const) {
      await locks.run('inner', { mode }, () => database.transaction('READ COMMITTED', () => nested(mode)));
      await locks.run('inner', { mode }, () => locks.run('outer', inTransaction, () => nested(mode)));
      await locks.run('outer', inTransaction, () => nested(mode));
    }
    // Shares the lock of its caller, which does not await it.
    reentrant = 'wait';
    await locks.run('inner', { ...inTransaction, mode: 'shared' }, () => nested('shared'));
    expect(reached).toBe(7);
  });

  it('may lock one key exclusively and another one shared', async () => {
    const locks = replica();
    await locks.run('b', async () => {
      await locks.run(['a', 'b'], { ...inTransaction, mode: 'shared', reentrant: true }, () => undefined);
      await locks.run('b', { ...inTransaction, reentrant: true }, () => undefined);
    });
  });

  it('is committed before a nested call that waits for its lock', async () => {
    const locks = working();
    let waiting: Promise<string> | undefined;
    await locks.run('event', inTransaction, () => {
      waiting = locks.run('event', { reentrant: 'wait' }, () => 'heard');
    });
    expect(await waiting).toBe('heard');
  });

  it('of a nested call that waits for its lock is another one', async () => {
    await database.query('CREATE TABLE IF NOT EXISTS stock (text varchar(20))');
    const locks = working();
    const insert = (text: string): Promise<unknown> => database.query(`INSERT INTO stock VALUES ('${text}')`);
    const sold = new Error('no stock');
    let waiting: Promise<unknown> | undefined;
    await locks.run('sale', inTransaction, async () => {
      await insert('paid');
      waiting = locks.run('sale', apart, async () => {
        await insert('not delivered');
        throw sold;
      });
      waiting.catch(() => undefined);
    });
    await expect(waiting).rejects.toBe(sold);
    expect(await database.query('SELECT text FROM stock')).toEqual([{ text: 'paid' }]);
  });

  /** Takes the lock of the key away from its holder, and waits until the holder knows it. */
  async function revoke(locks: LockManager, { key, signal }: Lock): Promise<void> {
    const { holders } = await locks.inspect(key);
    await Promise.all([once(signal, 'abort'), locks.forceRelease(key, holders[0]!)]);
  }

  it('is not committed if its lock is lost while the body runs', async () => {
    await database.query('CREATE TABLE IF NOT EXISTS unlocked (id int)');
    const locks = working();
    const running = locks.run('lost', inTransaction, async (lock) => {
      await database.query('INSERT INTO unlocked VALUES (1)');
      await revoke(locks, lock);
    });
    await expect(running).rejects.toBeInstanceOf(LockLostError);
    expect(await database.query('SELECT * FROM unlocked')).toEqual([]);
  });

  it('does not start its body if its lock is lost before it has passed the fence', async () => {
    let hasStarted = false;
    let ended: Promise<unknown> | undefined;
    const run: FencedTransactionsOptions['run'] = (body) =>
      (ended = revoke(locks, LockManager.current()!).then(() => database.transaction('READ COMMITTED', body))) as never;
    const locks: LockManager = new LockManager({ backend: new MemoryBackend(), transactions: transactions({ run }) });
    await working().run('table', inTransaction, () => undefined);
    await expect(locks.run('waiting', inTransaction, () => (hasStarted = true))).rejects.toBeInstanceOf(LockLostError);
    await expect(ended).rejects.toBeInstanceOf(LockLostError);
    expect(hasStarted).toBe(false);
  });

  it('passes on the error of the body untouched, and rolls back', async () => {
    await database.query('CREATE TABLE IF NOT EXISTS kept (id int)');
    const own = new Error('of the body');
    const body = async (): Promise<never> => {
      await database.query('INSERT INTO kept VALUES (1)');
      throw own;
    };
    await expect(replica().run('failing', inTransaction, body)).rejects.toBe(own);
    expect(await database.query('SELECT * FROM kept')).toEqual([]);
  });

  it.each(['first', 'second'])(
    'fails if it is the %s under a lock, and caught an error that undid it',
    async (turn) => {
      await database.query(`CREATE TABLE pair_${turn} (id int PRIMARY KEY, value int)`);
      await database.query(`INSERT INTO pair_${turn} VALUES (1, 0), (2, 0)`);
      const raise = (id: number): Promise<unknown> =>
        database.query(`UPDATE pair_${turn} SET value = value + 1 WHERE id = ${id}`);
      let writing = 0;
      let bothWrote: () => void;
      const both = new Promise<void>((resolve) => (bothWrote = resolve));
      const nested: RunOptions = { ...inTransaction, reentrant: true };
      // Each waits for the row of the other one, so the database undoes one of them.
      const calls = [1, 2].map((id) => {
        const locks = replica();
        const key = `deadlock ${id}`;
        return locks.run(key, async () => {
          if (turn === 'second') await locks.run(key, nested, () => undefined);
          await locks.run(key, nested, async () => {
            await raise(id);
            if ((writing += 1) === 2) bothWrote();
            await both;
            await raise(3 - id).catch(() => undefined);
          });
        });
      });
      const failed = (await Promise.allSettled(calls)).filter((call) => call.status === 'rejected');
      expect(failed.map(({ reason }) => reason)).toEqual([expect.any(LockConfigError)]);
      expect(failed[0]!.reason.message).toMatch(
        /^The transaction of lock "deadlock \d" .* Let the error pass, or .* inner transaction \(a savepoint\)\.$/,
      );
      expect(await database.query(`SELECT value FROM pair_${turn}`)).toEqual([{ value: 1 }, { value: 1 }]);
    },
  );

  it.each(['exclusive', 'shared'] as const)(
    'under a lock that is %s stores all or fails, if the method caught the error of a statement',
    async (mode) => {
      const table = `caught_${mode}`;
      await database.query(`CREATE TABLE ${table} (id int PRIMARY KEY)`);
      const insert = (id: number): Promise<unknown> => database.query(`INSERT INTO ${table} VALUES (${id})`);
      const run = (body: () => Promise<unknown>): Promise<unknown> =>
        replica().run(`caught ${mode}`, { ...inTransaction, mode }, body);
      const stored = async (): Promise<unknown[]> =>
        (await database.query(`SELECT id FROM ${table} ORDER BY id`)).map(({ id }) => id);

      const catching = run(async () => {
        await insert(1);
        await insert(1).catch(() => undefined);
      });
      if (database.dialect === 'postgres') {
        await expect(catching).rejects.toThrow(LockConfigError);
        await expect(catching).rejects.toMatchObject({ cause: { code: '25P02' } });
        expect(await stored()).toEqual([]);
      } else {
        await catching;
        expect(await stored()).toEqual([1]);
      }

      await run(async () => {
        await insert(2);
        await database.query('SAVEPOINT before_error');
        await insert(2).catch(() => database.query('ROLLBACK TO SAVEPOINT before_error'));
      });
      expect(await stored()).toContain(2);
    },
  );

  it('is run again after a conflict with another transaction, if retries allow it', async () => {
    await database.query('CREATE TABLE IF NOT EXISTS counter (id int PRIMARY KEY, value int)');
    await database.query('INSERT INTO counter VALUES (1, 0)');
    const options = (retries: number): Partial<FencedTransactionsOptions> => ({
      retries,
      run: (body) => database.transaction('SERIALIZABLE', body),
    });
    // Both read before one of them writes, so the database has to reject one.
    const addTogether = async (retries: number): Promise<number> => {
      let reading = 0;
      let bothRead: () => void;
      const both = new Promise<void>((resolve) => (bothRead = resolve));
      const add = async (): Promise<void> => {
        const [counter] = await database.query('SELECT value FROM counter WHERE id = 1');
        if ((reading += 1) === 2) bothRead();
        await both;
        await database.query(`UPDATE counter SET value = ${Number(counter!['value']) + 1} WHERE id = 1`);
      };
      const calls = ['one', 'other'].map((key) => {
        const locks = new LockManager({ backend: new MemoryBackend(), transactions: transactions(options(retries)) });
        return locks.run(key, inTransaction, add);
      });
      return (await Promise.allSettled(calls)).filter(({ status }) => status === 'fulfilled').length;
    };
    expect(await addTogether(0)).toBe(1);
    expect(await addTogether(3)).toBe(2);
    expect(await database.query('SELECT value FROM counter')).toEqual([{ value: 3 }]);
  });
}

/** Returns a function that tells how many calls of the lock manager have had an outcome from now on. */
function countCalls({ [INTERNALS]: internals }: LockManager): (outcome: Outcome) => number {
  const counter = new CallCounter(internals.taskRuntime.clock);
  internals.addObserver(counter);
  return (outcome) => sum(counter.toReport().operations.map(({ counts }) => sum(counts[outcome])));
}
