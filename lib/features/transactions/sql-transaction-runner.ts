import { MemoryBackend } from '../../backends/memory/index.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { LockManager } from '../../core/lock-manager.js';
import { runWithoutDatabase } from '../../core/run-in-transaction.js';
import { LockNotAcquiredError } from '../../errors/lock-not-acquired.error.js';
import { BOOLEAN_RULE, COUNT_RULE, type OptionRules } from '../../utils/validate-options.js';
import {
  BaseTransactionRunner,
  type LockedCall,
  RUNNER_OPTION_RULES,
  type TransactionRunnerOptions,
} from './base-transaction-runner.js';
import { getCauseChain, isDatabaseError } from './database-errors.js';
import { FenceGate } from './fence-gate.js';
import {
  createMissingTableError,
  SqlFence,
  FENCE_OPTION_RULES,
  type FenceOptions,
  type FenceQuery,
} from './sql-fence.js';
import { fenceTableSql, type SqlDialect } from './fence.sql.js';
import type { TransactionHostLike } from './transaction-host.interface.js';

/** The options of fenced transactions in an SQL database. */
export interface SqlTransactionOptions extends FenceOptions, TransactionRunnerOptions {
  /**
   * Creates the table of fencing tokens when a transaction finds that the table is missing. The database user needs the
   * privilege to create tables. Default: false.
   */
  readonly createTable?: boolean | undefined;
  /**
   * How many times a transaction is retried under the same lock if the database reports a serialization failure or a
   * deadlock. Each retry calls the locked method again, so the method must not have side effects outside the database.
   * Default: 0.
   */
  readonly retries?: number | undefined;
}

/** @internal */
export const SQL_OPTION_RULES: OptionRules<SqlTransactionOptions> = {
  ...FENCE_OPTION_RULES,
  ...RUNNER_OPTION_RULES,
  createTable: BOOLEAN_RULE,
  retries: COUNT_RULE,
};

/**
 * How the transaction of one call is opened and fenced.
 *
 * @internal
 */
export interface SqlTransactionPlan {
  readonly dialect: SqlDialect;
  readonly table: string | undefined;
  /** The options of the call, in the form that the ORM takes. */
  readonly libraryOptions: object;
  /** Runs a statement in the transaction of the calling code, or outside a transaction if none is open. */
  readonly query: FenceQuery;
  /** Fails if the ORM tells that `query` would not use a transaction. */
  assertInTransaction?(): Promise<void>;
}

/** How long an SQLite transaction waits for earlier transactions. The value equals the default of `waitMs`. */
const SQLITE_WAIT_MS = 20_000;

/**
 * Fences the transactions of an SQL database.
 *
 * @internal
 */
export class SqlTransactionRunner extends BaseTransactionRunner {
  /** Provides the lock that serializes SQLite transactions within this process, on a private `MemoryBackend`. */
  private readonly sqliteLocks = new LockManager({ backend: new MemoryBackend(), name: 'sqlite' });
  private readonly gate = new FenceGate();

  /** @param createPlan Returns undefined if the ORM is the mock of a test. */
  constructor(
    host: TransactionHostLike,
    private readonly options: SqlTransactionOptions,
    private readonly createPlan: (call: LockedCall<unknown>) => SqlTransactionPlan | undefined,
  ) {
    super(host, options);
  }

  protected async runFenced<T>(call: LockedCall<T>): Promise<T> {
    const plan = this.createPlan(call);
    if (plan === undefined) return runWithoutDatabase(call.lock, call.body);
    const run = (): Promise<T> => this.runWithRetries(call, plan);
    return plan.dialect === 'sqlite' ? this.runSerialized(call.lock, run) : run();
  }

  /**
   * Runs the transaction after all earlier ones have ended. Clients such as TypeORM use a single connection for SQLite,
   * so a concurrent transaction would become part of the transaction that is already open, and would be rolled back
   * with it.
   */
  private async runSerialized<T>(lock: Lock, run: () => Promise<T>): Promise<T> {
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
      return await run();
    } finally {
      await sqliteLock.release();
    }
  }

  private async runWithRetries<T>(call: LockedCall<T>, plan: SqlTransactionPlan): Promise<T> {
    const { lock } = call;
    const fence = new SqlFence(lock, plan.query, plan, 'Set createTable: true in the option transactions');
    await this.retryIfTableMissing(plan, fence, () => fence.raiseShared(() => this.gate.enter(lock)));
    for (let retriesLeft = this.options.retries ?? 0; ; retriesLeft -= 1) {
      try {
        return await this.retryIfTableMissing(plan, fence, () => this.runAttempt(call, plan, fence));
      } catch (error) {
        if (retriesLeft <= 0 || !isDatabaseError(error, 'conflict')) throw error;
      }
    }
  }

  private async runAttempt<T>(call: LockedCall<T>, plan: SqlTransactionPlan, fence: SqlFence): Promise<T> {
    const leaveGate = fence.hasExclusiveKeys ? await this.gate.enter(call.lock) : undefined;
    const enter = async (): Promise<void> => {
      await plan.assertInTransaction?.();
      await fence.raiseExclusive().finally(leaveGate);
    };
    try {
      return await this.runInTransaction(call, plan.libraryOptions, { enter, check: () => fence.checkAll() });
    } finally {
      leaveGate?.();
    }
  }

  /**
   * Runs `attempt`. If the fence finds no table and the `createTable` option is set, this method creates the table and
   * runs `attempt` again. That is safe, because the fence fails before the body runs.
   */
  private async retryIfTableMissing<T>(
    plan: SqlTransactionPlan,
    fence: SqlFence,
    attempt: () => Promise<T>,
  ): Promise<T> {
    try {
      return await attempt();
    } catch (error) {
      const isMissing = getCauseChain(error).some((cause) => cause === fence.missingTableError);
      if (!this.options.createTable || !isMissing) throw error;
    }
    await this.createTable(plan);
    return attempt();
  }

  /** Creates the table inside a transaction, because opening one may select the database or the schema. */
  private async createTable(plan: SqlTransactionPlan): Promise<void> {
    const sql = fenceTableSql(plan.dialect, plan.table);
    const create = async (): Promise<unknown> => this.host.withTransaction({}, () => plan.query(sql, []));
    try {
      // If several processes create the table at the same time, PostgreSQL rejects all statements but one. The table
      // exists by then, so a second try succeeds.
      await create().catch(create);
    } catch (error) {
      if (!isDatabaseError(error, 'denied')) throw error;
      throw createMissingTableError(plan, error, 'Grant the user of the database permission to create tables');
    }
  }
}
