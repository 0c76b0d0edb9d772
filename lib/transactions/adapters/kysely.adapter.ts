import { hasMethod } from '../../core/utils/validate-options.js';
import type { SqlDialect } from '../fence.sql.js';
import type { FencedTransactions } from '../fenced-transactions.js';
import type { AdapterOptions } from './adapter-options.interface.js';
import { assertClient, createAdapter, type OrmMethod } from './create-adapter.js';
import { TransactionScope, wrapOwnMethod } from './transaction-scope.js';

/** The members by which an instance of `Kysely` is recognized. */
export interface KyselyLike {
  readonly executeQuery: OrmMethod;
  readonly withoutPlugins: OrmMethod;
}

interface Kysely {
  transaction(): { execute<T>(body: () => Promise<T>): Promise<T> };
  withoutPlugins(): Kysely;
  executeQuery(query: { sql: string; parameters: string[]; query: object; queryId: object }): Promise<unknown>;
  deleteFrom(table: string): { where(column: string, operator: '=', value: number): { compile(): { sql: string } } };
}

/** How each dialect writes the statement that `detectDialect` compiles. */
const DIALECTS_BY_STATEMENT = new Map<string, SqlDialect>([
  ['delete from "a" where "b" = $1', 'postgres'],
  ['delete from `a` where `b` = ?', 'mysql'],
  ['delete from "a" where "b" = ?', 'sqlite'],
]);

/**
 * Creates the `transactions` option of LockModule for Kysely. A method with `transaction: true` gets its transaction
 * from `currentTransaction(db)`.
 *
 * Without `host`, the adapter wraps `db.transaction`, so that it notices a lock inside a transaction of the
 * application. It does not notice a transaction of `db.startTransaction()`, or of an instance that is derived from
 * `db`, such as `db.withSchema()` and `db.withPlugin()`.
 *
 * @throws LockConfigError if the argument is no `Kysely`, its database is not supported, or an option is invalid.
 */
export function fromKysely(db: KyselyLike, options: AdapterOptions = {}): FencedTransactions {
  assertClient<Kysely>(db, ['executeQuery', 'withoutPlugins'], 'fromKysely() needs an instance of Kysely');
  return createAdapter<Kysely>(
    {
      adapter: 'fromKysely',
      client: db,
      getDatabaseType: () => detectDialect(db),
      createContext: () => ({
        source: TransactionScope.of(db, (scope) => trackBuilders(scope, db, 'transaction')),
        run: (body) => db.transaction().execute(body),
      }),
      // The statement runs without plugins, because they could change the rows that the fence reads.
      query: (executor, sql, parameters) =>
        executor.withoutPlugins().executeQuery({
          sql,
          parameters,
          query: { kind: 'RawNode', sqlFragments: [sql], parameters: [] },
          queryId: { queryId: 'nestjs-locked' },
        }),
    },
    options,
  );
}

/** Compiles a statement without running it, because Kysely does not tell its dialect. */
function detectDialect(db: Kysely): SqlDialect | undefined {
  return DIALECTS_BY_STATEMENT.get(db.withoutPlugins().deleteFrom('a').where('b', '=', 1).compile().sql);
}

/** Wraps a method that returns a transaction builder. Each setter of a builder returns a new builder. */
function trackBuilders(scope: TransactionScope, target: object, method: string): void {
  wrapOwnMethod(target, method, (call, args) => {
    const builder: object = Object(call(args));
    scope.track(builder, 'execute');
    for (const setter of ['setIsolationLevel', 'setAccessMode'])
      if (hasMethod(builder, setter)) trackBuilders(scope, builder, setter);
    return builder;
  });
}
