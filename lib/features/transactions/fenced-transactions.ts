import { AsyncLocalStorage } from 'node:async_hooks';
import type {
  TransactionCaller,
  TransactionOptions,
  TransactionRunner,
} from '../../core/api/lock-options.interface.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { FUNCTION_RULE, type OptionRules, requireOption, validateOptions } from '../../utils/validate-options.js';
import type { FenceQuery } from './sql-fence.js';
import { SQL_OPTION_RULES, type SqlTransactionOptions, SqlTransactionRunner } from './sql-transaction-runner.js';
import { TransactionRouter } from './transaction-router.js';
import type { Leave } from './transaction-scope.js';

/** Options of FencedTransactions. The options connect the class to the transaction handling of your application. */
export interface FencedTransactionsOptions extends SqlTransactionOptions {
  /** Runs `body` in a new transaction. It must commit if `body` resolves, and roll back if `body` rejects. */
  readonly run: <T>(body: () => Promise<T>) => Promise<T>;
  /** Runs a statement in the transaction of the calling code, or outside a transaction if none is open. */
  readonly query: FenceQuery;
  /**
   * Returns whether the calling code is inside an open transaction. Concurrent transactions of other code do not count.
   * After a transaction has ended, the function must return false. This also applies in code that the transaction
   * started and did not await, such as an event listener.
   */
  readonly isActive: () => boolean;
}

const OPTION_RULES: OptionRules<FencedTransactionsOptions> = {
  run: requireOption(FUNCTION_RULE),
  query: requireOption(FUNCTION_RULE),
  isActive: requireOption(FUNCTION_RULE),
  ...SQL_OPTION_RULES,
};

/**
 * Runs locked code in fenced transactions of an SQL library that has no adapter. Pass it to LockModule as the
 * `transactions` option, and set `transaction: true` in `@Locked` or `run`.
 *
 * Unlike an adapter such as `fromTypeOrm`, this class does not see the queries of the locked code. The library must
 * send them in the transaction that `run` has opened. If the lock is lost, the rollback waits until that code has
 * ended.
 *
 * A call goes through these steps:
 * 1. The lock is acquired, without occupying a database connection.
 * 2. The transaction first stores the fencing token. This step fails if a later holder has already stored a token, or
 *    if the table could not refuse a late transaction.
 * 3. The locked code runs.
 * 4. The last statement checks whether the database has rolled back the transaction after an error that the code
 *    caught.
 * 5. The lock is checked once more, the transaction is committed, and the lock is released.
 *
 * With SQLite, transactions run one at a time. A call that has waited 20 seconds for earlier transactions, or has lost
 * its lock while waiting, fails before the locked code runs.
 *
 * @throws LockConfigError if an option is invalid.
 */
export class FencedTransactions implements TransactionRunner {
  private readonly runner: TransactionRunner;

  constructor(options: FencedTransactionsOptions) {
    validateOptions(options, OPTION_RULES, 'FencedTransactions');
    const { run, query, isActive, dialect = 'postgres' } = options;
    // The library keeps its transaction object to itself, so the handle has no content.
    const router = new TransactionRouter<object>();
    const runInTransaction = async (body: () => Promise<unknown>): Promise<unknown> =>
      router.transaction({ begin: (callback) => run(async () => callback({})), getSavepoint: () => undefined, body });
    const prepareLeave = (): Leave => {
      const runBeforeTransaction = AsyncLocalStorage.snapshot();
      return (callback) => (isActive() ? runBeforeTransaction(callback) : callback());
    };
    this.runner = new SqlTransactionRunner(
      {
        adapter: 'FencedTransactions',
        router,
        transactionManager: { run: runInTransaction, isActive, prepareLeave },
        dialect,
        query: (sql, values) => query(sql, values),
        supportedOptions: [],
        isHooked: false,
        getPoolSize: () => options.poolSize,
      },
      options,
    );
  }

  assertNotInTransaction(key: string): void {
    this.runner.assertNotInTransaction(key);
  }

  run<T>(lock: Lock, body: () => Promise<T>, options?: TransactionOptions, caller?: TransactionCaller): Promise<T> {
    return this.runner.run(lock, body, options, caller);
  }
}
