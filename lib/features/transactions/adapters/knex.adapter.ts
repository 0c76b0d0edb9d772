import type { TransactionRunner } from '../../../core/api/lock-options.interface.js';
import { setTransactionSource } from '../current-transaction.js';
import { TransactionRouter } from '../transaction-router.js';
import { assertClient, createAdapter, type OrmMethod } from './create-adapter.js';
import { replaceNumberedParameters } from '../sql-dialects.js';
import { findKnexRouter, hookKnex, type Knex } from './knex.hooks.js';
import type { OrmAdapterOptions } from './orm-adapter-options.interface.js';
import { readProperty } from './wrap-own-method.js';

/** The members by which an instance of Knex is recognized. */
export interface KnexLike {
  readonly raw: OrmMethod;
  readonly transactionProvider: OrmMethod;
}

/**
 * Creates the `transactions` option of LockModule for Knex. In a method with `transaction: true`, the instance uses the
 * transaction, and `knex.transaction()` becomes a savepoint if its callback returns a promise. Otherwise, it is
 * refused.
 *
 * The adapter wraps `runner` and `transaction` in the class of the instance's client, and leaves other pools alone. It
 * notices a lock inside a transaction of the application if the callback of that transaction returns a promise.
 *
 * @throws LockConfigError if the argument is no instance of Knex, its database is not supported, or an option is
 * invalid.
 * @experimental A minor version may change this API.
 */
export function fromKnex(knex: KnexLike, options: OrmAdapterOptions = {}): TransactionRunner {
  assertClient<Knex>(knex, ['raw', 'transactionProvider'], 'fromKnex() needs the result of knex()');
  const hook = (): TransactionRouter<Knex> => {
    const router = findKnexRouter(knex) ?? new TransactionRouter();
    hookKnex(router, knex);
    setTransactionSource(knex, () => router.handle);
    return router;
  };
  return createAdapter<Knex>(
    {
      adapter: 'fromKnex',
      getDatabaseType: () => knex.client.dialect,
      readPoolSize: () => readProperty(knex.client, 'pool', 'max'),
      hook,
      transactionManager: { run: (body) => knex.transaction(body) },
      query: (sql, values, transaction) => (transaction ?? knex).raw(replaceNumberedParameters(sql), values),
    },
    options,
  );
}
