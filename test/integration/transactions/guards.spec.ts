// Tests how long a fence waits, and for whom. test/support/orms runs a nested fence with each ORM.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { type Lock, LockManager } from 'nestjs-locked';
import { NoopLockService, TestingBackend } from 'nestjs-locked/testing';
import { fence, fenceTableSql } from 'nestjs-locked/transactions';
import { DataSource, type EntityManager } from 'typeorm';
import { startMariaDb } from '../../support/servers/mariadb-server.js';
import { type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { startMySql } from '../../support/servers/mysql-server.js';
import { startPostgres } from '../../support/servers/postgres-server.js';
import type { StartServer } from '../../support/servers/use-database.js';
import { Deferred } from '../../support/time/deferred.js';
import { until } from '../../support/time/until.js';

const BLOCKED = { name: 'LockConfigError', message: expect.stringMatching(/Pass that transaction on.* in turn/) };
const LOST = { name: 'LockLostError' };
const REENTRANT = { reentrant: true } as const;
/** More than a fence waits for a transaction of its own lock. MySQL checks its timeouts only once a second. */
const BEYOND_LIMIT_MS = 3_500;

interface Transaction {
  fence(lock?: Lock): Promise<void>;
  insert(note: string): Promise<unknown>;
}

interface Database {
  transaction(body: (transaction: Transaction) => Promise<unknown>): Promise<unknown>;
  count(note: string): Promise<number>;
}

const backend = new TestingBackend();
// With the long lease, a holder does not notice `backend.expire`, like a process that is paused.
const createReplica = (): LockManager => new LockManager({ backend, leaseMs: 600_000, drainMs: 0 });
const [locks, otherReplica] = [createReplica(), createReplica()];
afterAll(() => Promise.all([locks.close(), otherReplica.close()]));

const inParallel = <T>(length: number, call: (index: number) => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length }, (_, index) => call(index)));

/** Inserts a note in a fenced transaction, which then stays open for `next`. */
function write(database: Database, note: string, next?: (transaction: Transaction) => Promise<unknown>) {
  return database.transaction(async (transaction) => {
    await transaction.fence();
    await transaction.insert(note);
    await next?.(transaction);
  });
}

/** Lets another replica pass the fence and lose its lock. Returns a function that commits its transaction. */
async function hangInOtherReplica(database: Database, key: string): Promise<() => Promise<unknown>> {
  const [passed, resumed] = [new Deferred(), new Deferred()];
  const hang = (): Promise<void> => (passed.resolve(), resumed.promise);
  const call = otherReplica.run(key, { onLost: 'ignore' }, () => write(database, key, hang));
  await Promise.race([passed.promise, call]);
  await backend.expire(key);
  return () => (resumed.resolve(), call);
}

function testWaiting(database: Database): void {
  it.concurrent.each<[string, (key: string) => Promise<unknown>]>([
    ['without a lock of its own', (key) => write(database, key)],
    ['under a reentrant lock', (key) => locks.run(key, REENTRANT, () => write(database, key))],
    ['under a lock with a further key', (key) => locks.run([`${key}:new`, key], REENTRANT, () => write(database, key))],
  ])('fails in a second transaction %s, stores neither write, and leaves the key usable', async (_, inner) => {
    const key = randomUUID();
    const call = locks.run([key, `${key}:order`], () => write(database, key, () => inner(key)));
    await expect(call).rejects.toMatchObject(BLOCKED);
    expect(await database.count(key)).toBe(0);
    await locks.run(key, () => write(database, key));
  });

  it.concurrent('also fails if a nested call that has ended has fenced the first transaction', async () => {
    const key = randomUUID();
    const call = locks.run(key, () =>
      database.transaction(async (outer) => {
        await locks.run(key, REENTRANT, () => outer.fence());
        await write(database, key);
      }),
    );
    await expect(call).rejects.toMatchObject(BLOCKED);
  });

  it.concurrent('also fails if the first transaction has a further key, from an earlier nested call', async () => {
    const key = randomUUID();
    // The further key sorts first, and each nested call acquires it again.
    const nest = (body: () => Promise<unknown>) => locks.run([`!${key}`, key], REENTRANT, body);
    const inner = (outer: Transaction) => nest(() => outer.fence()).then(() => nest(() => write(database, key)));
    await expect(locks.run(key, () => write(database, key, inner))).rejects.toMatchObject(BLOCKED);
  });

  it.concurrent('treats a reentrant call of NoopLockService as one of the real service', async () => {
    const [key, noop] = [randomUUID(), new NoopLockService()];
    const inner = async (outer: Transaction): Promise<void> => {
      await noop.run(key, REENTRANT, () => outer.fence());
      await outer.fence();
      await noop.run(key, REENTRANT, () => write(database, key));
    };
    await expect(noop.run(key, () => write(database, key, inner))).rejects.toMatchObject(BLOCKED);
  });

  it.concurrent('passes in consecutive transactions, and again in a transaction that others wait for', async () => {
    const key = randomUUID();
    await locks.run(key, async () => {
      await expect(write(database, key, () => Promise.reject(new Error('declined')))).rejects.toThrow('declined');
      await write(database, key);
      await inParallel(3, () => write(database, key, (transaction) => sleep(50).then(() => transaction.fence())));
    });
    expect(await database.count(key)).toBe(4);
  });

  it.concurrent('passes in 30 parallel transactions that together take longer than its limit', async () => {
    const key = randomUUID();
    await locks.run(key, () => inParallel(30, () => write(database, key, () => sleep(BEYOND_LIMIT_MS / 30))));
    expect(await database.count(key)).toBe(30);
  });

  it.concurrent.each<[string, number, (key: string) => Promise<unknown>]>([
    ['in parallel transactions', 3, (key) => locks.run(key, () => inParallel(3, () => write(database, key)))],
    [
      'after a fence for another of its keys',
      1,
      (key) =>
        locks.run(`${key}:outer`, async () => {
          await write(database, 'outer');
          await locks.run([key, `${key}:outer`], REENTRANT, () => write(database, key));
        }),
    ],
  ])('waits for an earlier holder %s', async (_, writes, run) => {
    const key = randomUUID();
    const commit = await hangInOtherReplica(database, key);
    const call = run(key);
    expect(await Promise.race([call, sleep(BEYOND_LIMIT_MS, 'waits')]).finally(commit)).toBe('waits');
    await call;
    expect(await database.count(key)).toBe(1 + writes);
  });
}

/** Runs `body` in one term of a leader on a new replica, and returns its result. `stop` tells the leader to stop. */
async function lead<T>(
  body: (lock: Lock, stop: () => void, replica: LockManager) => Promise<T>,
): Promise<T | undefined> {
  const [replica, controller] = [createReplica(), new AbortController()];
  const stop = (): void => controller.abort();
  let term: Promise<T> | undefined;
  await replica.runAsLeader(randomUUID(), { signal: controller.signal }, (lock) =>
    Promise.allSettled([(term = body(lock, stop, replica))]).finally(stop),
  );
  await replica.close();
  return term;
}

function testStoppingLeader(database: Database): void {
  const pass = (lock: Lock): Promise<unknown> => database.transaction((transaction) => transaction.fence(lock));

  it.concurrent('passes for a leader that is told to stop, also in flight, while its other checks fail', () =>
    lead(async (lock, stop, replica) => {
      await database.transaction((transaction) => Promise.all([transaction.fence(), Promise.resolve().then(stop)]));
      await inParallel(2, () => write(database, lock.key));
      expect([lock.held, lock.signal.aborted, await database.count(lock.key)]).toEqual([false, true, 2]);
      expect(() => lock.assertHeld()).toThrow('was lost');
      await expect(replica.run(lock.key, REENTRANT, () => undefined)).rejects.toMatchObject(LOST);
    }),
  );

  it.concurrent('passes in a reentrant call that a leader has begun before it was told to stop', () =>
    lead(({ key }, stop, replica) =>
      replica.run([key, `${key}:other`], { ...REENTRANT, onLost: 'ignore' }, async (nested) => {
        stop();
        await inParallel(3, () => pass(nested));
        await backend.revoke(key);
        await expect(pass(nested)).rejects.toMatchObject(LOST);
      }),
    ),
  );

  it.concurrent.each<[string, (lock: Lock, replica: LockManager) => Promise<unknown>]>([
    ['a forced release', ({ key }) => backend.revoke(key)],
    ['stepping down', (lock) => lock.release()],
    ['the close', (_lock, replica) => replica.close()],
    ['a pause', ({ key }) => backend.expire(key).then(() => otherReplica.run(key, { reentrant: 'wait' }, pass))],
  ])('refuses a leader that is told to stop after %s', (_, end) =>
    lead(async (lock, stop, replica) => {
      stop();
      await end(lock, replica);
      await expect(pass(lock)).rejects.toMatchObject(LOST);
    }),
  );
}

function useSqlDatabase(type: 'postgres' | 'mysql', start: StartServer) {
  let server: Awaited<ReturnType<StartServer>>;
  let shared: DataSource;
  const opened: DataSource[] = [];
  const open = async (poolSize: number): Promise<DataSource> => {
    const dataSource = new DataSource({ type, url: server.url, poolSize });
    opened.push(dataSource);
    return dataSource.initialize();
  };
  beforeAll(async () => {
    server = await start();
    shared = await open(80);
    for (const sql of [fenceTableSql(type), 'CREATE TABLE notes (note text)']) await shared.query(sql);
  });
  afterAll(async () => {
    await Promise.all(opened.map((dataSource) => dataSource.destroy()));
    await server?.stop();
  });
  const database: Database = {
    transaction: (body) =>
      shared.transaction((manager) =>
        body({
          fence: (lock) => fence(manager, { lock }),
          insert: (note) => manager.query(`INSERT INTO notes VALUES ('${note}')`),
        }),
      ),
    count: async (note) => (await shared.query(`SELECT * FROM notes WHERE note = '${note}'`)).length,
  };
  return { database, open };
}

describe.each([
  { name: 'PostgreSQL', type: 'postgres', start: startPostgres },
  { name: 'MariaDB', type: 'mysql', start: startMariaDb },
  { name: 'MySQL', type: 'mysql', start: startMySql },
] as const)('a fence on $name', ({ type, start }) => {
  const { database, open } = useSqlDatabase(type, start);
  testWaiting(database);
  testStoppingLeader(database);

  /** Starts a fence whose statement gets no response, as on a connection that has gone silent. */
  async function fenceSilently(lock: Lock): Promise<void> {
    const sent = new Deferred();
    const query = async (sql: string) => (sql.includes('INSERT') ? new Promise(() => sent.resolve()) : []);
    await Promise.race([sent.promise, fence({ dialect: type, query }, { lock })]);
  }

  it.concurrent('passes behind a silent statement whose lock has ended, and fails in time behind two', async () => {
    const key = randomUUID();
    await locks.run([key, `${key}:other`], fenceSilently);
    for (const each of [key, key, `${key}:other`])
      await locks.run(each, () => inParallel(2, () => write(database, key)));
    expect(await database.count(key)).toBe(6);
    await locks.run(key, fenceSilently);
    await expect(locks.run(key, () => write(database, key))).rejects.toMatchObject(BLOCKED);
    await otherReplica.run(key, () => write(database, key));
  });

  it.concurrent('waits behind the silent statement of a nested call only until that call has ended', async () => {
    const key = randomUUID();
    await locks.run(key, (lock) =>
      locks.run(key, REENTRANT, async (nested) => {
        await fenceSilently(nested);
        await database.transaction((transaction) =>
          Promise.all([transaction.fence(lock), sleep(50).then(() => nested.release())]),
        );
      }),
    );
  });

  it.concurrent('passes if a leader is told to stop during its statement', async () => {
    const dataSource = await open(1);
    await lead((lock, stop) =>
      dataSource.transaction(async (manager) => {
        const query = (sql: string, values: unknown[]) =>
          manager.query(sql, values).finally(() => sql.includes('INSERT') && stop());
        await fence({ dialect: type, query });
        expect(lock.held).toBe(false);
      }),
    );
  });

  it.concurrent('stops waiting for its turn when a leader that is told to stop loses its key', () =>
    lead(async (lock, stop) => {
      await fenceSilently(lock);
      stop();
      const revoked = sleep(50).then(() => backend.revoke(lock.key));
      await expect(Promise.all([write(database, lock.key), revoked])).rejects.toMatchObject(LOST);
    }),
  );

  it.concurrent(
    'names both causes if it fails behind a slow transaction and the statement of an ended lock',
    async () => {
      const key = randomUUID();
      await locks.run(key, fenceSilently);
      const commit = await hangInOtherReplica(database, key);
      await expect(locks.run(key, () => write(database, key)).finally(commit)).rejects.toThrow(
        /another transaction.*earlier holder/,
      );
    },
  );

  it.concurrent('lets the batches of a leader stay open together if each has its own key', () =>
    lead(async ({ key }, _stop, replica) => {
      let openCount = 0;
      const waitForAll = () => ((openCount += 1), until('all batches are open', () => openCount === 4));
      await inParallel(4, (index) => replica.run(`${key}:${index}`, () => write(database, key, waitForAll)));
      expect(await database.count(key)).toBe(4);
    }),
  );

  it('sends at most two waiting statements for the holders that maxHoldMs ends', async () => {
    const [key, dataSource] = [randomUUID(), await open(10)];
    const commit = await hangInOtherReplica(database, key);
    const statements = { waiting: 0, most: 0 };
    const run = (manager: EntityManager): Promise<void> => {
      const query = (sql: string, values: unknown[]): Promise<unknown> => {
        if (!sql.includes('INSERT')) return manager.query(sql, values);
        statements.most = Math.max(statements.most, (statements.waiting += 1));
        return manager.query(sql, values).finally(() => (statements.waiting -= 1));
      };
      return locks.run(key, { maxHoldMs: 100, waitMs: Infinity }, () => fence({ dialect: type, query }));
    };
    let endedCount = 0;
    const calls = inParallel(30, () => dataSource.transaction(run).catch(() => (endedCount += 1)));
    await until('only the first holder still waits', () => endedCount >= 29).finally(commit);
    await calls;
    expect([1, 2]).toContain(statements.most);
  });

  it.concurrent('reports a lost lock if the transaction in its way is that of a later holder', async () => {
    const key = randomUUID();
    await using lock = await locks.acquire(key);
    const pass = (): Promise<unknown> => database.transaction((transaction) => transaction.fence(lock));
    await pass();
    await backend.expire(key);
    const commit = await hangInOtherReplica(database, key);
    await expect(pass().finally(commit)).rejects.toMatchObject({ name: 'LockLostError' });
  });

  it.concurrent('leaves the lock timeout as it was, after overlapping fences and after a failed one', async () => {
    const single = await open(1);
    const [set, show] =
      type === 'postgres'
        ? ["SET lock_timeout = '77s'", 'SHOW lock_timeout']
        : ['SET innodb_lock_wait_timeout = 77', 'SELECT @@innodb_lock_wait_timeout'];
    await single.query(set);
    const before: unknown = await single.query(show);
    await locks.run(randomUUID(), async () => {
      await single.transaction(async (manager) => {
        await inParallel(3, () => fence(manager));
        expect(await manager.query(show)).toEqual(before);
      });
      const nested = write(database, 'outer', () => single.transaction((manager) => fence(manager)));
      await expect(nested).rejects.toMatchObject(BLOCKED);
    });
    expect(await single.query(show)).toEqual(before);
  });

  it('keeps the connections of only two lost holders behind a transaction that hangs', async () => {
    const [key, small] = [randomUUID(), await open(3)];
    const commit = await hangInOtherReplica(database, key);
    const calls: Promise<string>[] = [];
    try {
      for (let count = 0; count < 6; count += 1) {
        const lock = await locks.acquire(key);
        const begun = new Deferred();
        const call = small.transaction((manager) => (setImmediate(begun.resolve), fence(manager, { lock })));
        calls.push(call.then(String, (error: Error) => error.name));
        await begun.promise;
        // A holder also ends by a release, if it has given up on its transaction.
        if (count % 2 === 0) await backend.revoke(key);
        await lock.release();
      }
      await locks.run(randomUUID(), () => small.transaction((manager) => fence(manager)));
    } finally {
      await commit();
    }
    expect(await Promise.all(calls)).toEqual(Array(6).fill('LockLostError'));
    await locks.run(key, () => write(database, key));
  });

  it('costs one statement on PostgreSQL, and on MySQL three, or five after the first of its lock', async () => {
    const dataSource = await open(1);
    const countStatements = async (manager: EntityManager): Promise<number> => {
      const query = jest.spyOn(manager, 'query');
      await fence(manager);
      return query.mock.calls.length;
    };
    const counts = await locks.run(['a', 'b'], () => inParallel(2, () => dataSource.transaction(countStatements)));
    expect(counts).toEqual(type === 'postgres' ? [1, 1] : [3, 5]);
  });

  it('lets no calls for different keys fail each other at SERIALIZABLE', async () => {
    const dataSource = await open(8);
    // A database prefers to scan a table that it knows to be small.
    await dataSource.query(`ANALYZE ${type === 'mysql' ? 'TABLE' : ''} nestjs_locked_fences`);
    const insert = (): Promise<unknown> =>
      dataSource.transaction('SERIALIZABLE', async (manager) => {
        await fence(manager);
        await manager.query("INSERT INTO notes VALUES ('serializable')");
      });
    await inParallel(80, (index) => locks.run(`tenant:${index % 8}`, () => insert().then(insert)));
    expect(await database.count('serializable')).toBe(160);
  });
});

describe('with innodb_rollback_on_timeout, a fence', () => {
  const { database } = useSqlDatabase('mysql', () => startMariaDb(['--innodb-rollback-on-timeout']));

  it('is not repeated after its transaction has been undone', async () => {
    const key = randomUUID();
    const call = locks.run(key, () =>
      write(database, key, async (outer) => {
        const inner = { hasEnded: false };
        const waiting = write(database, key).finally(() => (inner.hasEnded = true));
        const passAgain = async (): Promise<void> => {
          while (!inner.hasEnded) await sleep(100).then(() => outer.fence());
        };
        await Promise.allSettled([waiting, passAgain()]);
        await waiting;
      }),
    );
    await expect(call).rejects.toMatchObject(BLOCKED);
    expect(await database.count(key)).toBe(0);
  });
});

describe('a fence on MongoDB', () => {
  let server: MongoDbServer;
  beforeAll(async () => {
    server = await startMongoDb();
    for (const name of ['notes', 'nestjs_locked_fences']) await server.client.db().createCollection(name);
  });
  afterAll(() => server?.stop());

  const database: Database = {
    transaction: (body) =>
      server.client.withSession((session) =>
        session.withTransaction(() =>
          body({
            fence: (lock) => fence(session, { database: server.client.db(), lock }),
            insert: (note) => server.client.db().collection('notes').insertOne({ note }, { session }),
          }),
        ),
      ),
    count: (note) => server.client.db().collection('notes').countDocuments({ note }),
  };
  testWaiting(database);
  testStoppingLeader(database);
});
