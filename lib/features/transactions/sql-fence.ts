import { randomUUID } from 'node:crypto';
import { INTERNALS } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { LockLostError } from '../../errors/lock-lost.error.js';
import { quote } from '../../errors/messages.js';
import { isName, type OptionRules } from '../../utils/validate-options.js';
import { isDatabaseError } from './database-errors.js';
import { type FenceRow, parseFenceRows, parseRows } from './fence-row.js';
import {
  DEFAULT_TABLE,
  type FenceSql,
  createFenceSql,
  fenceTableSql,
  type SqlDialect,
  encodeKey,
} from './fence.sql.js';

/**
 * Runs a statement in the open transaction, and returns the result of the database client. That result must contain the
 * rows of a SELECT, on PostgreSQL also those of `INSERT … RETURNING`, and on MySQL those of SHOW. `values` are bound in
 * order to the parameters of the statement, which are `$1`, `$2` and so on for PostgreSQL, and `?` elsewhere.
 */
export type FenceQuery = (sql: string, values: string[]) => Promise<unknown>;

/** Options of `fence(lock, query)` and FencedTransactions. */
export interface FenceOptions {
  /** The kind of database. Default: `'postgres'`. */
  readonly dialect?: SqlDialect | undefined;
  /** The table of fencing tokens, as `fenceTableSql` creates it. Default: `'nestjs_locked_fences'`. */
  readonly table?: string | undefined;
}

/** @internal */
export const FENCE_OPTION_RULES: OptionRules<FenceOptions> = {
  dialect: [
    "'postgres', 'mysql' or 'sqlite'",
    (value) => value === 'postgres' || value === 'mysql' || value === 'sqlite',
  ],
  table: ['the name of a table', isName],
};

/**
 * Creates the error for a database that does not have the table of fencing tokens.
 *
 * @param alternative What the user can do in place of the migration, if anything.
 * @internal
 */
export function createMissingTableError(options: FenceOptions, cause: unknown, alternative?: string): LockConfigError {
  const { dialect = 'postgres', table = DEFAULT_TABLE } = options;
  const advice = alternative === undefined ? 'Run' : `${alternative}, or run`;
  return new LockConfigError(
    `The table ${table} for fencing tokens does not exist. ${advice} the result of fenceTableSql() in a migration: ` +
      fenceTableSql(dialect, table),
    undefined,
    { cause },
  );
}

/**
 * Creates the error for a transaction that the fence has refused. If the lock still counts as held, a later holder is
 * an unlikely cause, so the message names the others.
 *
 * @internal
 */
export function createFencedError(lock: Lock): LockLostError {
  if (!lock.held) return new LockLostError(lock.key, 'fenced');
  const description =
    'the database has a larger fencing token for this key, although this process still held the lock. ' +
    'The transaction was rolled back. The likely cause is that two lock namespaces, such as staging and production, ' +
    'share one table of fencing tokens, or that the locks have moved to another backend. ' +
    'Give each namespace its own table. After a move, stop all replicas, and then empty the table. ' +
    'Otherwise, the lock was just taken away.';
  return new LockLostError(lock.key, 'fenced', description);
}

type KeyTokenPairs = readonly (readonly [encodedKey: string, token: bigint])[];
/** The tokens that a fence writes to the two rows of a key. */
type RowTokens = readonly [encodedKey: string, exclusive: bigint, shared: bigint];

/** Without strict mode, MySQL shortens a value that does not fit into its column, and reports no error. */
const NOT_STORED = 'it did not store the values that were written (a column is too narrow, or the primary key differs)';

/**
 * Runs the fencing statements for one lock. The methods with `Exclusive` in their name handle the keys that are locked
 * exclusively, and the methods with `Shared` in their name handle all other keys. A method does nothing if the lock has
 * no such keys.
 *
 * Each transaction verifies the table by the rows that it reads back, so no result is cached. A migration may change
 * the table at any time, and each tenant may have a table of its own.
 *
 * @internal
 */
export class SqlFence {
  private readonly sql: FenceSql;
  private readonly exclusiveTokens: KeyTokenPairs;
  private readonly sharedTokens: KeyTokenPairs;
  /** Distinguishes the rows that this fence wrote from those of an earlier transaction under the same lock. */
  private readonly writerId = randomUUID();
  /** The error that `raiseExclusive` or `raiseShared` threw because the table does not exist. */
  missingTableError: LockConfigError | undefined;

  constructor(
    private readonly lock: Lock,
    private readonly query: FenceQuery,
    private readonly options: FenceOptions,
    private readonly alternativeToMigration?: string,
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

  get hasExclusiveKeys(): boolean {
    return this.exclusiveTokens.length > 0;
  }

  /**
   * Stores the exclusive tokens. This must be the first statement of the transaction. Later transactions for the same
   * keys wait until this transaction commits.
   */
  async raiseExclusive(): Promise<void> {
    const tokens = this.exclusiveTokens;
    if (tokens.length === 0) return;
    // The shared row may already contain any token before the exclusive one.
    const raised = tokens.map(([key, token]) => [key, token, token - 1n] as const);
    try {
      const result = await this.upsert(this.sql.raiseExclusive, raised);
      const { findRaisedRows } = this.sql;
      const rows = findRaisedRows === undefined ? parseFenceRows(result) : await this.select(findRaisedRows, tokens);
      if (this.options.dialect === 'mysql') this.assertValidEngine(await this.readEngine());
      this.assertValidRows(rows, tokens);
      const isStored =
        rows.every(({ writer }) => writer === this.writerId) && hasTokens(rows, raised, (stored, own) => stored >= own);
      if (!isStored) throw this.createUnsafeTableError(NOT_STORED);
      if (!hasTokens(rows, raised, (stored, own) => stored === own)) throw createFencedError(this.lock);
    } catch (error) {
      throw this.translateError(error);
    }
  }

  /**
   * Stores the shared tokens, so that the database rejects earlier exclusive holders. Call this method before the
   * transaction begins, because inside the transaction the rows would stay locked until the commit. The write is
   * skipped if another caller that shares the claim has already stored the token in this database.
   *
   * @param enterGate Is awaited before the write, which may have to wait. Its result is called after the write.
   */
  async raiseShared(enterGate?: () => Promise<() => void>): Promise<void> {
    const tokens = this.sharedTokens;
    const raised = tokens.map(([key, token]) => [key, 0n, token] as const);
    const isStored = async (): Promise<boolean> => {
      const rows = await this.select(this.sql.findRows, tokens);
      this.assertValidRows(rows, tokens);
      return hasTokens(rows, raised, (stored, own) => stored >= own);
    };
    try {
      if (await isStored()) return;
      const leaveGate = await enterGate?.();
      await this.upsert(this.sql.raiseShared, raised).finally(leaveGate);
      if (!(await isStored())) throw this.createUnsafeTableError(NOT_STORED);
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
    const rows = await this.select(this.sql.lockExclusiveRows, this.sharedTokens);
    this.assertValidRows(rows, this.sharedTokens);
    const isCurrent = this.sharedTokens.every(([key, token]) =>
      rows.some((row) => row.encodedKey === key && BigInt(row.token) < token),
    );
    if (!isCurrent) throw createFencedError(this.lock);
  }

  /** Fails if the database has rolled back the write of `raiseExclusive`. */
  private async checkExclusiveNotRolledBack(): Promise<void> {
    const rows = await this.select(this.sql.findRowsByWriter, this.exclusiveTokens, this.writerId);
    if (rows.length < this.exclusiveTokens.length) throw this.createRolledBackError();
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

  /** Writes both rows of each key, and returns the result of the client. */
  private async upsert(buildSql: (keyCount: number) => string, raised: readonly RowTokens[]): Promise<unknown> {
    const { writerId } = this;
    const values = raised.flatMap(([key, exclusive, shared]) => [key, exclusive, writerId, key, shared, writerId]);
    // On MySQL, the statement inserts one row twice, so that a table without its primary key is noticed.
    const repeatedRowValues = this.options.dialect === 'mysql' ? [values[0], writerId] : [];
    return this.query(buildSql(raised.length), [...values, ...repeatedRowValues].map(String));
  }

  /** Runs a SELECT whose parameters are each key, followed by `values`. */
  private async select(
    buildSql: (keyCount: number) => string,
    tokens: KeyTokenPairs,
    ...values: string[]
  ): Promise<FenceRow[]> {
    if (tokens.length === 0) return [];
    const parameters = tokens.flatMap(([key]) => [key, ...values]);
    return parseFenceRows(await this.query(buildSql(tokens.length), parameters));
  }

  /**
   * Returns the storage engine of a table of MySQL. It must run in a transaction, and does not begin its snapshot, as a
   * query of `information_schema` would in MySQL 8.
   */
  private async readEngine(): Promise<string> {
    const read = async (): Promise<string | undefined> => {
      const rows = parseRows(await this.query(`SHOW CREATE TABLE ${this.options.table ?? DEFAULT_TABLE}`, []));
      return /^\) .*?ENGINE=(\w+)/m.exec(rows.join())?.[1];
    };
    const engine = await read();
    if (engine !== undefined) return engine;
    // The SQL mode ANSI hides the engine.
    await this.query("SET @nestjs_locked_sql_mode = @@sql_mode, sql_mode = ''", []);
    return (await read().finally(() => this.query('SET sql_mode = @nestjs_locked_sql_mode', []))) ?? 'unknown';
  }

  private assertValidEngine(engine: string): void {
    if (engine !== 'InnoDB') throw this.createUnsafeTableError(`its storage engine is ${engine} instead of InnoDB`);
  }

  /** Fails if the rows that were read for these keys show that the table cannot refuse a late transaction. */
  private assertValidRows(rows: readonly FenceRow[], tokens: KeyTokenPairs): void {
    const keys = new Set(tokens.map(([key]) => key));
    for (const { encodedKey, token, engine } of rows) {
      if (engine !== undefined) this.assertValidEngine(engine);
      if (!keys.has(encodedKey)) throw this.createUnsafeTableError('its column lock_key confuses different keys');
      if (!/^\d+$/.test(token)) throw this.createUnsafeTableError('its column token is not a bigint');
    }
    if (new Set(rows.map(({ encodedKey, mode }) => `${encodedKey} ${mode}`)).size < rows.length)
      throw this.createUnsafeTableError('its primary key is not (lock_key, mode)');
  }

  /** Converts the errors for a missing, changed or forbidden table to LockConfigError. Returns others unchanged. */
  private translateError(error: unknown): unknown {
    if (isDatabaseError(error, 'changedTable'))
      return this.createUnsafeTableError('its columns or its primary key have been changed', error);
    if (isDatabaseError(error, 'denied')) {
      return new LockConfigError(
        `The user of the database may not use the table ${this.options.table ?? DEFAULT_TABLE} for fencing tokens. ` +
          'Grant it SELECT, INSERT and UPDATE on the table, and exempt it from any row-level security there.',
        this.lock.key,
        { cause: error },
      );
    }
    if (!isDatabaseError(error, 'missingTable')) return error;
    return (this.missingTableError = createMissingTableError(this.options, error, this.alternativeToMigration));
  }

  private createUnsafeTableError(problem: string, cause?: unknown): LockConfigError {
    const { dialect = 'postgres', table = DEFAULT_TABLE } = this.options;
    return new LockConfigError(
      `The table ${table} for fencing tokens cannot protect lock ${quote(this.lock.key)}, because ${problem}. ` +
        'Exclude the table from the schema of your ORM. Keep its rows, and alter it to match fenceTableSql(): ' +
        fenceTableSql(dialect, table),
      this.lock.key,
      { cause },
    );
  }

  private createRolledBackError(cause?: unknown): LockConfigError {
    return new LockConfigError(
      `The transaction of lock ${quote(this.lock.key)} was undone by the database because a statement failed, ` +
        'but the method or a listener caught that error. Let the error pass, ' +
        'or run the statement in an inner transaction (a savepoint).',
      this.lock.key,
      { cause },
    );
  }
}

/** Returns whether both rows of each key exist, with tokens that `matches` accepts. */
function hasTokens(
  rows: readonly FenceRow[],
  raised: readonly RowTokens[],
  matches: (stored: bigint, own: bigint) => boolean,
): boolean {
  const storedTokens = new Map(rows.map(({ encodedKey, mode, token }) => [`${encodedKey} ${mode}`, BigInt(token)]));
  const hasToken = (key: string, mode: string, own: bigint): boolean => {
    const stored = storedTokens.get(`${key} ${mode}`);
    return stored !== undefined && matches(stored, own);
  };
  return raised.every(
    ([key, exclusive, shared]) => hasToken(key, 'exclusive', exclusive) && hasToken(key, 'shared', shared),
  );
}
