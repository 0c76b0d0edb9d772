/**
 * The supported SQL dialects. `'mysql'` covers MariaDB, and MySQL 8.0.16 or newer. Older versions of MySQL do not
 * enforce CHECK constraints.
 */
export type SqlDialect = 'postgres' | 'mysql' | 'sqlite';

/**
 * The name of the CHECK constraint that rejects stale tokens. The name appears in the error message of the database.
 *
 * @internal
 */
export const STALE_TOKEN_CONSTRAINT = 'nestjs_locked_stale_token';

/** @internal */
export const DEFAULT_TABLE = 'nestjs_locked_fences';

/**
 * Returns the statement that creates the table of fencing tokens if it does not exist. Use it in a migration.
 *
 * @param table The name of the table. Default: `'nestjs_locked_fences'`.
 */
export function fenceTableSql(dialect: SqlDialect, table: string = DEFAULT_TABLE): string {
  // `encodeKey` returns at most 1375 characters for a key of 1024 bytes. The collation is binary, because MySQL's
  // default collations ignore case.
  const keyType = dialect === 'mysql' ? 'varchar(1375) CHARACTER SET ascii COLLATE ascii_bin' : 'text';
  return (
    `CREATE TABLE IF NOT EXISTS ${table} (lock_key ${keyType} NOT NULL, mode varchar(9) NOT NULL, ` +
    'token bigint NOT NULL, writer varchar(36), PRIMARY KEY (lock_key, mode), ' +
    `CONSTRAINT ${STALE_TOKEN_CONSTRAINT} CHECK (token >= 0))`
  );
}

/**
 * Returns the key in the form in which the table stores it. A key is encoded as Base64 if it starts with `base64:`, or
 * if it contains a space, a quote, a backslash, or a character that is not printable ASCII. Clients and servers may
 * convert or escape such characters differently on each connection, which could merge two keys or split one key into
 * two.
 *
 * @internal
 */
export function encodeKey(key: string): string {
  return /^(?!base64:|.*['"\\])[!-~]+$/.test(key) ? key : `base64:${Buffer.from(key).toString('base64')}`;
}

/**
 * Builds the statements of `fence` for one dialect.
 *
 * Each key has two rows: the exclusive row stores the key's largest exclusive token, and the shared row stores the
 * key's largest shared token. A transaction with an exclusive lock locks both rows until its commit. Transactions with
 * shared locks do not wait for each other: the token is written before the transaction begins, and the transaction
 * takes only a read lock on the exclusive row.
 *
 * Each method returns one statement for `keyCount` keys. The keys must always be passed in the same order, because two
 * transactions could otherwise deadlock.
 *
 * @internal
 */
export interface FenceSql {
  /**
   * Raises the tokens in both rows of each key. If a stored token is larger than the new one, the statement writes -1,
   * which violates the CHECK constraint. A stale token therefore causes an error with every client, regardless of how
   * the client reports affected rows.
   *
   * Parameters for each key: key, token, writer, key, token - 1. The last parameter is the largest token that the
   * shared row may already contain.
   */
  raiseExclusive(keyCount: number): string;
  /**
   * Raises the token in the shared row if the new token is larger, and creates the exclusive row if it is missing. The
   * statement must not rewrite an unchanged row, because concurrent readers with REPEATABLE READ would fail.
   *
   * Parameters for each key: key, 0, writer, key, token.
   */
  raiseShared(keyCount: number): string;
  /**
   * Selects the exclusive rows that the given writer has raised. A writer is the random id of one `Fence`. A missing
   * row means that the transaction has been rolled back. A savepoint could also detect a rollback, but Prisma sends
   * prepared statements, in which MySQL does not allow savepoints.
   *
   * Parameters for each key: key, writer.
   */
  findRowsByWriter(keyCount: number): string;
  /**
   * Selects the exclusive row of each key. Also selects the shared row if its token is at least the given token. Two
   * rows for a key mean that `raiseShared` is not needed.
   *
   * Parameters for each key: key, token.
   */
  findRaisedRows(keyCount: number): string;
  /**
   * Selects the exclusive rows whose token is smaller than the given one, and locks them against changes until the
   * commit.
   *
   * Parameters for each key: key, token.
   */
  lockExclusiveRows(keyCount: number): string;
}

/** @internal */
export function createFenceSql(dialect: SqlDialect, table: string): FenceSql {
  const isMySql = dialect === 'mysql';
  /** Repeats `text` for each key. For PostgreSQL, it replaces the question marks with numbered parameters. */
  const repeatForKeys = (keyCount: number, text: string, separator: string): string => {
    let parameter = 0;
    const repeated = Array<string>(keyCount).fill(text).join(separator);
    return dialect === 'postgres' ? repeated.replaceAll('?', () => `$${(parameter += 1)}`) : repeated;
  };
  const upsert = (keyCount: number, update: string): string =>
    `INSERT INTO ${table} (lock_key, mode, token, writer) VALUES ` +
    `${repeatForKeys(keyCount, "(?, 'exclusive', ?, ?), (?, 'shared', ?, NULL)", ', ')} ` +
    `${isMySql ? 'ON DUPLICATE KEY UPDATE' : 'ON CONFLICT (lock_key, mode) DO UPDATE SET'} ${update}`;
  const select = (keyCount: number, condition: string): string =>
    `SELECT mode FROM ${table} WHERE ${repeatForKeys(keyCount, `(lock_key = ? AND ${condition})`, ' OR ')}`;
  const [newToken, storedToken, newWriter] = isMySql
    ? ['VALUES(token)', 'token', 'VALUES(writer)']
    : ['excluded.token', `${table}.token`, 'excluded.writer'];
  const readLockClause = {
    postgres: ' ORDER BY lock_key COLLATE "C" FOR SHARE',
    mysql: ' LOCK IN SHARE MODE',
    sqlite: '',
  }[dialect];
  return {
    raiseExclusive: (keyCount) =>
      upsert(
        keyCount,
        `token = CASE WHEN ${storedToken} <= ${newToken} THEN ${newToken} ELSE -1 END, writer = ${newWriter}`,
      ),
    raiseShared: (keyCount) =>
      // MySQL needs no condition, because it does not write a row whose values are unchanged.
      upsert(
        keyCount,
        isMySql
          ? `token = GREATEST(${storedToken}, ${newToken})`
          : `token = ${newToken} WHERE ${storedToken} < ${newToken}`,
      ),
    findRowsByWriter: (keyCount) => select(keyCount, "mode = 'exclusive' AND writer = ?"),
    findRaisedRows: (keyCount) => select(keyCount, "(mode = 'exclusive' OR token >= ?)"),
    lockExclusiveRows: (keyCount) => select(keyCount, "mode = 'exclusive' AND token < ?") + readLockClause,
  };
}
