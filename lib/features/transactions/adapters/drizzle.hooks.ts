/*
 * Makes the queries of Drizzle join. Tested with version 0.45.
 *
 * | Name                                | Used for                                                          |
 * | ----------------------------------- | ----------------------------------------------------------------- |
 * | `session.transaction`               | the locked transaction, inner transactions, the application's own |
 * | `session.client`                    | the driver's pool, or the connection of a transaction             |
 * | `session.prepareQuery`              | recognizing the queries of a transaction object                   |
 * | `execute` and `client` of a query   | sending a prepared query over another connection                  |
 */
import { LockConfigError } from '../../../errors/lock-config.error.js';
import { ProviderMap } from '../../../utils/provider-map.js';
import { setTransactionSource } from '../current-transaction.js';
import { failCurrentCall } from '../fail-current-call.js';
import { REFUSALS } from '../refusals.js';
import { TransactionRouter } from '../transaction-router.js';
import type { TransactionScope } from '../transaction-scope.js';
import { type CallOriginal, readProperty, wrapClassMethod, wrapOwnMethod } from './wrap-own-method.js';

interface PreparedQuery {
  readonly client: object;
}

interface Session {
  readonly client: object;
  prepareQuery(query: { sql: string; params: unknown[] }): PreparedQuery;
}

/**
 * A database or a transaction.
 *
 * @internal
 */
export interface DrizzleDatabase {
  readonly session: Session;
  readonly dialect?: { escapeParam(index: number): string; escapeName(name: string): string };
  /** The other databases of `withReplicas()`. */
  readonly $replicas?: readonly DrizzleDatabase[];
  select(): unknown;
  transaction(body: (transaction: DrizzleDatabase) => Promise<unknown>): Promise<unknown>;
  execute(query: { getSQL(): { toQuery(): { sql: string; params: string[] } } }): PromiseLike<unknown>;
}

type Router = TransactionRouter<DrizzleDatabase>;
type Scope = TransactionScope<DrizzleDatabase>;

const routersByPool = new ProviderMap<Router>();
/** The queries that were built with the object of a locked transaction. */
const boundQueries = new WeakMap<PreparedQuery, { readonly router: Router; readonly bound: Scope }>();

/**
 * Hooks a database once, and returns its router. The hooks are in the classes, because a service may have prepared
 * its queries before, or may have another database on the same pool.
 *
 * @internal
 */
export function hookDrizzle(db: DrizzleDatabase): Router {
  const { session } = db;
  const router = routersByPool.get(getPool(session)) ?? new TransactionRouter();
  for (const each of [db, ...(db.$replicas ?? [])]) routersByPool.set(getPool(each.session), router);
  const query = session.prepareQuery({ sql: '', params: [] });
  for (const method of ['execute', 'all'])
    wrapClassMethod<PreparedQuery>(query, method, (call, args, self) => routeQuery(call, self, method, args));
  wrapClassMethod(query, 'iterator', refuseIterator);
  wrapClassMethod<Session>(session, 'transaction', (call, args, self) => {
    const ownRouter = routersByPool.get(getPool(self));
    return ownRouter === undefined ? call() : routeTransaction(ownRouter, undefined, call, args);
  });
  setTransactionSource(db, () => router.handle);
  return router;
}

function routeQuery(call: CallOriginal, query: PreparedQuery, method: string, args: readonly unknown[]): unknown {
  const { router = routersByPool.get(getPool(query)), bound } = boundQueries.get(query) ?? {};
  if (router === undefined || (bound === undefined && !router.isRouting)) return call();
  const sql = readProperty(query, 'queryString') ?? readProperty(query, 'rawQuery', 'sql');
  const send = ({ session }: DrizzleDatabase): unknown =>
    Object.create(query, { client: { value: session.client } })[method](...args);
  return router.query({ bound, sql }, send, call);
}

function refuseIterator(call: CallOriginal, _args: readonly unknown[], query: PreparedQuery): unknown {
  const { router = routersByPool.get(getPool(query)), bound } = boundQueries.get(query) ?? {};
  if (router === undefined || (bound === undefined && !router.isRouting)) return call();
  return (async function* (): AsyncGenerator {
    yield* (await router.guard({ bound, refusal: REFUSALS.stream }, call)) as AsyncIterable<unknown>;
  })();
}

function routeTransaction(
  router: Router,
  bound: Scope | undefined,
  call: CallOriginal,
  [callback, config]: readonly unknown[],
): unknown {
  if (typeof callback !== 'function') return call();
  return router.transaction({
    bound,
    isolationLevel: readProperty(config, 'isolationLevel'),
    begin: async (body, { isolationLevel }) =>
      call([body, isolationLevel ? { ...Object(config), isolationLevel: isolationLevel.toLowerCase() } : config]),
    getSavepoint: (handle) => (body) => handle.transaction(body),
    body: (handle, scope) => {
      if (scope !== undefined) bindTransaction(router, handle, scope.root);
      return callback(handle);
    },
  });
}

function bindTransaction(router: Router, transaction: DrizzleDatabase, bound: Scope): void {
  const { session } = transaction;
  if (routersByPool.has(getPool(session))) {
    throw failCurrentCall(
      new LockConfigError(
        'fromDrizzle() needs a database with a pool. On a single connection, all calls would share one transaction.',
      ),
    );
  }
  wrapOwnMethod(transaction, 'transaction', (call, args) => routeTransaction(router, bound, call, args));
  if (!router.shouldHook(session)) return;
  wrapOwnMethod(session, 'prepareQuery', (call) => {
    const query = call() as PreparedQuery;
    boundQueries.set(query, { router, bound });
    return query;
  });
}

/** Returns the pool or the connection. Each database of `mysql2` has its own wrapper around the pool. */
function getPool({ client }: Session | PreparedQuery): object {
  return Object(readProperty(client, 'pool') ?? client);
}
