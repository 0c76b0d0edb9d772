import { randomUUID } from 'node:crypto';
import { INTERNALS } from '../core/internals.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { LockLostError } from '../errors/lock-lost.error.js';
import { quote, show } from '../errors/messages.js';
import type { Lock } from '../core/lock.interface.js';
import { says } from './database-errors.js';
import { DEFAULT_TABLE, type FenceSql, fenceSql, fenceTableSql, type SqlDialect, storedKey } from './fence.sql.js';

/**
 * Runs a statement in the open transaction. Returns what the client of the database returns, with the rows of a SELECT. The
 * values belong to the parameters `$1`, `$2` … of PostgreSQL, or `?` of the other databases, in this order.
 */
export type Query = (sql: string, values: string[]) => Promise<unknown>;

export interface FenceOptions {
  /** The kind of database. Default: `'postgres'`. */
  readonly dialect?: SqlDialect | undefined;
  /** Table with the fencing tokens, as `fenceTableSql` creates it. Default: `'nestjs_locked_fences'`. */
  readonly table?: string | undefined;
}

/**
 * Makes a transaction safe even if its lock is lost. Call it as the first statement of the transaction:
 *
 * ```ts
 * await fence(lock, (sql, values) => transaction.query(sql, values));
 * ```
 *
 * It stores the fencing token of the lock in a row of its key. From then on, the database refuses a transaction with an
 * older token, and the row makes transactions of the same key wait for each other. It costs one statement.
 *
 * With a shared lock, call it before the transaction begins, and again as its last statement. Then the transactions of
 * shared locks do not wait for each other.
 *
 * What it cannot promise: it protects only transactions that call it. It must be the first statement, because with
 * REPEATABLE READ an earlier one would fix what the transaction sees.
 *
 * @throws LockLostError with the reason `'fenced'` if a later holder came first. Roll back the transaction.
 * @throws LockConfigError if the table does not exist. The message has the statement that creates it.
 */
export async function fence(lock: Lock, query: Query, options: FenceOptions = {}): Promise<void> {
  const fence = new Fence(lock, query, options);
  await fence.raiseExclusive();
  await fence.raiseShared();
  await fence.checkShared();
}

/** Returns the error for a database without the table of fencing tokens. */
export function missingTable(options: FenceOptions, advice: string, cause: unknown): LockConfigError {
  const { dialect = 'postgres', table = DEFAULT_TABLE } = options;
  return new LockConfigError(
    `The table ${table} for fencing tokens does not exist. ${advice}, or run the result of fenceTableSql() in a migration: ` +
      fenceTableSql(dialect, table),
    undefined,
    { cause },
  );
}

type Tokens = readonly (readonly [storedKey: string, token: bigint])[];
type Values = readonly (readonly [storedKey: string, value: bigint | string])[];

/** The steps of a fence. Each does nothing for a lock without keys in its mode. */
export class Fence {
  private readonly sql: FenceSql;
  private readonly exclusive: Tokens;
  private readonly shared: Tokens;
  /** Tells the rows of this transaction from those of an earlier one under the same lock. */
  private readonly writer = randomUUID();
  /** The error of `raiseExclusive` or `raiseShared` if they found no table. */
  missingTable: LockConfigError | undefined;

  constructor(
    private readonly lock: Lock,
    private readonly query: Query,
    private readonly options: FenceOptions,
  ) {
    const { dialect = 'postgres', table = DEFAULT_TABLE } = options;
    this.sql = fenceSql(dialect, table);
    // Sorted so that two transactions never wait for each other.
    const tokens = (isExclusive: boolean): Tokens =>
      [...lock.fencingTokens]
        .filter(([key]) => (lock[INTERNALS].getMaxHolders(key) === 1) === isExclusive)
        .map(([key, token]) => [storedKey(key), token] as const)
        .toSorted(([a], [b]) => (a < b ? -1 : 1));
    this.exclusive = tokens(true);
    this.shared = tokens(false);
  }

  /** The first statement of a transaction. Later ones of the same keys wait for its commit. */
  async raiseExclusive(): Promise<void> {
    if (this.exclusive.length === 0) return;
    const values = this.exclusive.flatMap(([key, token]) => [key, `${token}`, this.writer, key, `${token - 1n}`]);
    try {
      await this.query(this.sql.raiseExclusive(this.exclusive.length), values);
    } catch (error) {
      throw says(error, 'staleToken') ? this.lost(error) : this.explained(error);
    }
  }

  /**
   * Makes the database refuse older writers. Runs before the transaction, which would keep the rows locked. Does not write if
   * another caller of the shared claim has stored its token in this database.
   */
  async raiseShared(): Promise<void> {
    try {
      if ((await this.count(this.sql.findRaised, this.shared)) === 2 * this.shared.length) return;
      const values = this.shared.flatMap(([key, token]) => [key, '0', this.writer, key, `${token}`]);
      await this.query(this.sql.raiseShared(this.shared.length), values);
    } catch (error) {
      throw this.explained(error);
    }
  }

  /** The last statement of a transaction: fails if a later writer came first, and lets others wait for the commit. */
  async checkShared(): Promise<void> {
    if ((await this.count(this.sql.keepExclusive, this.shared)) < this.shared.length) throw this.lost();
  }

  /** Fails if the database has undone the first statement. */
  async checkExclusive(): Promise<void> {
    const raised = this.exclusive.map(([key]) => [key, this.writer] as const);
    if ((await this.count(this.sql.findExclusive, raised)) < raised.length) throw this.undone();
  }

  /**
   * The last statement of a transaction whose body may have caught an error of the database. After an error, PostgreSQL
   * refuses it, and answers a commit with a rollback that most clients do not notice. After a deadlock, MySQL has undone the
   * first statement too, and runs the next ones without a transaction. It does not notice that for shared locks.
   */
  async checkAll(): Promise<void> {
    try {
      await this.checkExclusive();
      await this.checkShared();
    } catch (error) {
      throw says(error, 'aborted') ? this.undone(error) : error;
    }
  }

  /** Returns how many rows the statement finds for the keys. */
  private async count(statement: (keys: number) => string, values: Values): Promise<number> {
    if (values.length === 0) return 0;
    return numberOfRows(await this.query(statement(values.length), values.flat().map(String)));
  }

  private explained(error: unknown): unknown {
    if (!says(error, 'missingTable')) return error;
    return (this.missingTable = missingTable(this.options, 'Set createTable: true in FencedTransactions', error));
  }

  private undone(cause?: unknown): LockConfigError {
    return new LockConfigError(
      `The transaction of lock ${quote(this.lock.key)} was undone by the database because a statement failed, but the method ` +
        'caught that error and returned. Let the error pass, or run the statement in a nested transaction (a savepoint).',
      this.lock.key,
      { cause },
    );
  }

  private lost(cause?: unknown): LockLostError {
    return Object.assign(new LockLostError(this.lock.key, 'fenced'), { cause });
  }
}

/** Reads what clients return for a SELECT: the rows, an object with them, or a list with them and other facts. */
function numberOfRows(result: unknown): number {
  const rows: unknown = Array.isArray(result) ? result : (result as { readonly rows?: unknown } | undefined)?.rows;
  if (!Array.isArray(rows)) {
    throw new LockConfigError(
      `FencedTransactions and fence: query must return the rows of a SELECT, not ${show(result)}`,
    );
  }
  return Array.isArray(rows[0]) ? rows[0].length : rows.length;
}
