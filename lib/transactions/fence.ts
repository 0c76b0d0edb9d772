import { randomUUID } from 'node:crypto';
import { INTERNALS } from '../core/internals.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { LockLostError } from '../errors/lock-lost.error.js';
import { quote, formatValue } from '../errors/messages.js';
import type { Lock } from '../core/lock.interface.js';
import { isDatabaseError } from './database-errors.js';
import {
  DEFAULT_TABLE,
  type FenceSql,
  createFenceSql,
  fenceTableSql,
  type SqlDialect,
  encodeKey,
} from './fence.sql.js';

/**
 * Runs a statement in the open transaction, and returns the result of the database client. For a SELECT, that result
 * must contain the rows. `values` are bound in order to the parameters of the statement, which are `$1`, `$2` and so on
 * for PostgreSQL, and `?` for the other databases.
 */
export type Query = (sql: string, values: string[]) => Promise<unknown>;

/** Options of `fence` and FencedTransactions. */
export interface FenceOptions {
  /** The kind of database. Default: `'postgres'`. */
  readonly dialect?: SqlDialect | undefined;
  /** The table of fencing tokens, as `fenceTableSql` creates it. Default: `'nestjs_locked_fences'`. */
  readonly table?: string | undefined;
}

/**
 * Makes a transaction safe even if its lock is lost. With an exclusive lock, call `fence` as the first statement of the
 * transaction:
 *
 * ```ts
 * await fence(lock, (sql, values) => transaction.query(sql, values));
 * ```
 *
 * `fence` stores the lock's fencing token in a row for the key. From then on, the database rejects any transaction with
 * an older token, and the row lock makes transactions for the same key wait for each other. Fencing costs one
 * statement.
 *
 * With a shared lock, call `fence` before the transaction begins, and again as the last statement of the transaction.
 * Transactions with shared locks then do not wait for each other.
 *
 * Only transactions that call `fence` are protected. With an exclusive lock, `fence` must be the first statement,
 * because under REPEATABLE READ an earlier statement would take the snapshot before the previous holder has committed.
 *
 * @throws LockLostError with the reason `'fenced'` if a later holder has already stored its token. Roll back the
 * transaction in that case.
 * @throws LockConfigError if the table does not exist. The message contains the statement that creates it.
 */
export async function fence(lock: Lock, query: Query, options: FenceOptions = {}): Promise<void> {
  const fence = new Fence(lock, query, options);
  await fence.raiseExclusive();
  await fence.raiseShared();
  await fence.checkSharedTokensAndLockRows();
}

/**
 * Creates the error for a database that does not have the table of fencing tokens.
 *
 * @internal
 */
export function createMissingTableError(options: FenceOptions, advice: string, cause: unknown): LockConfigError {
  const { dialect = 'postgres', table = DEFAULT_TABLE } = options;
  return new LockConfigError(
    `The table ${table} for fencing tokens does not exist. ${advice}, ` +
      'or run the result of fenceTableSql() in a migration: ' +
      fenceTableSql(dialect, table),
    undefined,
    { cause },
  );
}

type KeyTokenPairs = readonly (readonly [encodedKey: string, token: bigint])[];
type KeyValuePairs = readonly (readonly [encodedKey: string, value: bigint | string])[];

/**
 * Runs the fencing statements for one lock. The methods with `Exclusive` in their name handle the keys that are locked
 * exclusively, and the methods with `Shared` in their name handle all other keys. A method does nothing if the lock has
 * no such keys.
 *
 * @internal
 */
export class Fence {
  private readonly sql: FenceSql;
  private readonly exclusiveTokens: KeyTokenPairs;
  private readonly sharedTokens: KeyTokenPairs;
  /** Distinguishes the rows that this fence wrote from those of an earlier transaction under the same lock. */
  private readonly writerId = randomUUID();
  /** The error that `raiseExclusive` or `raiseShared` threw because the table does not exist. */
  missingTableError: LockConfigError | undefined;

  constructor(
    private readonly lock: Lock,
    private readonly query: Query,
    private readonly options: FenceOptions,
  ) {
    const { dialect = 'postgres', table = DEFAULT_TABLE } = options;
    this.sql = createFenceSql(dialect, table);
    // Sort the keys, so that all transactions lock their rows in the same order and cannot deadlock.
    const getTokens = (isExclusive: boolean): KeyTokenPairs =>
      [...lock.fencingTokens]
        .filter(([key]) => (lock[INTERNALS].getMaxHolders(key) === 1) === isExclusive)
        .map(([key, token]) => [encodeKey(key), token] as const)
        .toSorted(([a], [b]) => (a < b ? -1 : 1));
    this.exclusiveTokens = getTokens(true);
    this.sharedTokens = getTokens(false);
  }

  /**
   * Stores the exclusive tokens. This must be the first statement of the transaction. Later transactions for the same
   * keys wait until this transaction commits.
   */
  async raiseExclusive(): Promise<void> {
    if (this.exclusiveTokens.length === 0) return;
    const values = this.exclusiveTokens.flatMap(([key, token]) => [
      key,
      `${token}`,
      this.writerId,
      key,
      `${token - 1n}`,
    ]);
    try {
      await this.query(this.sql.raiseExclusive(this.exclusiveTokens.length), values);
    } catch (error) {
      throw isDatabaseError(error, 'staleToken') ? this.createFencedError(error) : this.translateError(error);
    }
  }

  /**
   * Stores the shared tokens, so that the database rejects earlier exclusive holders. Call this method before the
   * transaction begins, because inside the transaction the rows would stay locked until the commit. The write is
   * skipped if another caller that shares the claim has already stored the token in this database.
   */
  async raiseShared(): Promise<void> {
    try {
      if ((await this.countRows(this.sql.findRaisedRows, this.sharedTokens)) === 2 * this.sharedTokens.length) return;
      const values = this.sharedTokens.flatMap(([key, token]) => [key, '0', this.writerId, key, `${token}`]);
      await this.query(this.sql.raiseShared(this.sharedTokens.length), values);
    } catch (error) {
      throw this.translateError(error);
    }
  }

  /**
   * Fails if a later exclusive holder has stored its token for one of the shared keys. Otherwise locks the exclusive
   * rows of those keys, so that later exclusive holders wait for the commit. This must be the last statement of the
   * transaction.
   */
  async checkSharedTokensAndLockRows(): Promise<void> {
    if ((await this.countRows(this.sql.lockExclusiveRows, this.sharedTokens)) < this.sharedTokens.length)
      throw this.createFencedError();
  }

  /** Fails if the database has rolled back the write of `raiseExclusive`. */
  async checkExclusiveNotRolledBack(): Promise<void> {
    const raised = this.exclusiveTokens.map(([key]) => [key, this.writerId] as const);
    if ((await this.countRows(this.sql.findRowsByWriter, raised)) < raised.length) throw this.createRolledBackError();
  }

  /**
   * Runs the final checks of a transaction. These checks also detect a transaction body that caught a database error
   * and continued:
   * - After an error, PostgreSQL rejects all further statements, including these checks. A commit would silently become
   *   a rollback, which most clients do not report.
   * - After a deadlock, MySQL has rolled back the write of `raiseExclusive`, and runs further statements outside a
   *   transaction. This case cannot be detected for shared locks.
   */
  async checkAll(): Promise<void> {
    try {
      await this.checkExclusiveNotRolledBack();
      await this.checkSharedTokensAndLockRows();
    } catch (error) {
      throw isDatabaseError(error, 'aborted') ? this.createRolledBackError(error) : error;
    }
  }

  /** Runs a SELECT for the keys, and returns the number of rows. */
  private async countRows(buildSql: (keyCount: number) => string, values: KeyValuePairs): Promise<number> {
    if (values.length === 0) return 0;
    return getRowCount(await this.query(buildSql(values.length), values.flat().map(String)));
  }

  /** Converts the database's error for a missing table to a LockConfigError. Returns other errors unchanged. */
  private translateError(error: unknown): unknown {
    if (!isDatabaseError(error, 'missingTable')) return error;
    return (this.missingTableError = createMissingTableError(
      this.options,
      'Set createTable: true in FencedTransactions',
      error,
    ));
  }

  private createRolledBackError(cause?: unknown): LockConfigError {
    return new LockConfigError(
      `The transaction of lock ${quote(this.lock.key)} was undone by the database because a statement failed, ` +
        'but the method caught that error and returned. Let the error pass, ' +
        'or run the statement in a nested transaction (a savepoint).',
      this.lock.key,
      { cause },
    );
  }

  private createFencedError(cause?: unknown): LockLostError {
    return Object.assign(new LockLostError(this.lock.key, 'fenced'), { cause });
  }
}

/**
 * Returns the number of rows in the result of a SELECT. Depending on the client, the result is an array of rows, an
 * object with a `rows` property, or a tuple of the rows and metadata.
 */
function getRowCount(result: unknown): number {
  const rows: unknown = Array.isArray(result) ? result : (result as { readonly rows?: unknown } | undefined)?.rows;
  if (!Array.isArray(rows)) {
    throw new LockConfigError(
      `FencedTransactions and fence: query must return the rows of a SELECT, not ${formatValue(result)}`,
    );
  }
  return Array.isArray(rows[0]) ? rows[0].length : rows.length;
}
