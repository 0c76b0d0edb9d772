/*
 * Makes the queries of Knex join, also those that MikroORM 6 hands out. Tested with version 3.
 *
 * | Name                                         | Used for                                                          |
 * | -------------------------------------------- | ----------------------------------------------------------------- |
 * | `client.transaction`                         | the locked transaction, inner transactions, the application's own |
 * | `client.runner`, `Runner.ensureConnection`   | giving a query the connection of the transaction                  |
 */
import { hasMethod } from '../../../utils/validate-options.js';
import { REFUSALS } from '../refusals.js';
import type { TransactionRouter } from '../transaction-router.js';
import type { TransactionScope } from '../transaction-scope.js';
import { type CallOriginal, readProperty, wrapClassMethod, wrapOwnMethod } from './wrap-own-method.js';

/**
 * An instance of Knex, or a transaction.
 *
 * @internal
 */
export interface Knex {
  readonly client: { readonly dialect: string; readonly pool?: object; acquireConnection(): Promise<unknown> };
  transaction(body: (transaction: Knex) => Promise<unknown>): Promise<unknown>;
  transactionProvider(): unknown;
  raw(sql: string, values: string[]): PromiseLike<unknown>;
}

interface Runner {
  connection: unknown;
}

type Router = TransactionRouter<Knex>;
type Scope = TransactionScope<Knex>;

/** The router of each client and of each pool. A copy that `withUserParams()` makes has the pool of its original. */
const targets = new WeakMap<object, { readonly router: Router; readonly bound: Scope | undefined }>();

/**
 * Returns the router of an instance that has been hooked.
 *
 * @internal
 */
export function findKnexRouter({ client }: Knex): Router | undefined {
  return findTarget(client)?.router;
}

/**
 * Hooks an instance of Knex and its copies. With `bound`, it is the object of that locked transaction. The hooks are in
 * the class, because a service may have made its copy before.
 *
 * @internal
 */
export function hookKnex(router: Router, { client }: Knex, bound?: Scope): void {
  for (const key of [client, client.pool ?? client]) targets.set(key, { router, bound });
  wrapClassMethod<Knex['client']>(client, 'runner', (call, _args, self) => {
    const runner = call() as Runner;
    const target = findTarget(self);
    if (target !== undefined && (target.bound !== undefined || target.router.isRouting))
      hookRunner(target.router, runner, target.bound);
    return runner;
  });
  wrapClassMethod<Knex['client']>(client, 'transaction', (call, args, self) => {
    const target = findTarget(self);
    return target === undefined ? call() : routeTransaction(target.router, target.bound, call, args);
  });
}

function findTarget(client: Knex['client']) {
  return targets.get(client) ?? (client.pool && targets.get(client.pool));
}

function hookRunner(router: Router, runner: Runner, bound: Scope | undefined): void {
  wrapOwnMethod(runner, 'ensureConnection', (call, [, streamOptions]) => {
    const send = async ({ client }: Knex, scope: Scope): Promise<unknown> => {
      runner.connection = await client.acquireConnection();
      // Knex compiles the statements only when it has the connection.
      wrapOwnMethod(runner, 'query', async (query, [compiled]) => {
        scope.assertAllowed({ sql: readProperty(compiled, 'sql') });
        return query();
      });
      return call();
    };
    return router.query({ bound, refusal: streamOptions === undefined ? undefined : REFUSALS.stream }, send, call);
  });
}

function routeTransaction(
  router: Router,
  bound: Scope | undefined,
  call: CallOriginal,
  args: readonly unknown[],
): unknown {
  const [container, config, outer] = args;
  if (typeof container !== 'function') return call();
  return router.transaction({
    bound,
    isolationLevel: readProperty(config, 'isolationLevel'),
    // Knex's own result is also an event emitter.
    begin: (callback, { isolationLevel }) => {
      const options = isolationLevel ? { ...Object(config), isolationLevel: isolationLevel.toLowerCase() } : config;
      return call([callback, options, outer]) as PromiseLike<unknown>;
    },
    getSavepoint: (handle) => (callback) => handle.transaction(callback),
    body: (handle, scope) => {
      if (scope === undefined) return container(handle);
      hookKnex(router, handle, scope);
      hookEnd(router, handle, scope);
      const result: unknown = container(handle);
      // Knex ends a transaction by itself only if the callback returns a promise.
      if (!hasMethod(result, 'then')) throw scope.refuse(REFUSALS.manual);
      return result;
    },
  });
}

/** Refuses `commit` and `rollback` of a transaction for all callers except Knex itself. */
function hookEnd(router: Router, transaction: Knex, bound: Scope): void {
  const guard = async (call: CallOriginal): Promise<unknown> =>
    router.guard({ bound, refusal: REFUSALS.endedByCode }, call);
  wrapOwnMethod(transaction, 'commit', guard);
  // The rollback of Knex never rejects, so its callers do not expect that. The call fails all the same.
  wrapOwnMethod(transaction, 'rollback', (call) => guard(call).catch(() => undefined));
}
