import type { Lock } from '../../core/api/lock.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote } from '../../errors/messages.js';
import type { SqlClient } from './clients/sql-client.interface.js';
import { isDatabaseError } from './database-errors.js';
import { createFencedError } from './fence-errors.js';
import type { SqlDialect } from './fence.types.js';
import { parseRows } from './parse-rows.js';
import {
  buildRaiseSql,
  buildRaiseWithTimeoutSql,
  buildSelectSql,
  encodeKey,
  fenceTableSql,
  MYSQL_TIMEOUT_SQL,
} from './statements.js';

/** Without strict mode, MySQL shortens a value that does not fit into its column, and reports no error. */
const NOT_STORED = 'it did not store the values that were written (a column is too narrow, or the primary key differs)';
/** These patterns match the result of SHOW CREATE TABLE. */
const ENGINE = /^\) .*?ENGINE=(\w+)/m;
const PRIMARY_KEY = /^ *PRIMARY KEY \([`"]?lock_key\b[^,\n]*\)/im;

/** @internal */
export type KeyTokenPairs = readonly (readonly [key: string, token: bigint])[];

/**
 * The table of fencing tokens, as the transaction of one lock sees it.
 *
 * Each write verifies the table by what it reads back, so no result is cached. A migration may change the table at any
 * time, and each tenant may have a table of its own.
 *
 * @internal
 */
export class TokenTable {
  constructor(
    private readonly lock: Lock,
    private readonly client: SqlClient,
    private readonly dialect: SqlDialect,
    private readonly name: string,
  ) {}

  /** @throws LockConfigError if the client is in no transaction. */
  async assertInTransaction(): Promise<void> {
    try {
      if (!(await this.client.isInTransaction(this.name))) throw this.createNoTransactionError();
    } catch (error) {
      throw this.translateError(error);
    }
  }

  /**
   * Stores the tokens, and locks their rows until the transaction ends. It waits for a transaction that has a row.
   *
   * @throws LockLostError if a row has a larger token.
   */
  raise(tokens: KeyTokenPairs): Promise<void> {
    return this.write(buildRaiseSql(this.dialect, this.name, tokens.length), tokens);
  }

  /** Works like `raise`, but fails with the lock timeout of the database after `FENCE_TIMEOUT_MS`. */
  async raiseWithTimeout(tokens: KeyTokenPairs): Promise<void> {
    if (this.dialect === 'postgres') return this.write(buildRaiseWithTimeoutSql(this.name, tokens.length), tokens);
    // SQLite has one writer at a time in any case, and its busy timeout ends the wait.
    if (this.dialect === 'sqlite') return this.raise(tokens);
    const restore = (): Promise<unknown> => this.client.query(MYSQL_TIMEOUT_SQL.restore, []);
    await this.client.query(MYSQL_TIMEOUT_SQL.set, []);
    try {
      await this.raise(tokens);
    } catch (error) {
      // If the connection is broken, the first error has the cause.
      await restore().catch(() => undefined);
      throw error;
    }
    await restore();
  }

  /** Returns whether a lock timeout undoes only its statement, so that the transaction can repeat it. */
  async canRetryAfterTimeout(): Promise<boolean> {
    if (this.dialect !== 'mysql') return false;
    const sql = "SELECT IF(@@innodb_rollback_on_timeout, 'transaction', 'statement') AS undone";
    return parseRows(await this.client.query(sql, [])).join() === 'statement';
  }

  private async write(sql: string, tokens: KeyTokenPairs): Promise<void> {
    const { client, dialect } = this;
    const written = new Map(tokens.map(([key, token]) => [encodeKey(key), token]));
    try {
      let result = await client.query(sql, [...written].flat().map(String));
      if (client.wasAutocommitted?.(result)) throw this.createNoTransactionError();
      if (dialect === 'mysql') await this.verifyDefinition();
      if (dialect !== 'postgres') {
        result = await client.query(buildSelectSql(dialect, this.name, written.size), [...written.keys()]);
      }
      this.verifyRows(parseRows(result), written);
    } catch (error) {
      throw this.translateError(error);
    }
  }

  /** Fails unless the table has exactly the tokens that were written. */
  private verifyRows(rows: readonly string[][], written: ReadonlyMap<string, bigint>): void {
    const differences = rows.map(([key = '', digits = '']) => {
      const token = written.get(key);
      if (token === undefined) throw this.createUnsafeTableError('its column lock_key confuses different keys');
      if (!/^\d+$/.test(digits)) throw this.createUnsafeTableError('its column token is not a bigint');
      return BigInt(digits) - token;
    });
    if (rows.length !== written.size || differences.some((difference) => difference < 0n))
      throw this.createUnsafeTableError(NOT_STORED);
    if (differences.some((difference) => difference > 0n)) throw createFencedError(this.lock);
  }

  /**
   * Fails if a table of MySQL has no row locks, or may have two rows for a key. The definition cannot change before the
   * commit, because ALTER TABLE waits for each transaction that has used the table.
   */
  private async verifyDefinition(): Promise<void> {
    const definition = await this.readDefinition();
    const engine = ENGINE.exec(definition)?.[1] ?? 'unknown';
    if (engine !== 'InnoDB') throw this.createUnsafeTableError(`its storage engine is ${engine} instead of InnoDB`);
    if (!PRIMARY_KEY.test(definition)) throw this.createUnsafeTableError('its primary key is not lock_key');
  }

  /** In MySQL 8, a query of `information_schema` would begin the snapshot of the transaction, and SHOW does not. */
  private async readDefinition(): Promise<string> {
    const { client } = this;
    const read = async (): Promise<string> =>
      parseRows(await client.query(`SHOW CREATE TABLE ${this.name}`, [])).join();
    const definition = await read();
    if (ENGINE.test(definition)) return definition;
    // The SQL mode ANSI hides the engine.
    await client.query("SET @nestjs_locked_sql_mode = @@sql_mode, sql_mode = ''", []);
    return read().finally(() => client.query('SET sql_mode = @nestjs_locked_sql_mode', []));
  }

  /** Converts the errors for a missing, changed or forbidden table to LockConfigError. Returns others unchanged. */
  private translateError(cause: unknown): unknown {
    if (isDatabaseError(cause, 'changedTable'))
      return this.createUnsafeTableError('its columns or its primary key have been changed', cause);
    if (isDatabaseError(cause, 'denied')) {
      return new LockConfigError(
        `The user of the database may not use the table ${this.name} for fencing tokens. ` +
          'Grant it SELECT, INSERT and UPDATE on the table, and exempt it from any row-level security there.',
        this.lock.key,
        { cause },
      );
    }
    if (!isDatabaseError(cause, 'missingTable')) return cause;
    return new LockConfigError(
      `The table ${this.name} for fencing tokens does not exist. Run the result of fenceTableSql() in a migration: ` +
        fenceTableSql(this.dialect, this.name),
      undefined,
      { cause },
    );
  }

  private createNoTransactionError(): LockConfigError {
    const message = `fence() needs an open transaction, or it protects nothing. Pass ${this.client.expected}.`;
    return new LockConfigError(message, this.lock.key);
  }

  private createUnsafeTableError(problem: string, cause?: unknown): LockConfigError {
    return new LockConfigError(
      `The table ${this.name} for fencing tokens cannot protect lock ${quote(this.lock.key)}, because ${problem}. ` +
        'Exclude the table from the schema of your ORM. Keep its rows, and alter it to match fenceTableSql(): ' +
        fenceTableSql(this.dialect, this.name),
      this.lock.key,
      { cause },
    );
  }
}
