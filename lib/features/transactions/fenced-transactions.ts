import type { TransactionOptions, TransactionRunner } from '../../core/api/lock-options.interface.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { FUNCTION_RULE, type OptionRules, requireOption, validateOptions } from '../../utils/validate-options.js';
import { assertSupportedOptions } from './base-transaction-runner.js';
import type { FenceQuery } from './sql-fence.js';
import { SQL_OPTION_RULES, type SqlTransactionOptions, SqlTransactionRunner } from './sql-transaction-runner.js';
import type { TransactionHostLike } from './transaction-host.interface.js';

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
 * Creates the `transactions` option of LockModule for an SQL library that propagates its transactions, and whose
 * objects `fromTransactionHost` does not recognize. Calls with `transaction: true` go through the same steps as there.
 *
 * The class cannot verify that `query` uses the transaction that `run` has opened. It does not know the options of the
 * library either, so it refuses calls with `isolationLevel` or `timeoutMs`.
 *
 * @throws LockConfigError if an option is invalid.
 */
export class FencedTransactions implements TransactionRunner {
  private readonly runner: TransactionRunner;

  constructor(options: FencedTransactionsOptions) {
    validateOptions(options, OPTION_RULES, 'FencedTransactions');
    const { run, query, isActive, dialect = 'postgres', table } = options;
    const host: TransactionHostLike = {
      tx: undefined,
      withTransaction: (_, body) => run(body),
      isTransactionActive: isActive,
    };
    this.runner = new SqlTransactionRunner(host, options, (call) => {
      assertSupportedOptions(call, [], 'FencedTransactions');
      return { dialect, table, libraryOptions: {}, query };
    });
  }

  assertNotInTransaction(key: string): void {
    this.runner.assertNotInTransaction(key);
  }

  run<T>(lock: Lock, body: () => Promise<T>, options?: TransactionOptions): Promise<T> {
    return this.runner.run(lock, body, options);
  }
}
