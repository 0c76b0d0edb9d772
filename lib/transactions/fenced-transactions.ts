import { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import type { Lock } from '../core/lock.interface.js';
import { LockManager } from '../core/lock-manager.js';
import { assertKnownOptions } from '../core/utils/validate-options.js';
import { MemoryBackend } from '../backends/memory/index.js';
import { assertOption, BaseTransactionRunner, type TransactionRunnerOptions } from './base-transaction-runner.js';
import { getCauseChain, isDatabaseError } from './database-errors.js';
import { Fence, type FenceOptions, createMissingTableError, type Query } from './fence.js';
import { fenceTableSql } from './fence.sql.js';

/** Options of FencedTransactions. The options connect the class to the transaction handling of your application. */
export interface FencedTransactionsOptions extends FenceOptions, TransactionRunnerOptions {
  /** Runs `body` in a new transaction. It must commit if `body` resolves, and roll back if `body` rejects. */
  readonly run: <T>(body: () => Promise<T>) => Promise<T>;
  /** Runs a statement in the transaction of the calling code, or outside a transaction if none is open. */
  readonly query: Query;
  /**
   * Returns whether the calling code is inside an open transaction. Concurrent transactions of other code do not count.
   * After a transaction has ended, the function must return false. This also applies in code that the transaction
   * started and did not await, such as an event listener.
   */
  readonly isActive: () => boolean;
  /**
   * Creates the table of fencing tokens when a transaction finds that the table is missing. The database user needs the
   * privilege to create tables. Default: false.
   */
  readonly createTable?: boolean | undefined;
}

/** How long an SQLite transaction waits for earlier transactions. The value equals the default of `waitMs`. */
const SQLITE_WAIT_MS = 20_000;

const KNOWN_OPTIONS: Record<keyof FencedTransactionsOptions, true> = {
  run: true,
  query: true,
  isActive: true,
  dialect: true,
  table: true,
  retries: true,
  createTable: true,
  insideTransaction: true,
};

/**
 * Runs locked code in database transactions that stay correct even if the lock is lost. Pass it to LockModule as the
 * `transactions` option, and set `transaction: true` in `@Locked` or `run`. An adapter such as `fromTypeOrm` creates it
 * for an ORM. Call the constructor only for a library that has no adapter.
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
export class FencedTransactions extends BaseTransactionRunner {
  /** Provides the lock that serializes SQLite transactions within this process, on a private `MemoryBackend`. */
  private readonly sqliteLocks = new LockManager({ backend: new MemoryBackend(), name: 'sqlite' });

  constructor(private readonly options: FencedTransactionsOptions) {
    assertKnownOptions(options, KNOWN_OPTIONS);
    super(options);
    const { dialect = 'postgres' } = options;
    for (const name of ['run', 'query', 'isActive'] as const)
      assertOption(name, typeof options[name] === 'function', 'a function');
    assertOption('dialect', ['postgres', 'mysql', 'sqlite'].includes(dialect), "'postgres', 'mysql' or 'sqlite'");
  }

  /** @internal */
  protected isActive(): boolean {
    return this.options.isActive();
  }

  /** @internal */
  protected runInNewTransaction<T>(lock: Lock, body: () => Promise<T>): Promise<T> {
    return this.options.dialect === 'sqlite' ? this.runSerialized(lock, body) : this.runTransaction(lock, body);
  }

  /**
   * Runs the transaction after all earlier ones have ended. Clients such as TypeORM use a single connection for SQLite,
   * so a concurrent transaction would become part of the transaction that is already open, and would be rolled back
   * with it.
   */
  private async runSerialized<T>(lock: Lock, body: () => Promise<T>): Promise<T> {
    const sqliteLock = await this.sqliteLocks.tryAcquire('transaction', {
      waitMs: SQLITE_WAIT_MS,
      signal: lock.signal,
    });
    if (sqliteLock === null) {
      const advice =
        'SQLite runs one transaction at a time, and an earlier one has not ended. ' +
        'Its method may hang, or wait for this call.';
      throw new LockNotAcquiredError(lock.key, { waitedMs: SQLITE_WAIT_MS, ahead: 1, advice });
    }
    try {
      return await this.runTransaction(lock, body);
    } finally {
      await sqliteLock.release();
    }
  }

  private async runTransaction<T>(lock: Lock, body: () => Promise<T>): Promise<T> {
    const { run, query } = this.options;
    const fence = new Fence(lock, query, this.options);
    await this.retryIfTableMissing(fence, () => fence.raiseShared());
    const fencedBody = async (): Promise<T> => {
      await fence.raiseExclusive();
      const value = await this.runBody(lock, body);
      await fence.checkAll();
      await this.confirmLock(lock);
      return value;
    };
    return this.retryOnConflict(
      () => this.retryIfTableMissing(fence, () => run(fencedBody)),
      (error) => isDatabaseError(error, 'conflict'),
    );
  }

  /**
   * Runs `attempt`. If the fence finds no table and the `createTable` option is set, this method creates the table and
   * runs `attempt` again. That is safe, because the fence fails before the body runs.
   */
  private async retryIfTableMissing<T>(fence: Fence, attempt: () => Promise<T>): Promise<T> {
    try {
      return await attempt();
    } catch (error) {
      const isMissing = getCauseChain(error).some((cause) => cause === fence.missingTableError);
      if (!this.options.createTable || !isMissing) throw error;
    }
    await this.createTable();
    return attempt();
  }

  /** Creates the table inside a transaction, because the `run` option may select the database or the schema. */
  private async createTable(): Promise<void> {
    const { run, query, dialect = 'postgres', table } = this.options;
    const create = (): Promise<unknown> => run(() => query(fenceTableSql(dialect, table), []));
    try {
      // If several processes create the table at the same time, PostgreSQL rejects all statements but one. The table
      // exists by then, so a second try succeeds.
      await create().catch(create);
    } catch (error) {
      if (!isDatabaseError(error, 'denied')) throw error;
      throw createMissingTableError(this.options, 'Grant the user of the database permission to create tables', error);
    }
  }
}
