import { createPool } from 'mysql2/promise';
import { fenceTableSql, type SqlDialect } from 'nestjs-locked/transactions';
import { startMariaDb } from '../../../support/servers/mariadb-server.js';
import { startMongoDb } from '../../../support/servers/mongodb-server.js';
import { startPostgres } from '../../../support/servers/postgres-server.js';

export type DatabaseKind = 'postgres' | 'mariadb' | 'mongodb';

export interface Account {
  readonly id: number;
  readonly balance: number;
}

export interface LedgerEntry {
  readonly transfer: number;
  readonly account: number;
  readonly amount: number;
}

interface Tables {
  readonly accounts: Account;
  readonly ledger: LedgerEntry;
}

/** A database server, which the test reaches with the plain driver. */
export interface BankDatabase {
  readonly url: string;
  /** Creates the tables, and inserts the accounts. */
  create(accounts: readonly Account[]): Promise<void>;
  read<Name extends keyof Tables>(table: Name): Promise<Tables[Name][]>;
  stop(): Promise<void>;
}

export async function startBankDatabase(kind: DatabaseKind): Promise<BankDatabase> {
  if (kind === 'mongodb') return startMongoDatabase();
  if (kind === 'postgres') {
    const server = await startPostgres();
    const query = async (sql: string): Promise<unknown> => (await server.admin.query(sql)).rows;
    return createSqlDatabase('postgres', server.url, query, () => server.stop());
  }
  const server = await startMariaDb();
  const pool = createPool(server.url);
  const query = async (sql: string): Promise<unknown> => (await pool.query(sql))[0];
  return createSqlDatabase('mysql', server.url, query, () => pool.end().finally(() => server.stop()));
}

function createSqlDatabase(
  dialect: SqlDialect,
  url: string,
  query: (sql: string) => Promise<unknown>,
  stop: () => Promise<void>,
): BankDatabase {
  return {
    url,
    async create(accounts) {
      await query(fenceTableSql(dialect));
      await query('CREATE TABLE accounts (id int PRIMARY KEY, balance int)');
      await query('CREATE TABLE ledger (id serial PRIMARY KEY, transfer int, account int, amount int)');
      await query(`INSERT INTO accounts VALUES ${accounts.map(({ id, balance }) => `(${id}, ${balance})`).join()}`);
    },
    read: async <Name extends keyof Tables>(table: Name) => (await query(`SELECT * FROM ${table}`)) as Tables[Name][],
    stop,
  };
}

async function startMongoDatabase(): Promise<BankDatabase> {
  // By default, the transaction of a killed replica blocks its accounts for a minute.
  const server = await startMongoDb({ args: ['--setParameter=transactionLifetimeLimitSeconds=2'] });
  const database = server.client.db();
  return {
    url: server.url,
    async create(accounts) {
      await database.createCollection('nestjs_locked_fences');
      await database.createCollection('ledger');
      await database.collection('accounts').insertMany(accounts.map((account) => ({ ...account })));
    },
    read: <Name extends keyof Tables>(table: Name) => database.collection(table).find<Tables[Name]>({}).toArray(),
    stop: () => server.stop(),
  };
}
