import { AsyncLocalStorage } from 'node:async_hooks';
import { describe, expect, it } from '@jest/globals';
import { drizzle as drizzleOnMySql } from 'drizzle-orm/mysql2';
import { drizzle as drizzleOnPostgres } from 'drizzle-orm/node-postgres';
import { drizzle as drizzleOnSqlite } from 'drizzle-orm/sqlite-proxy';
import { LockConfigError, LockManager } from 'nestjs-locked';
import {
  currentTransaction,
  type FencedTransactions,
  fromDrizzle,
  fromKnex,
  fromKysely,
  fromMikroOrm,
  fromPrisma,
  fromTypeOrm,
} from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';

// The ORMs that are no development dependencies have stand-ins here. test/compat/packages/orms has the real ones.

type Callback = (transaction: object) => unknown;

/** Fails with the statement as its message, so that a test sees what the fence has sent. */
const rejectWithSql = (sql: string): Promise<never> => Promise.reject(new Error(sql));

class Prisma {
  constructor(readonly _activeProvider = 'postgresql') {}

  $transaction(work: Callback | unknown[], options?: object): unknown {
    return typeof work === 'function' ? work(new Prisma()) : { receiver: this, work, options };
  }

  $queryRawUnsafe(sql: string): Promise<unknown> {
    return rejectWithSql(sql);
  }
}

function createKysely(compiled: string) {
  const createBuilder = () => ({
    setIsolationLevel: () => createBuilder(),
    setAccessMode: () => createBuilder(),
    execute: async (callback: Callback) => callback(db),
  });
  const db = {
    transaction: createBuilder,
    withoutPlugins: (): object => db,
    executeQuery: ({ sql }: { sql: string }) => rejectWithSql(sql),
    deleteFrom: () => ({ where: () => ({ compile: () => ({ sql: compiled }) }) }),
  };
  return db;
}

function createKnex(dialect: string) {
  const context = { transaction: (callback: Callback) => callback({ raw: rejectWithSql }) };
  return { client: { dialect }, context, raw: rejectWithSql, transactionProvider: () => undefined };
}

function createMikroOrm(platform: string) {
  const transactions = new AsyncLocalStorage<{ isCommitted: boolean }>();
  const em = {
    transactional<T>(body: () => Promise<T>): Promise<T> {
      const transaction = { isCommitted: false };
      return transactions.run(transaction, body).finally(() => (transaction.isCommitted = true));
    },
    getTransactionContext: () => transactions.getStore(),
    getContext: (): object => em,
    getPlatform: () => ({ constructor: { name: platform } }),
    getConnection: () => ({ execute: rejectWithSql }),
  };
  return em;
}

function createTypeOrm(type: string) {
  const manager = { transaction: (callback: Callback) => callback({ query: rejectWithSql }) };
  return { options: { type }, manager, query: rejectWithSql, createQueryRunner: () => 0, initialize: () => 0 };
}

const createLocks = (transactions: FencedTransactions): LockManager =>
  new LockManager({ backend: new MemoryBackend(), transactions });

/** Returns the dialect of the first statement that the fence sends outside a transaction. */
async function getDialect(transactions: FencedTransactions): Promise<string> {
  const sql = await createLocks(transactions)
    .run('a', { transaction: true, mode: 'shared' }, () => '')
    .catch(String);
  expect(sql).toContain('AS digits');
  if (sql.includes('AS CHAR')) return 'mysql';
  return sql.includes('$1') ? 'postgres' : 'question marks';
}

describe('the dialect', () => {
  const client = { query: ({ text, sql }: { text?: string; sql: string }) => rejectWithSql(text ?? sql) } as never;

  it.each<[string, () => FencedTransactions, string]>([
    ['TypeORM on PostgreSQL', () => fromTypeOrm(createTypeOrm('postgres')), 'postgres'],
    ['TypeORM on MariaDB', () => fromTypeOrm(createTypeOrm('mariadb')), 'mysql'],
    ['TypeORM on SQLite', () => fromTypeOrm(createTypeOrm('better-sqlite3')), 'question marks'],
    ['Prisma on PostgreSQL', () => fromPrisma(new Prisma('postgresql')), 'postgres'],
    ['Prisma on MySQL', () => fromPrisma(new Prisma('mysql')), 'mysql'],
    ['Drizzle on PostgreSQL', () => fromDrizzle(drizzleOnPostgres({ client })), 'postgres'],
    ['Drizzle on MySQL', () => fromDrizzle(drizzleOnMySql({ client })), 'mysql'],
    ['Kysely on PostgreSQL', () => fromKysely(createKysely('delete from "a" where "b" = $1')), 'postgres'],
    ['Kysely on MySQL', () => fromKysely(createKysely('delete from `a` where `b` = ?')), 'mysql'],
    ['Kysely on SQLite', () => fromKysely(createKysely('delete from "a" where "b" = ?')), 'question marks'],
    ['Knex on PostgreSQL', () => fromKnex(createKnex('postgresql')), 'question marks'],
    ['Knex on MySQL', () => fromKnex(createKnex('mysql')), 'mysql'],
    ['MikroORM on PostgreSQL', () => fromMikroOrm(createMikroOrm('PostgreSqlPlatform')), 'question marks'],
    ['MikroORM on MariaDB', () => fromMikroOrm(createMikroOrm('MariaDbPlatform')), 'mysql'],
  ])('of %s is detected', async (_name, create, expected) => {
    expect(await getDialect(create())).toBe(expected);
  });

  it.each<[string, () => unknown]>([
    ['TypeORM on SQL Server', () => fromTypeOrm(createTypeOrm('mssql'))],
    ['Prisma on SQL Server', () => fromPrisma(new Prisma('sqlserver'))],
    ['Kysely on SQL Server', () => fromKysely(createKysely('delete from "a" where "b" = @1'))],
    ['Knex on Oracle', () => fromKnex(createKnex('oracle'))],
    ['MikroORM on MongoDB', () => fromMikroOrm(createMikroOrm('MongoPlatform'))],
  ])('of %s is not guessed', (_name, create) => {
    expect(create).toThrow(LockConfigError);
    expect(create).toThrow(/does not know this kind of database.* set the option dialect/);
  });

  it('can be set', async () => {
    expect(await getDialect(fromTypeOrm(createTypeOrm('aurora-mysql'), { dialect: 'mysql' }))).toBe('mysql');
  });
});

describe('an adapter', () => {
  const dataSource = new DataSource({ type: 'postgres' });
  const host = { tx: {}, withTransaction: () => Promise.reject(), isTransactionActive: () => false };

  it.each<[string, () => unknown]>([
    ['fromTypeOrm() needs a DataSource', () => fromTypeOrm(dataSource.manager as never)],
    ['fromPrisma() needs a PrismaClient', () => fromPrisma(undefined as never)],
    ['for PostgreSQL or MySQL', () => fromDrizzle(drizzleOnSqlite(async () => ({ rows: [] })) as never)],
    ['fromKysely() needs an instance of Kysely', () => fromKysely(createKnex('mysql') as never)],
    ['fromKnex() needs the result of knex()', () => fromKnex(dataSource as never)],
    ['fromMikroOrm() needs an EntityManager', () => fromMikroOrm({ em: createMikroOrm('MySqlPlatform') } as never)],
    ['unknown option "run"', () => fromPrisma(new Prisma(), { run: () => 0 } as never)],
    ['retries must be a whole number', () => fromPrisma(new Prisma(), { retries: -1 })],
    ['host must be the TransactionHost', () => fromPrisma(new Prisma(), { host: {} as never })],
    ['host must be left out', () => fromMikroOrm(createMikroOrm('MySqlPlatform'), { host } as never)],
    ['runInTransaction must be left out', () => fromTypeOrm(dataSource, { host, runInTransaction: (body) => body() })],
  ])('refuses a wrong argument: %s', (message, create) => {
    expect(create).toThrow(LockConfigError);
    expect(create).toThrow(message);
  });

  it('runs no method if the host does not open a transaction', async () => {
    const withTransaction = (body: () => Promise<never>): Promise<never> => body();
    const locks = createLocks(fromPrisma(new Prisma(), { host: { ...host, withTransaction } as never }));
    await expect(locks.run('a', { transaction: true }, () => 0)).rejects.toThrow('its client is not in one');
  });

  it('leaves the client alone if it has a host, whose transaction is the current one', () => {
    const prisma = new Prisma();
    fromPrisma(prisma, { host: { ...host, isTransactionActive: () => true } });
    expect(Object.hasOwn(prisma, '$transaction')).toBe(false);
    expect(currentTransaction(prisma)).toBe(host.tx);
  });
});

describe('the wrapped method of a client', () => {
  it('is wrapped once, on the instance only', () => {
    const prisma = new Prisma();
    fromPrisma(prisma);
    const wrapped = prisma.$transaction;
    fromPrisma(prisma);
    expect(prisma.$transaction).toBe(wrapped);
    expect(new Prisma().$transaction).not.toBe(wrapped);
    expect(Object.keys(prisma)).toEqual(Object.keys(new Prisma()));
  });

  it('passes on this, the other arguments and the result', async () => {
    const prisma = new Prisma();
    fromPrisma(prisma);
    const extended: Prisma = Object.create(prisma);
    const call = extended.$transaction(['query'], { timeout: 1 });
    expect(call).toMatchObject({ work: ['query'], options: { timeout: 1 } });
    expect(Reflect.get(Object(call), 'receiver')).toBe(extended);
    expect(await prisma.$transaction(async () => 'result')).toBe('result');
  });

  it('returns no promise for a callback that returns none, because Knex would commit then', () => {
    const knex = createKnex('mysql');
    fromKnex(knex);
    expect(knex.context.transaction(() => undefined)).toBeUndefined();
  });

  it('runs a lazy query that the callback returns once, inside the transaction', async () => {
    const prisma = new Prisma();
    fromPrisma(prisma);
    const seen: unknown[] = [];
    // oxlint-disable-next-line unicorn/no-thenable
    const query = { then: (resolve: (value: number) => void) => resolve(seen.push(currentTransaction(prisma))) };
    await prisma.$transaction(() => query);
    expect(seen).toEqual([expect.any(Prisma)]);
  });
});

describe('a lock inside a transaction that the application has opened', () => {
  type Begin = (body: () => Promise<unknown>) => unknown;
  const prisma = new Prisma();
  const kysely = createKysely('delete from "a" where "b" = $1');
  const em = createMikroOrm('MySqlPlatform');

  describe.each<[string, FencedTransactions, Begin]>([
    ['Prisma', fromPrisma(prisma), (body) => prisma.$transaction(body)],
    ['Kysely', fromKysely(kysely), (body) => kysely.transaction().setAccessMode().setIsolationLevel().execute(body)],
    ['MikroORM', fromMikroOrm(em), (body) => em.transactional(body)],
  ])('with %s', (_name, transactions, begin) => {
    const lock = (): Promise<string> => createLocks(transactions).run('a', () => 'granted');

    it('is refused, but not in concurrent code', async () => {
      const outside = AsyncLocalStorage.snapshot();
      await begin(async () => {
        await expect(lock()).rejects.toThrow('inside an open transaction');
        expect(await outside(lock)).toBe('granted');
      });
    });

    it.each(['returned', 'failed'])('is granted to a listener after the callback has %s', async (outcome) => {
      let inListener = AsyncLocalStorage.snapshot();
      const running = begin(async () => {
        inListener = AsyncLocalStorage.snapshot();
        if (outcome === 'failed') throw new Error(outcome);
      });
      await Promise.allSettled([running]);
      expect(await inListener(lock)).toBe('granted');
    });
  });
});

describe('currentTransaction', () => {
  it('fails for a client without an adapter, and outside a transaction of that client', async () => {
    const [prisma, other] = [new Prisma(), new Prisma()];
    expect(() => currentTransaction(prisma)).toThrow('a client that has no adapter');
    fromPrisma(prisma);
    fromPrisma(other);
    await other.$transaction(async () => {
      expect(() => currentTransaction(prisma)).toThrow(LockConfigError);
      expect(() => currentTransaction(prisma)).toThrow('outside a transaction');
    });
  });

  it('returns the innermost transaction that is still open', async () => {
    const prisma = new Prisma();
    fromPrisma(prisma);
    await prisma.$transaction(async (outer) => {
      let inListener = AsyncLocalStorage.snapshot();
      await prisma.$transaction(async (inner) => {
        inListener = AsyncLocalStorage.snapshot();
        expect(currentTransaction(prisma)).toBe(inner);
      });
      expect(inListener(() => currentTransaction(prisma))).toBe(outer);
    });
  });
});
