import { describe, expect, it, jest } from '@jest/globals';
import { drizzle as drizzleOnMySql } from 'drizzle-orm/mysql2';
import { drizzle as drizzleOnPostgres } from 'drizzle-orm/node-postgres';
import { drizzle as drizzleOnSqlite } from 'drizzle-orm/sqlite-proxy';
import { Mongoose } from 'mongoose';
import { LockConfigError, LockManager, type TransactionRunner } from 'nestjs-locked';
import {
  currentTransaction,
  fromDrizzle,
  fromKnex,
  fromKysely,
  fromMikroOrm,
  fromMongoose,
  fromPrisma,
  fromTypeOrm,
} from 'nestjs-locked/transactions';
import { DataSource, type DataSourceOptions, EntityManager } from 'typeorm';
import { MemoryBackend } from '../../../../lib/backends/memory/index.js';

// These tests need no database. test/support/orms tests the hooks of all ORMs on real databases.

/** Fails with the statement as its message, so that a test sees what the fence has sent. */
const rejectWithSql = (sql: string): Promise<never> => Promise.reject(new Error(sql));

/** Returns a DataSource that has no driver, and rejects each query. */
function createTypeOrm(type: string): DataSource {
  const dataSource = new DataSource({ type, database: 'test', driver: {} } as DataSourceOptions);
  jest.spyOn(dataSource, 'query').mockImplementation(rejectWithSql);
  return dataSource;
}

/** Returns an object with these methods and properties, for an adapter that refuses it before it installs hooks. */
function createClient(methods: readonly string[], properties: object): never {
  return { ...Object.fromEntries(methods.map((name) => [name, () => undefined])), ...properties } as never;
}

const prismaOnSqlServer = createClient(
  ['$transaction', '$queryRawUnsafe', '_createPrismaPromise', '_createItxClient'],
  { _activeProvider: 'sqlserver' },
);
const kyselyOnSqlServer = createClient(['executeQuery'], {
  getExecutor: () => ({ plugins: [] }),
  withoutPlugins: (): object => kyselyOnSqlServer,
  deleteFrom: () => ({ where: () => ({ compile: () => ({ sql: 'delete from "a" where "b" = @1' }) }) }),
});
const knexOnOracle = createClient(['raw', 'transactionProvider'], { client: { dialect: 'oracle' } });
const mikroOrmOnMongoDb = createClient(['transactional', 'getTransactionContext'], {
  config: new Map(),
  getPlatform: () => ({ constructor: { name: 'MongoPlatform' } }),
});

const createLocks = (transactions: TransactionRunner): LockManager =>
  new LockManager({ backend: new MemoryBackend(), transactions });

/** Returns the dialect of the first statement that the fence sends outside a transaction. */
async function getDialect(transactions: TransactionRunner): Promise<string> {
  const sql = await createLocks(transactions)
    .run('a', { transaction: true, mode: 'shared' }, () => '')
    .catch(String);
  expect(sql).toContain('AS digits');
  if (sql.includes('AS CHAR')) return 'mysql';
  return sql.includes('$1') ? 'postgres' : 'sqlite';
}

describe('the dialect', () => {
  const client = { query: ({ text, sql }: { text?: string; sql: string }) => rejectWithSql(text ?? sql) } as never;

  it.each<[string, () => TransactionRunner, string]>([
    ['TypeORM on PostgreSQL', () => fromTypeOrm(createTypeOrm('postgres')), 'postgres'],
    ['TypeORM on MariaDB', () => fromTypeOrm(createTypeOrm('mariadb')), 'mysql'],
    ['TypeORM on SQLite', () => fromTypeOrm(createTypeOrm('better-sqlite3')), 'sqlite'],
    ['Drizzle on PostgreSQL', () => fromDrizzle(drizzleOnPostgres({ client })), 'postgres'],
    ['Drizzle on MySQL', () => fromDrizzle(drizzleOnMySql({ client })), 'mysql'],
  ])('of %s is detected', async (_name, create, expected) => {
    expect(await getDialect(create())).toBe(expected);
  });

  it.each<[string, () => unknown]>([
    ['TypeORM on SQL Server', () => fromTypeOrm(createTypeOrm('mssql'))],
    ['Prisma on SQL Server', () => fromPrisma(prismaOnSqlServer)],
    ['Kysely on SQL Server', () => fromKysely(kyselyOnSqlServer)],
    ['Knex on Oracle', () => fromKnex(knexOnOracle)],
    ['MikroORM on MongoDB', () => fromMikroOrm(mikroOrmOnMongoDb)],
  ])('of %s is not guessed', (_name, create) => {
    expect(create).toThrow(LockConfigError);
    expect(create).toThrow(/does not know this kind of database.* set the option dialect/);
  });

  it('can be set', async () => {
    expect(await getDialect(fromTypeOrm(createTypeOrm('cockroachdb'), { dialect: 'postgres' }))).toBe('postgres');
  });
});

describe('an adapter', () => {
  const dataSource = new DataSource({ type: 'postgres' });
  const runBody = (body: () => Promise<unknown>): Promise<unknown> => body();
  const host = { withTransaction: runBody, withoutTransaction: runBody, isTransactionActive: () => false } as never;

  it.each<[string, () => unknown]>([
    ['fromTypeOrm() needs a DataSource', () => fromTypeOrm(dataSource.manager as never)],
    ['fromPrisma() needs a PrismaClient', () => fromPrisma(undefined as never)],
    ['for PostgreSQL or MySQL', () => fromDrizzle(drizzleOnSqlite(async () => ({ rows: [] })) as never)],
    ['fromKysely() needs an instance of Kysely', () => fromKysely(knexOnOracle)],
    ['fromKnex() needs the result of knex()', () => fromKnex(dataSource as never)],
    ['fromMikroOrm() needs an EntityManager', () => fromMikroOrm({ em: mikroOrmOnMongoDb } as never)],
    ['unknown option "run"', () => fromTypeOrm(dataSource, { run: () => 0 } as never)],
    ['retries must be a whole number', () => fromTypeOrm(dataSource, { retries: -1 })],
    ['table must be the name of a table', () => fromTypeOrm(dataSource, { table: '' })],
    ['host must be the TransactionHost', () => fromTypeOrm(dataSource, { host: {} as never })],
    ['host must be left out', () => fromMikroOrm(mikroOrmOnMongoDb, { host } as never)],
    ['runInTransaction must be left out', () => fromTypeOrm(dataSource, { host, runInTransaction: (body) => body() })],
  ])('refuses a wrong argument: %s', (message, create) => {
    expect(create).toThrow(LockConfigError);
    expect(create).toThrow(message);
  });

  it('runs no method if the host does not open a transaction', async () => {
    const locks = createLocks(fromTypeOrm(dataSource, { host }));
    await expect(locks.run('a', { transaction: true }, () => 0)).rejects.toThrow('its client is not in one');
  });

  it('refuses an option of the transaction that its ORM does not have', async () => {
    const running = createLocks(fromTypeOrm(dataSource)).run('a', { transaction: { timeoutMs: 1_000 } }, () => 0);
    await expect(running).rejects.toThrow('fromTypeOrm() has no transaction option timeoutMs');
  });
});

describe('the version of Mongoose', () => {
  const adapt = (version: string): unknown =>
    fromMongoose(Object.defineProperty(new Mongoose(), 'version', { value: version }).createConnection());

  it.each(['7.8.7', '8.4.5'])('is refused if it is %s', (version) => {
    expect(() => adapt(version)).toThrow(LockConfigError);
    expect(() => adapt(version)).toThrow(`needs Mongoose 8.5 or newer, and this is ${version}`);
  });

  it.each(['8.5.0', '8.10.1', '9.0.0', '10.0.0-rc0'])('is accepted if it is %s', (version) => {
    expect(() => adapt(version)).not.toThrow();
  });
});

describe('the wrapped method of a class', () => {
  it('is wrapped once', () => {
    fromTypeOrm(createTypeOrm('postgres'));
    const wrapped = EntityManager.prototype.save;
    fromTypeOrm(createTypeOrm('postgres'));
    expect(EntityManager.prototype.save).toBe(wrapped);
  });
});

describe('currentTransaction', () => {
  it('fails for a client without an adapter, and outside a transaction of that client', () => {
    const dataSource = createTypeOrm('postgres');
    expect(() => currentTransaction(dataSource)).toThrow('a client that has no adapter');
    fromTypeOrm(dataSource);
    expect(() => currentTransaction(dataSource)).toThrow(LockConfigError);
    expect(() => currentTransaction(dataSource)).toThrow('outside a transaction');
  });
});
