import type { TransactionRunner } from '../../../core/api/lock-options.interface.js';
import { setTransactionSource } from '../current-transaction.js';
import type { SqlDialect } from '../fence.sql.js';
import { TransactionRouter } from '../transaction-router.js';
import { assertClient, createAdapter, type OrmMethod } from './create-adapter.js';
import { executeSql, findKyselyRouter, hookKysely, type Kysely } from './kysely.hooks.js';
import type { OrmAdapterOptions } from './orm-adapter-options.interface.js';

/** The members by which an instance of `Kysely` is recognized. */
export interface KyselyLike {
  readonly executeQuery: OrmMethod;
  readonly withoutPlugins: OrmMethod;
}

/** How each dialect writes the statement that `compileExample` compiles. */
const DIALECTS_BY_STATEMENT = new Map<string, SqlDialect>([
  ['delete from "a" where "b" = $1', 'postgres'],
  ['delete from `a` where `b` = ?', 'mysql'],
  ['delete from "a" where "b" = ?', 'sqlite'],
]);

/**
 * Creates the `transactions` option of LockModule for Kysely. In a method with `transaction: true`, the instance uses
 * the transaction, and so do those of `withSchema()` and `withPlugin()`. `db.transaction()` becomes a savepoint.
 *
 * The adapter wraps methods in the classes of Kysely and of its query executor, which leave other instances alone. It
 * notices a lock inside a transaction of the application, unless `db.startTransaction()` has started that transaction.
 *
 * @throws LockConfigError if the argument is no `Kysely`, its database is not supported, or an option is invalid.
 * @experimental A minor version may change this API.
 */
export function fromKysely(db: KyselyLike, options: OrmAdapterOptions = {}): TransactionRunner {
  assertClient<Kysely>(
    db,
    ['executeQuery', 'withoutPlugins', 'getExecutor'],
    'fromKysely() needs an instance of Kysely',
  );
  const hook = (): TransactionRouter<Kysely> => {
    const router = findKyselyRouter(db) ?? new TransactionRouter();
    hookKysely(router, db);
    setTransactionSource(db, () => router.handle);
    return router;
  };
  return createAdapter<Kysely>(
    {
      adapter: 'fromKysely',
      getDatabaseType: () => DIALECTS_BY_STATEMENT.get(compileExample(db.withoutPlugins())),
      schema: detectSchema(db),
      hook,
      transactionManager: { run: (body) => db.transaction().execute(body) },
      query: (sql, values, transaction) => executeSql(transaction ?? db, sql, values),
    },
    options,
  );
}

/** Returns the schema of `withSchema()`. Other plugins do not run, because they may need the context of a request. */
function detectSchema(db: Kysely): string | undefined {
  const { plugins } = db.getExecutor();
  const schemaPlugins = plugins.filter((plugin) => plugin.constructor.name === 'WithSchemaPlugin');
  const withSchema = schemaPlugins.reduce<Kysely>((each, plugin) => each.withPlugin(plugin), db.withoutPlugins());
  return /^delete from "([^"]+)"\."a"/.exec(compileExample(withSchema))?.[1];
}

/** Compiles a statement without running it, because Kysely tells neither its dialect nor its schema. */
function compileExample(db: Kysely): string {
  return db.deleteFrom('a').where('b', '=', 1).compile().sql;
}
