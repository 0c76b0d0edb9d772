/*
 * Makes the queries of Kysely join, also those that MikroORM 7 hands out. Tested with versions 0.28 and 0.29.
 *
 * | Name                                   | Used for                                                          |
 * | -------------------------------------- | ----------------------------------------------------------------- |
 * | `Kysely.transaction`                   | the locked transaction, inner transactions, the application's own |
 * | `getExecutor().adapter`                | recognizing the instances that are derived from a client          |
 * | `executeQuery` of an executor          | sending a query over the connection of the transaction            |
 * | `provideConnection` of an executor     | refusing streams, `connection()` and `startTransaction()`         |
 * | `withConnectionProvider`               | recognizing an executor that has a connection of its own          |
 */
import { REFUSALS } from '../refusals.js';
import type { TransactionRouter } from '../transaction-router.js';
import type { Begin, TransactionScope } from '../transaction-scope.js';
import { readProperty, wrapClassMethod, wrapOwnMethod } from './wrap-own-method.js';

interface Executor {
  readonly adapter: object;
  readonly plugins: readonly object[];
  executeQuery(...args: readonly unknown[]): Promise<unknown>;
  withConnectionProvider(provider: Executor): Executor;
}

/**
 * An instance of Kysely, or a transaction.
 *
 * @internal
 */
export interface Kysely {
  getExecutor(): Executor;
  transaction(): { execute(body: () => Promise<unknown>): Promise<unknown> };
  withoutPlugins(): Kysely;
  withPlugin(plugin: object): Kysely;
  executeQuery(query: { sql: string; parameters: string[]; query: object; queryId: object }): Promise<unknown>;
  deleteFrom(table: string): { where(column: string, operator: '=', value: number): { compile(): { sql: string } } };
}

type Router = TransactionRouter<Kysely>;
type Scope = TransactionScope<Kysely>;

const DERIVING_METHODS = ['withPlugin', 'withPlugins', 'withPluginAtFront', 'withoutPlugins'];

const routersByAdapter = new WeakMap<object, Router>();
/** The executors that use one connection instead of the pool. */
const pinnedExecutors = new WeakSet<object>();
let savepointCount = 0;

/**
 * Returns the router of an instance that has been hooked.
 *
 * @internal
 */
export function findKyselyRouter(db: Kysely): Router | undefined {
  return routersByAdapter.get(db.getExecutor().adapter);
}

/**
 * Hooks an instance and its relatives. The hooks are in the classes, because a service may have called `withSchema()`
 * or `withPlugin()` before.
 *
 * @internal
 */
export function hookKysely(router: Router, db: Kysely): void {
  const executor = db.getExecutor();
  routersByAdapter.set(executor.adapter, router);
  wrapClassMethod<Executor>(executor, 'withConnectionProvider', (call, _args, self) => {
    const pinned = call() as Executor;
    if (routersByAdapter.has(self.adapter)) pinnedExecutors.add(pinned);
    return pinned;
  });
  wrapClassMethod<Executor>(executor, 'executeQuery', (call, args, self) => {
    const ownRouter = routersByAdapter.get(self.adapter);
    if (!ownRouter?.isRouting) return call();
    return ownRouter.query(
      { sql: readProperty(args[0], 'sql'), refusal: pinnedExecutors.has(self) ? REFUSALS.otherConnection : undefined },
      (transaction) => self.withConnectionProvider(transaction.getExecutor()).executeQuery(...args),
      call,
    );
  });
  wrapClassMethod<Executor>(executor, 'provideConnection', (call, _args, self) => {
    const ownRouter = routersByAdapter.get(self.adapter);
    return ownRouter === undefined ? call() : ownRouter.guard({ refusal: REFUSALS.connection }, call);
  });
  wrapClassMethod<Kysely>(db, 'transaction', (call, _args, self) => {
    const ownRouter = findKyselyRouter(self);
    return ownRouter === undefined ? call() : hookBuilder(ownRouter, self, Object(call()), undefined);
  });
}

/**
 * Makes the object of a locked transaction, and the objects that are derived from it, follow its state.
 *
 * @internal
 */
export function bindKyselyTransaction(router: Router, transaction: Kysely, bound: Scope): void {
  const bind = (executor: object): object => {
    if (!router.shouldHook(executor)) return executor;
    wrapOwnMethod(executor, 'executeQuery', (call, [query]) =>
      router.query({ bound, sql: readProperty(query, 'sql') }, () => call(), call),
    );
    for (const method of DERIVING_METHODS) wrapOwnMethod(executor, method, (call) => bind(Object(call())));
    return executor;
  };
  bind(transaction.getExecutor());
}

/**
 * Runs a statement without plugins, because they could change its result.
 *
 * @internal
 */
export function executeSql(db: Kysely, sql: string, parameters: string[] = []): Promise<unknown> {
  const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] };
  return db.withoutPlugins().executeQuery({ sql, parameters, query, queryId: { queryId: 'nestjs-locked' } });
}

/** Hooks a transaction builder. Each of its setters returns a new builder. */
function hookBuilder(router: Router, db: Kysely, builder: object, requestedLevel: unknown): object {
  wrapOwnMethod(builder, 'setIsolationLevel', (call, [level]) => hookBuilder(router, db, Object(call()), level));
  wrapOwnMethod(builder, 'setAccessMode', (call) => hookBuilder(router, db, Object(call()), requestedLevel));
  wrapOwnMethod<{ setIsolationLevel(level: string): { execute(body: unknown): Promise<unknown> } }>(
    builder,
    'execute',
    (call, [callback], self) => {
      if (typeof callback !== 'function') return call();
      return router.transaction({
        isolationLevel: requestedLevel,
        begin: async (body, { isolationLevel }) =>
          isolationLevel ? self.setIsolationLevel(isolationLevel.toLowerCase()).execute(body) : call([body]),
        getSavepoint,
        body: (handle, scope) => {
          if (scope === undefined) return callback(handle);
          bindKyselyTransaction(router, handle, scope.root);
          const { plugins } = db.getExecutor();
          return callback(plugins.reduce<Kysely>((each, plugin) => each.withPlugin(plugin), handle.withoutPlugins()));
        },
      });
    },
  );
  return builder;
}

/** Sends the statements of a savepoint, because Kysely has methods for them only in manual transactions. */
function getSavepoint(transaction: Kysely): Begin<Kysely> {
  return async (body) => {
    const savepoint = `SAVEPOINT nestjs_locked_${(savepointCount += 1)}`;
    await executeSql(transaction, savepoint);
    try {
      await body(transaction);
      await executeSql(transaction, `RELEASE ${savepoint}`);
    } catch (error) {
      await executeSql(transaction, `ROLLBACK TO ${savepoint}`);
      throw error;
    }
  };
}
