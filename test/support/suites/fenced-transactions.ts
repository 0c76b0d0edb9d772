import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { beforeAll, expect, it } from '@jest/globals';
import { type Lock, LockConfigError, LockLostError, LockManager } from 'nestjs-locked';
import { fence, fenceTableSql } from 'nestjs-locked/transactions';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { INTERNALS } from '../../../lib/core/api/internals.js';
import { CallCounter } from '../../../lib/features/diagnostics/reports/call-counter.js';
import { type Outcome, sum } from '../../../lib/features/diagnostics/reports/operation-report.js';
import { BrokenBackend } from '../../../demo/break-the-lock/broken.backend.js';
import { type Database } from '../../../demo/break-the-lock/database.js';
import { runFenced, toSqlTransaction } from '../applications/run-fenced.js';
import { type StartServer, useDatabase } from '../servers/use-database.js';

const outside = AsyncLocalStorage.snapshot();

/** Tests fenced transactions on the database that `start` starts. */
export function testFencedTransactions(start: StartServer): void {
  const { database: current } = useDatabase(start);
  let database: Database;
  beforeAll(async () => {
    database = current();
    await database.query(fenceTableSql(database.dialect));
  });

  const isInTransaction = (): boolean => database.isActive();
  const broken = new BrokenBackend();
  /** Returns a manager whose lock is granted to everybody, with a token above all earlier ones. */
  const replica = (): LockManager => new LockManager({ backend: broken, isInTransaction });
  /** Returns a manager whose locks work. */
  const working = (): LockManager => new LockManager({ backend: new MemoryBackend(), isInTransaction });
  const transact = (body?: () => unknown): Promise<unknown> => runFenced(database, {}, body);

  it('must be open: { dialect, query } is refused outside of a transaction, and stores nothing', async () => {
    const fencing = replica().run('autocommit', () => fence(toSqlTransaction(database)));
    await expect(fencing).rejects.toThrow(LockConfigError);
    await expect(fencing).rejects.toThrow(/needs an open transaction.*not on the pool/);
    expect(await database.query("SELECT * FROM nestjs_locked_fences WHERE lock_key = 'autocommit'")).toEqual([]);
  });

  it('is refused if a later holder came first, and is rolled back', async () => {
    await database.query('CREATE TABLE IF NOT EXISTS note (text varchar(20))');
    const writing = replica().run('order', async () => {
      await outside(() => replica().run('order', () => transact()));
      await transact(() => database.query("INSERT INTO note VALUES ('late')"));
    });
    const error = await writing.catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(LockLostError);
    expect(error).toMatchObject({ key: 'order', reason: 'fenced' });
    expect(await database.query('SELECT * FROM note')).toEqual([]);
    expect(await replica().run('order', () => transact(() => 'next'))).toBe('next');
  });

  it('counts as one failed call if it is refused although its lock is held', async () => {
    const locks = working();
    const count = countCalls(locks);
    await locks.run('foreign', () => transact());
    // The token of another namespace that uses the same table.
    await database.query("UPDATE nestjs_locked_fences SET token = 9000000000000000000 WHERE lock_key = 'foreign'");
    const runOwnTransaction = (lock: Lock): Promise<unknown> => runFenced(database, { lock });
    const calls = [
      () => locks.run('foreign', () => transact()),
      () => locks.run('foreign', runOwnTransaction),
      () => locks.run('outer', () => locks.run('foreign', runOwnTransaction)),
      () => locks.run('foreign', () => locks.run('foreign', { reentrant: true }, runOwnTransaction)),
      () => locks.run('foreign', () => locks.run('foreign', { reentrant: true }, () => transact())),
    ];
    const counts: number[] = [];
    for (const call of calls) {
      await expect(call()).rejects.toMatchObject({ reason: 'fenced' });
      // An error of the application does not count.
      await expect(locks.run('other', () => transact(() => Promise.reject(new Error('own'))))).rejects.toThrow('own');
      counts.push(count('failed'));
    }
    expect(counts).toEqual([1, 2, 3, 4, 5]);
    // The call also counts if its code catches the error.
    await locks.run('foreign', (lock) => runOwnTransaction(lock).catch(() => undefined));
    const acquired = await locks.acquire('foreign');
    await runOwnTransaction(acquired).catch(() => acquired.release());
    expect(count('failed')).toBe(7);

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

  it('waits for no transaction of another key', async () => {
    for (const [index, isolationLevel] of database.isolationLevels.entries()) {
      // With so few rows, a database prefers to scan the whole table.
      const options = { isolationLevel, table: `few_fences_${index}` };
      await database.query(fenceTableSql(database.dialect, options.table));
      const locks = replica();
      const runNested = ([keys, ...others]: string[][]): Promise<unknown> =>
        keys === undefined
          ? Promise.resolve('done')
          : locks.run(keys, () => runFenced(database, options, () => outside(() => runNested(others))));
      // MySQL 5.7 also locks the gap before a row, so a new key may have to wait.
      await runNested([['a', 'b', 'c', 'd', 'e']]);
      expect(await runNested([['b'], ['c', 'e'], ['a'], ['d']])).toBe('done');
    }
  });

  it('is committed before a nested call that waits for its lock', async () => {
    const locks = working();
    let waiting: Promise<string> | undefined;
    await locks.run('event', () =>
      transact(() => {
        waiting = locks.run('event', { reentrant: 'wait' }, () => 'heard');
      }),
    );
    expect(await waiting).toBe('heard');
  });

  it('of a nested call that waits for its lock is another one', async () => {
    await database.query('CREATE TABLE IF NOT EXISTS stock (text varchar(20))');
    const locks = working();
    const insert = (text: string): Promise<unknown> => database.query(`INSERT INTO stock VALUES ('${text}')`);
    const sold = new Error('no stock');
    let waiting: Promise<unknown> | undefined;
    await locks.run('sale', () =>
      transact(async () => {
        await insert('paid');
        waiting = locks.run('sale', { reentrant: 'wait' }, () =>
          transact(async () => {
            await insert('not delivered');
            throw sold;
          }),
        );
        waiting.catch(() => undefined);
      }),
    );
    await expect(waiting).rejects.toBe(sold);
    expect(await database.query('SELECT text FROM stock')).toEqual([{ text: 'paid' }]);
  });

  /** Takes the lock of the key away from its holder, and waits until the holder knows it. */
  async function revoke(locks: LockManager, { key, signal }: Lock): Promise<void> {
    const { holders } = await locks.inspect(key);
    await Promise.all([once(signal, 'abort'), locks.forceRelease(key, holders[0]!)]);
  }

  it("is committed if its lock is lost after the fence, and the call then fails unless onLost is 'ignore'", async () => {
    await database.query('CREATE TABLE IF NOT EXISTS unlocked (id int)');
    const locks = working();
    const insertAndLose = (lock: Lock): Promise<unknown> =>
      transact(async () => {
        await database.query('INSERT INTO unlocked VALUES (1)');
        await revoke(locks, lock);
      });
    await expect(locks.run('lost', insertAndLose)).rejects.toBeInstanceOf(LockLostError);
    await locks.run('lost', { onLost: 'ignore' }, insertAndLose);
    expect(await database.query('SELECT * FROM unlocked')).toHaveLength(2);
  });

  it('does not start its body if its lock is lost before it has passed the fence', async () => {
    let hasStarted = false;
    const locks = working();
    const running = locks.run('waiting', { onLost: 'ignore' }, async (lock) => {
      await revoke(locks, lock);
      await transact(() => (hasStarted = true));
    });
    await expect(running).rejects.toBeInstanceOf(LockLostError);
    expect(hasStarted).toBe(false);
  });

  it('passes on the error of the body untouched, and rolls back', async () => {
    await database.query('CREATE TABLE IF NOT EXISTS kept (id int)');
    const own = new Error('of the body');
    const body = async (): Promise<never> => {
      await database.query('INSERT INTO kept VALUES (1)');
      throw own;
    };
    await expect(replica().run('failing', () => transact(body))).rejects.toBe(own);
    expect(await database.query('SELECT * FROM kept')).toEqual([]);
  });
}

/** Returns a function that tells how many calls of the lock manager have had an outcome from now on. */
function countCalls({ [INTERNALS]: internals }: LockManager): (outcome: Outcome) => number {
  const counter = new CallCounter(internals.taskRuntime.clock);
  internals.addObserver(counter);
  return (outcome) => sum(counter.toReport().operations.map(({ counts }) => sum(counts[outcome])));
}
