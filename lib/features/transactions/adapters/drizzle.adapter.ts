import type { TransactionRunner } from '../../../core/api/lock-options.interface.js';
import type { SqlDialect } from '../fence.sql.js';
import { assertClient, createAdapter, type OrmMethod } from './create-adapter.js';
import { type DrizzleDatabase, hookDrizzle } from './drizzle.hooks.js';
import type { OrmAdapterOptions } from './orm-adapter-options.interface.js';
import { readProperty } from './wrap-own-method.js';

/** The members by which a database of Drizzle is recognized. */
export interface DrizzleDatabaseLike {
  readonly transaction: OrmMethod;
  readonly execute: OrmMethod;
  readonly select: OrmMethod;
}

/**
 * Creates the `transactions` option of LockModule for Drizzle on PostgreSQL, MySQL or MariaDB. In a method with
 * `transaction: true`, the database and its prepared queries use the transaction, and `db.transaction()` becomes a
 * savepoint. The database must use a pool. SQLite is not supported, because most of its drivers for Drizzle commit
 * before an asynchronous method has ended.
 *
 * The adapter wraps methods in the classes of its session and of its queries, and leaves other pools alone. It notices
 * a lock inside a transaction of the application.
 *
 * @throws LockConfigError if the argument is no supported database of Drizzle, or an option is invalid.
 * @experimental A minor version may change this API.
 */
export function fromDrizzle(db: DrizzleDatabaseLike, options: OrmAdapterOptions = {}): TransactionRunner {
  assertClient<DrizzleDatabase>(
    db,
    ['transaction', 'select', 'execute'],
    'fromDrizzle() needs the result of drizzle() for PostgreSQL or MySQL',
  );
  return createAdapter<DrizzleDatabase>(
    {
      adapter: 'fromDrizzle',
      getDatabaseType: () => detectDialect(db),
      readPoolSize: () =>
        readProperty(db.session.client, 'options', 'max') ??
        readProperty(db.session.client, 'pool', 'config', 'connectionLimit'),
      hook: () => hookDrizzle(db),
      transactionManager: { run: (body) => db.transaction(body) },
      // The object has what Drizzle uses of an `sql` template, which cannot be created without importing Drizzle.
      query: (sql, params, transaction) =>
        (transaction ?? db).execute({ getSQL: () => ({ toQuery: () => ({ sql, params }) }) }),
    },
    options,
  );
}

function detectDialect({ dialect }: DrizzleDatabase): SqlDialect | undefined {
  if (dialect?.escapeParam(0) === '$1') return 'postgres';
  return dialect?.escapeName('a') === '`a`' ? 'mysql' : undefined;
}
