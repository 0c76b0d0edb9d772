import { AsyncLocalStorage } from 'node:async_hooks';
import type { TransactionRunner } from '../../../core/api/lock-options.interface.js';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import { FUNCTION_RULE, type OptionRules, validateOptions } from '../../../utils/validate-options.js';
import type { TransactionManager } from '../base-transaction-runner.js';
import type { Leave } from '../transaction-scope.js';
import { ADAPTER_OPTION_RULES, assertClient, createAdapter, type OrmMethod } from './create-adapter.js';
import type { OrmAdapterOptions } from './orm-adapter-options.interface.js';
import { type DataSource, type EntityManager, hookTypeOrm, isTransactionalDataSource } from './typeorm.hooks.js';
import { readProperty } from './wrap-own-method.js';

/** The members by which a `DataSource` of TypeORM is recognized. */
export interface TypeOrmDataSourceLike {
  readonly createQueryRunner: OrmMethod;
  readonly initialize: OrmMethod;
}

/**
 * Options of `fromTypeOrm`.
 *
 * @experimental A minor version may change this API.
 */
export interface TypeOrmAdapterOptions extends OrmAdapterOptions {
  /**
   * The function `runInTransaction` of `typeorm-transactional`. It is required if the application uses that package.
   * Default: none.
   */
  readonly runInTransaction?: (<T>(body: () => Promise<T>, options?: object) => Promise<T>) | undefined;
}

const OPTION_RULES: OptionRules<TypeOrmAdapterOptions> = { ...ADAPTER_OPTION_RULES, runInTransaction: FUNCTION_RULE };

/**
 * Creates the `transactions` option of LockModule for TypeORM. In a method with `transaction: true`, the DataSource,
 * its `EntityManager`, repositories and query runners use the transaction, and subscribers get its query runner.
 * `transaction()` becomes a savepoint, and `QueryRunner.startTransaction()` is refused.
 *
 * The adapter wraps methods in the classes of TypeORM, which leave other DataSources alone. It notices a lock inside
 * `transaction()`, and in a subscriber of a write that has a transaction.
 *
 * @throws LockConfigError if the argument is no `DataSource`, its database is not supported, or an option is invalid.
 * @experimental A minor version may change this API.
 */
export function fromTypeOrm(dataSource: TypeOrmDataSourceLike, options: TypeOrmAdapterOptions = {}): TransactionRunner {
  assertClient<DataSource>(dataSource, ['createQueryRunner', 'initialize'], 'fromTypeOrm() needs a DataSource');
  validateOptions(options, OPTION_RULES, 'fromTypeOrm()');
  const { runInTransaction, ...otherOptions } = options;
  if (runInTransaction !== undefined && options.host !== undefined)
    throw new LockConfigError('fromTypeOrm(): runInTransaction must be left out if host is set');
  if (runInTransaction === undefined && options.host === undefined && isTransactionalDataSource(dataSource)) {
    throw new LockConfigError(
      'fromTypeOrm() got a DataSource of typeorm-transactional, whose @Transactional() would not know the ' +
        'transaction. Import runInTransaction from that package, and pass it: ' +
        'fromTypeOrm(dataSource, { runInTransaction }).',
    );
  }
  return createAdapter<EntityManager>(
    {
      adapter: 'fromTypeOrm',
      getDatabaseType: () => dataSource.options.type,
      schema: dataSource.options.schema,
      readPoolSize: () =>
        readProperty(dataSource, 'driver', 'master', 'options', 'max') ??
        readProperty(dataSource, 'driver', 'pool', 'config', 'connectionLimit'),
      hook: () => hookTypeOrm(dataSource),
      transactionManager:
        runInTransaction === undefined
          ? { run: (body) => dataSource.manager.transaction(body) }
          : createTransactionalManager(dataSource, runInTransaction),
      query: (sql, values, manager) => (manager ?? dataSource).query(sql, values),
    },
    otherOptions,
  );
}

/** Lets typeorm-transactional open the transactions. */
function createTransactionalManager(
  dataSource: DataSource,
  runInTransaction: NonNullable<TypeOrmAdapterOptions['runInTransaction']>,
): TransactionManager {
  const connectionName = readProperty(dataSource, '@transactional/data-source');
  const isActive = (): boolean => dataSource.manager.queryRunner?.isTransactionActive === true;
  // The propagation NOT_SUPPORTED cannot leave a transaction for good, because it restores the transaction for work
  // that is still running. So the way out is a context from before the transaction. The package's storage driver
  // cls-hooked needs one of its own contexts for that, and the driver AsyncLocalStorage would share it between all
  // listeners.
  const prepareLeave = async (): Promise<Leave> => {
    const runBefore = AsyncLocalStorage.snapshot();
    const options = { connectionName, propagation: 'NOT_SUPPORTED' };
    const runInEmptyContext = await runInTransaction(async () => AsyncLocalStorage.snapshot(), options);
    return (callback) =>
      isActive() ? runBefore(() => (isActive() ? runInEmptyContext(callback) : callback())) : callback();
  };
  return { run: (body) => runInTransaction(body, { connectionName }), isActive, prepareLeave };
}
