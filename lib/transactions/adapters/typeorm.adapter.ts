import { LockConfigError } from '../../errors/lock-config.error.js';
import { assertOption } from '../base-transaction-runner.js';
import type { FencedTransactions } from '../fenced-transactions.js';
import type { AdapterOptions } from './adapter-options.interface.js';
import {
  assertClient,
  createAdapter,
  createCallbackContext,
  type OrmMethod,
  type TransactionContext,
} from './create-adapter.js';

/** The members by which a `DataSource` of TypeORM is recognized. */
export interface TypeOrmDataSourceLike {
  readonly createQueryRunner: OrmMethod;
  readonly initialize: OrmMethod;
}

/** Options of `fromTypeOrm`. */
export interface TypeOrmAdapterOptions extends AdapterOptions {
  /**
   * The function `runInTransaction` of `typeorm-transactional`. It is required if the application uses that package.
   * Injected repositories then take part in the transaction. Default: none.
   */
  readonly runInTransaction?: (<T>(body: () => Promise<T>) => Promise<T>) | undefined;
}

interface Executor {
  query(sql: string, values: string[]): Promise<unknown>;
}

interface DataSource extends TypeOrmDataSourceLike, Executor {
  readonly options: { readonly type: string };
  readonly manager: {
    readonly queryRunner?: { readonly isTransactionActive: boolean };
    transaction<T>(body: () => Promise<T>): Promise<T>;
  };
}

/**
 * Creates the `transactions` option of LockModule for TypeORM. A method with `transaction: true` gets the
 * `EntityManager` of its transaction from `currentTransaction(dataSource)`.
 *
 * Without `host` and `runInTransaction`, the adapter wraps `dataSource.manager.transaction`, so that it notices a lock
 * inside a transaction of the application. It does not notice a transaction that a `QueryRunner` has started.
 *
 * @throws LockConfigError if the argument is no `DataSource`, its database is not supported, or an option is invalid.
 */
export function fromTypeOrm(
  dataSource: TypeOrmDataSourceLike,
  options: TypeOrmAdapterOptions = {},
): FencedTransactions {
  assertClient<DataSource>(dataSource, ['createQueryRunner', 'initialize'], 'fromTypeOrm() needs a DataSource');
  const { runInTransaction, ...otherOptions } = options;
  if (runInTransaction !== undefined) {
    assertOption('runInTransaction', typeof runInTransaction === 'function', 'a function');
    assertOption('runInTransaction', options.host === undefined, 'left out if host is set');
  }
  return createAdapter<Executor>(
    {
      adapter: 'fromTypeOrm',
      client: dataSource,
      getDatabaseType: () => dataSource.options.type,
      createContext: () => createContext(dataSource, runInTransaction),
      query: (executor, sql, values) => executor.query(sql, values),
    },
    otherOptions,
  );
}

function createContext(dataSource: DataSource, run: TypeOrmAdapterOptions['runInTransaction']): TransactionContext {
  if (run !== undefined) {
    const source = {
      get current() {
        const { manager } = dataSource;
        return manager.queryRunner?.isTransactionActive ? manager : undefined;
      },
    };
    return { source, run };
  }
  // typeorm-transactional replaces `manager` with a getter. Its repositories follow only its own transactions.
  if (Object.getOwnPropertyDescriptor(dataSource, 'manager')?.get !== undefined) {
    throw new LockConfigError(
      'fromTypeOrm() got a DataSource of typeorm-transactional, whose repositories would write outside the ' +
        'transaction. Import runInTransaction from that package, and pass it: ' +
        'fromTypeOrm(dataSource, { runInTransaction }).',
    );
  }
  return createCallbackContext(dataSource.manager, 'transaction');
}
