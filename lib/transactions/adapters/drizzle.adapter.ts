import type { SqlDialect } from '../fence.sql.js';
import type { FencedTransactions } from '../fenced-transactions.js';
import type { AdapterOptions } from './adapter-options.interface.js';
import { assertClient, createAdapter, createCallbackContext, type OrmMethod } from './create-adapter.js';

/** The members by which a database of Drizzle is recognized. */
export interface DrizzleDatabaseLike {
  readonly transaction: OrmMethod;
  readonly execute: OrmMethod;
  readonly select: OrmMethod;
}

interface DrizzleDatabase {
  readonly dialect?: { escapeParam(index: number): string; escapeName(name: string): string };
  readonly select: OrmMethod;
  transaction<T>(body: () => Promise<T>): Promise<T>;
  execute(query: { getSQL(): { toQuery(): { sql: string; params: string[] } } }): Promise<unknown>;
}

/**
 * Creates the `transactions` option of LockModule for Drizzle on PostgreSQL, MySQL or MariaDB. A method with
 * `transaction: true` gets its transaction from `currentTransaction(db)`. SQLite is not supported, because most of its
 * drivers for Drizzle commit before an asynchronous method has ended.
 *
 * The database must use a pool. On a single connection, concurrent calls would share one transaction.
 *
 * Without `host`, the adapter wraps `db.transaction`, so that it notices a lock inside a transaction of the
 * application.
 *
 * @throws LockConfigError if the argument is no supported database of Drizzle, or an option is invalid.
 */
export function fromDrizzle(db: DrizzleDatabaseLike, options: AdapterOptions = {}): FencedTransactions {
  assertClient<DrizzleDatabase>(
    db,
    ['transaction', 'select', 'execute'],
    'fromDrizzle() needs the result of drizzle() for PostgreSQL or MySQL',
  );
  return createAdapter<DrizzleDatabase>(
    {
      adapter: 'fromDrizzle',
      client: db,
      getDatabaseType: () => detectDialect(db),
      createContext: () => createCallbackContext(db, 'transaction'),
      // The object has what Drizzle uses of an `sql` template, which cannot be created without importing Drizzle.
      query: (executor, sql, params) => executor.execute({ getSQL: () => ({ toQuery: () => ({ sql, params }) }) }),
    },
    options,
  );
}

function detectDialect({ dialect }: DrizzleDatabase): SqlDialect | undefined {
  if (dialect?.escapeParam(0) === '$1') return 'postgres';
  return dialect?.escapeName('a') === '`a`' ? 'mysql' : undefined;
}
