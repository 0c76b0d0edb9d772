import type { TransactionRunner } from '../../../core/api/lock-options.interface.js';
import { hasMethod, type OptionRules, validateOptions } from '../../../utils/validate-options.js';
import {
  ADAPTER_OPTION_RULES,
  assertClient,
  createAdapter,
  DEFAULT_POOL_SIZE,
  type OrmMethod,
} from './create-adapter.js';
import { replaceNumberedParameters } from '../sql-dialects.js';
import { type EntityManager, MikroOrmHooks, type Transaction } from './mikro-orm.hooks.js';
import type { OrmAdapterOptions } from './orm-adapter-options.interface.js';
import { readProperty } from './wrap-own-method.js';

const OPTION_RULES: OptionRules<OrmAdapterOptions> = {
  ...ADAPTER_OPTION_RULES,
  host: ['left out', () => false, { advice: 'MikroORM has its own context' }],
};

/** The members by which an `EntityManager` of MikroORM is recognized. */
export interface MikroOrmEntityManagerLike {
  readonly transactional: OrmMethod;
  readonly getTransactionContext: OrmMethod;
}

/**
 * Creates the `transactions` option of LockModule for MikroORM on an SQL database. In a method with
 * `transaction: true`, the injected `EntityManager`, repositories and forks use the transaction, and `transactional()`
 * becomes a savepoint. The method starts with an empty identity map, so it does not get entities that were loaded
 * before the lock. Its changes are flushed before the commit. As in `transactional()`, a fork must flush its own
 * changes, and so must code under `@CreateRequestContext()`.
 *
 * The adapter wraps methods of the driver and its connections, and `transactional` and `flush` in the class of the
 * `EntityManager`, where it leaves other instances of MikroORM alone.
 *
 * @throws LockConfigError if the argument is no `EntityManager`, its database is not supported, or an option is
 * invalid.
 * @experimental A minor version may change this API.
 */
export function fromMikroOrm(
  em: MikroOrmEntityManagerLike,
  options: Omit<OrmAdapterOptions, 'host'> = {},
): TransactionRunner {
  assertClient<EntityManager>(em, ['transactional', 'getTransactionContext'], 'fromMikroOrm() needs an EntityManager');
  validateOptions(options, OPTION_RULES, 'fromMikroOrm()');
  return createAdapter<Transaction>(
    {
      adapter: 'fromMikroOrm',
      getDatabaseType: () => getDatabaseType(em),
      schema: em.config.get('schema'),
      readPoolSize: () => readPoolSize(em),
      hook: () => MikroOrmHooks.of(em).router,
      transactionManager: {
        run: (body) => MikroOrmHooks.of(em).transactional(body),
        isActive: () => isOpen(em.getTransactionContext()),
        prepareLeave: () => MikroOrmHooks.of(em).leave,
      },
      query: (sql, values, transaction) =>
        em.getConnection('write').execute(replaceNumberedParameters(sql), values, 'all', transaction),
    },
    options,
  );
}

/** Returns whether there is a transaction that has not ended. MikroORM keeps an ended one in its context. */
function isOpen(transaction: Transaction | undefined): boolean {
  return (
    transaction !== undefined && !(transaction.isCompleted?.() || transaction.isCommitted || transaction.isRolledBack)
  );
}

function readPoolSize(em: EntityManager): unknown {
  const connection = em.getConnection('write');
  // MikroORM 6 has the pool of Knex. Version 7 creates one of the driver, unless the application passes its own client.
  if (connection.getKnex !== undefined) return readProperty(connection.getKnex(), 'client', 'pool', 'max');
  const options = em.config.get('driverOptions');
  if (typeof options === 'function' || hasMethod(options, 'createDriver') || hasMethod(options, 'getExecutor'))
    return undefined;
  return (
    readProperty(options, 'max') ||
    readProperty(options, 'connectionLimit') ||
    readProperty(em.config.get('pool'), 'max') ||
    DEFAULT_POOL_SIZE
  );
}

/** Returns the database in the name of the platform class, such as `PostgreSqlPlatform`. */
function getDatabaseType(em: EntityManager): string {
  const { name } = em.getPlatform().constructor;
  return /postgresql|mysql|mariadb|sqlite/.exec(name.toLowerCase())?.[0] ?? name;
}
