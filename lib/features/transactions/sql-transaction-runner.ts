import { MemoryBackend } from '../../backends/memory/index.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { LockManager } from '../../core/lock-manager.js';
import { LockNotAcquiredError } from '../../errors/lock-not-acquired.error.js';
import { BOOLEAN_RULE, isIntegerInRange, type OptionRules } from '../../utils/validate-options.js';
import {
  BaseTransactionRunner,
  type LockedCall,
  RUNNER_OPTION_RULES,
  type TransactionClient,
  type TransactionRunnerOptions,
} from './base-transaction-runner.js';
import { getCauseChain, isDatabaseError } from './database-errors.js';
import { FenceGate } from './fence-gate.js';
import { parseRows } from './fence-row.js';
import {
  createMissingTableError,
  SqlFence,
  FENCE_OPTION_RULES,
  type FenceOptions,
  type FenceQuery,
} from './sql-fence.js';
import { fenceTableSql, type SqlDialect } from './fence.sql.js';
import type { FenceSteps, TransactionScope } from './transaction-scope.js';

/** The options of fenced transactions in an SQL database. */
export interface SqlTransactionOptions extends FenceOptions, TransactionRunnerOptions {
  /**
   * Creates the table of fencing tokens when a transaction finds that the table is missing. The database user needs the
   * privilege to create tables. Default: false.
   */
  readonly createTable?: boolean | undefined;
  /**
   * How many connections the pool of the client has at most. It does not configure the pool: `withoutTransaction` needs
   * it to keep a connection free. Default: read from the client. Where that is not possible, as with Kysely and
   * `FencedTransactions`, a query in `withoutTransaction` fails, and its error asks for this option.
   */
  readonly poolSize?: number | undefined;
}

/** @internal */
export const SQL_OPTION_RULES: OptionRules<SqlTransactionOptions> = {
  ...FENCE_OPTION_RULES,
  ...RUNNER_OPTION_RULES,
  createTable: BOOLEAN_RULE,
  poolSize: ['a whole number from 1', (value) => isIntegerInRange(value, 1)],
};

/** @internal */
export interface SqlClient<Handle> extends TransactionClient<Handle> {
  readonly dialect: SqlDialect;
  /** Runs a statement through the ORM's object for a transaction, or through the plain client without one. */
  readonly query: (sql: string, values: string[], handle?: Handle) => PromiseLike<unknown>;
}

/** How long an SQLite transaction waits for earlier transactions. The value equals the default of `waitMs`. */
const SQLITE_WAIT_MS = 20_000;

/** The statements that show whether two statements use the same connection. SQLite has only one. */
const CONNECTION_ID_SQL: Partial<Record<SqlDialect, string>> = {
  postgres: 'SELECT CAST(pg_backend_pid() AS text) AS id',
  mysql: 'SELECT CAST(CONNECTION_ID() AS CHAR) AS id',
};

/**
 * Fences the transactions of an SQL database. The statements of the fence go through the plain client, like those of
 * the locked code, so each transaction proves that such statements join it.
 *
 * @internal
 */
export class SqlTransactionRunner<Handle> extends BaseTransactionRunner<Handle> {
  /** Provides the lock that serializes SQLite transactions within this process, on a private `MemoryBackend`. */
  private readonly sqliteLocks = new LockManager({ backend: new MemoryBackend(), name: 'sqlite' });
  private readonly gate = new FenceGate();
  private readonly fenceOptions: FenceOptions;
  private isConnectionVerified = false;

  constructor(
    protected override readonly client: SqlClient<Handle>,
    private readonly options: Omit<SqlTransactionOptions, 'dialect'>,
  ) {
    super(client, options);
    this.fenceOptions = { dialect: client.dialect, table: options.table };
  }

  protected runInNewTransaction<T>(call: LockedCall<T>): Promise<T> {
    const run = (): Promise<T> => this.runFenced(call);
    return this.client.dialect === 'sqlite' ? this.runSerialized(call.lock, run) : run();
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

  private async runFenced<T>(call: LockedCall<T>): Promise<T> {
    const { lock } = call;
    const fence = new SqlFence(
      lock,
      this.query,
      this.fenceOptions,
      'Set createTable: true in the adapter or in FencedTransactions',
    );
    await this.retryIfTableMissing(fence, () => fence.raiseShared(() => this.gate.enter(lock)));
    return this.retryOnConflict(
      () => this.retryIfTableMissing(fence, () => this.runAttempt(call, fence)),
      (error) => isDatabaseError(error, 'conflict'),
    );
  }

  private async runAttempt<T>(call: LockedCall<T>, fence: SqlFence): Promise<T> {
    const leaveGate = fence.hasExclusiveKeys ? await this.gate.enter(call.lock) : undefined;
    const steps: FenceSteps<Handle> = {
      enter: async (scope) => {
        await fence.raiseExclusive().finally(leaveGate);
        await this.verifyConnection(scope);
      },
      check: () => fence.checkAll(),
    };
    return this.runInTransaction(call, steps).finally(leaveGate);
  }

  /** Runs a statement of the fence through the plain client. */
  private readonly query: FenceQuery = async (sql, values) => {
    const { scope } = this.client.router;
    const send = (): PromiseLike<unknown> => this.client.query(sql, values);
    return scope === undefined ? send() : this.assertJoins(scope, send);
  };

  /** Checks once that the installed version of the ORM sends a joined statement over the transaction's connection. */
  private async verifyConnection(scope: TransactionScope<Handle>): Promise<void> {
    const { dialect, isHooked, query } = this.client;
    const sql = CONNECTION_ID_SQL[dialect];
    if (this.isConnectionVerified || !isHooked || sql === undefined) return;
    const joined = await this.query(sql, []);
    const own = await scope.send((handle) => query(sql, [], handle));
    if (parseRows(joined).join() !== parseRows(own).join()) throw this.createNotJoinedError();
    this.isConnectionVerified = true;
  }

  /**
   * Runs `attempt`. If the fence finds no table and the `createTable` option is set, this method creates the table and
   * runs `attempt` again. That is safe, because the fence fails before the body runs.
   */
  private async retryIfTableMissing<T>(fence: SqlFence, attempt: () => Promise<T>): Promise<T> {
    try {
      return await attempt();
    } catch (error) {
      const isMissing = getCauseChain(error).some((cause) => cause === fence.missingTableError);
      if (!this.options.createTable || !isMissing) throw error;
    }
    await this.createTable();
    return attempt();
  }

  /** Creates the table inside a transaction, because opening one may select the database or the schema. */
  private async createTable(): Promise<void> {
    const { router, transactionManager, query, dialect } = this.client;
    const sql = fenceTableSql(dialect, this.options.table);
    const create = async (): Promise<unknown> => transactionManager.run(async () => query(sql, [], router.handle));
    try {
      // If several processes create the table at the same time, PostgreSQL rejects all statements but one. The table
      // exists by then, so a second try succeeds.
      await create().catch(create);
    } catch (error) {
      if (!isDatabaseError(error, 'denied')) throw error;
      const advice = 'Grant the user of the database permission to create tables';
      throw createMissingTableError(this.fenceOptions, error, advice);
    }
  }
}
