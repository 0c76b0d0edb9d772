import { assertOption } from '../base-transaction-runner.js';
import type { FencedTransactions } from '../fenced-transactions.js';
import type { AdapterOptions } from './adapter-options.interface.js';
import { assertClient, createAdapter, type OrmMethod, replaceNumberedParameters } from './create-adapter.js';

/** The members by which an `EntityManager` of MikroORM is recognized. */
export interface MikroOrmEntityManagerLike {
  readonly transactional: OrmMethod;
  readonly getTransactionContext: OrmMethod;
}

/** A transaction of Knex in MikroORM 6, or of Kysely in MikroORM 7. */
interface Transaction {
  isCompleted?(): boolean;
  readonly isCommitted?: boolean;
  readonly isRolledBack?: boolean;
}

interface EntityManager {
  transactional<T>(body: () => Promise<T>, options: { clear: boolean; propagation: string }): Promise<T>;
  getTransactionContext(): Transaction | undefined;
  getContext(validate: boolean): EntityManager;
  getPlatform(): object;
  getConnection(type: 'write'): {
    execute(sql: string, values: string[], method: 'all', transaction: Transaction | undefined): Promise<unknown>;
  };
}

/**
 * Creates the `transactions` option of LockModule for MikroORM on an SQL database. In a method with
 * `transaction: true`, the injected `EntityManager` and repositories take part in the transaction. The method starts
 * with an empty identity map, so it does not get entities that were loaded before the lock.
 *
 * @throws LockConfigError if the argument is no `EntityManager`, its database is not supported, or an option is
 * invalid.
 */
export function fromMikroOrm(
  em: MikroOrmEntityManagerLike,
  options: Omit<AdapterOptions, 'host'> = {},
): FencedTransactions {
  assertClient<EntityManager>(em, ['transactional', 'getTransactionContext'], 'fromMikroOrm() needs an EntityManager');
  assertOption('host', Reflect.get(options, 'host') === undefined, 'left out for MikroORM, which has its own context');
  return createAdapter<EntityManager>(
    {
      adapter: 'fromMikroOrm',
      client: em,
      getDatabaseType: () => getDatabaseType(em),
      createContext: () => ({
        source: {
          get current() {
            return getOpenTransaction(em) && em.getContext(false);
          },
        },
        // Without `requires_new`, un-awaited code from a finished transaction would try to create a savepoint in it.
        run: (body) => em.transactional(body, { clear: true, propagation: 'requires_new' }),
      }),
      query: (executor, sql, values) =>
        executor
          .getConnection('write')
          .execute(replaceNumberedParameters(sql), values, 'all', getOpenTransaction(executor)),
    },
    options,
  );
}

/** Returns the transaction of the calling code unless it has ended. MikroORM keeps it in the context even then. */
function getOpenTransaction(em: EntityManager): Transaction | undefined {
  const transaction = em.getTransactionContext();
  return transaction?.isCompleted?.() || transaction?.isCommitted || transaction?.isRolledBack
    ? undefined
    : transaction;
}

/** Returns the database in the name of the platform class, such as `PostgreSqlPlatform`. */
function getDatabaseType(em: EntityManager): string {
  const { name } = em.getPlatform().constructor;
  return /postgresql|mysql|mariadb|sqlite/.exec(name.toLowerCase())?.[0] ?? name;
}
