import type { FencedTransactions } from '../fenced-transactions.js';
import type { AdapterOptions } from './adapter-options.interface.js';
import {
  assertClient,
  createAdapter,
  createCallbackContext,
  type OrmMethod,
  replaceNumberedParameters,
} from './create-adapter.js';

/** The members by which an instance of Knex is recognized. */
export interface KnexLike {
  readonly raw: OrmMethod;
  readonly transactionProvider: OrmMethod;
}

interface Knex {
  readonly client: { readonly dialect: string };
  /** The object to which the instance forwards `transaction`. */
  readonly context: { transaction<T>(body: () => Promise<T>): Promise<T> };
  readonly transactionProvider: OrmMethod;
  raw(sql: string, values: string[]): Promise<unknown>;
}

/**
 * Creates the `transactions` option of LockModule for Knex. A method with `transaction: true` gets its transaction from
 * `currentTransaction(knex)`.
 *
 * Without `host`, the adapter wraps `knex.transaction`, so that it notices a lock inside a transaction of the
 * application. It notices only transactions whose callback returns a promise.
 *
 * @throws LockConfigError if the argument is no instance of Knex, its database is not supported, or an option is
 * invalid.
 */
export function fromKnex(knex: KnexLike, options: AdapterOptions = {}): FencedTransactions {
  assertClient<Knex>(knex, ['raw', 'transactionProvider'], 'fromKnex() needs the result of knex()');
  return createAdapter<Knex>(
    {
      adapter: 'fromKnex',
      client: knex,
      getDatabaseType: () => knex.client.dialect,
      createContext: () => createCallbackContext(knex.context, 'transaction'),
      query: (executor, sql, values) => executor.raw(replaceNumberedParameters(sql), values),
    },
    options,
  );
}
