import { buildRevokeAnonymousAccessSql } from '../../utils/revoke-anonymous-access.js';

/** The supported SQL dialects. `'mysql'` covers MySQL and MariaDB. */
export type SqlDialect = 'postgres' | 'mysql' | 'sqlite';

/** @internal */
export const DEFAULT_TABLE = 'nestjs_locked_fences';

const NOW = 'CURRENT_TIMESTAMP';

/**
 * Returns the statement that creates the table of fencing tokens if it does not exist. Use it in a migration.
 * On PostgreSQL, it also revokes the default privileges of PUBLIC and of anonymous roles, such as those of Supabase.
 *
 * @param table The name of the table. Default: `'nestjs_locked_fences'`.
 */
export function fenceTableSql(dialect: SqlDialect, table: string = DEFAULT_TABLE): string {
  // `encodeKey` returns at most 1375 characters for a key of 1024 bytes. The collation is binary, because MySQL's
  // default collations ignore case.
  const keyType = dialect === 'mysql' ? 'varchar(1375) CHARACTER SET ascii COLLATE ascii_bin' : 'text';
  const timeType = { postgres: 'timestamptz', mysql: 'datetime', sqlite: 'text' }[dialect];
  const definition =
    `${table} (lock_key ${keyType} NOT NULL, mode varchar(9) NOT NULL, token bigint NOT NULL, writer varchar(36), ` +
    `updated_at ${timeType} NOT NULL DEFAULT ${NOW}, PRIMARY KEY (lock_key, mode))`;
  return {
    // The block is a single statement, because clients that prepare statements accept no more. It leaves an existing
    // table alone, because concurrent REVOKE statements for one table fail.
    postgres:
      `DO $create$ BEGIN CREATE TABLE ${definition};\n${buildRevokeAnonymousAccessSql(table)}\n` +
      'EXCEPTION WHEN duplicate_table THEN NULL; END $create$',
    mysql: `CREATE TABLE IF NOT EXISTS ${definition} ENGINE=InnoDB`,
    sqlite: `CREATE TABLE IF NOT EXISTS ${definition}`,
  }[dialect];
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
 * takes only a read lock on the exclusive row. The column `updated_at` is only for users who delete old rows.
 *
 * No statement rejects a stale token. A statement only refuses to lower a token, and `SqlFence` compares the rows that
 * it reads back. A CHECK constraint would save that read, but some servers ignore it, and ORMs drop it.
 *
 * Each function returns one statement for `keyCount` keys. The keys must always be passed in the same order, because
 * two transactions could otherwise deadlock. The rows of each result have the columns of a `FenceRow`.
 *
 * @internal
 */
export interface FenceSql {
  /**
   * Locks both rows of each key, stores the writer in them, and raises their tokens unless they are already larger. A
   * writer is the random id of one `SqlFence`. On PostgreSQL, the statement returns the rows.
   *
   * Parameters for each key: key, exclusive token, writer, key, shared token, writer. For MySQL, the first key and the
   * writer follow once more at the end.
   */
  readonly raiseExclusive: (keyCount: number) => string;
  /**
   * Selects both rows of each key after `raiseExclusive`, unless that statement has returned them. On MySQL, it is a
   * locking read, because a plain one would begin the snapshot of the transaction. Code that locks a row of its own and
   * then reads would miss what was committed while it waited.
   *
   * Parameters for each key: key.
   */
  readonly findRaisedRows: ((keyCount: number) => string) | undefined;
  /**
   * Raises the token in the shared row if the new token is larger, and creates the exclusive row if it is missing. The
   * statement must not rewrite an unchanged row, because concurrent readers with REPEATABLE READ would fail.
   *
   * The parameters are those of `raiseExclusive`, with 0 as the exclusive token.
   */
  readonly raiseShared: (keyCount: number) => string;
  /**
   * Selects both rows of each key.
   *
   * Parameters for each key: key.
   */
  readonly findRows: (keyCount: number) => string;
  /**
   * Selects the exclusive rows that the given writer has raised. A missing row means that the transaction has been
   * rolled back. A savepoint could also detect a rollback, but Prisma sends prepared statements, in which MySQL does
   * not allow savepoints.
   *
   * Parameters for each key: key, writer.
   */
  readonly findRowsByWriter: (keyCount: number) => string;
  /**
   * Selects the exclusive row of each key, and locks it against changes until the commit.
   *
   * Parameters for each key: key.
   */
  readonly lockExclusiveRows: (keyCount: number) => string;
}

/** @internal */
export function createFenceSql(dialect: SqlDialect, table: string): FenceSql {
  const isMySql = dialect === 'mysql';
  // Some clients declare each string parameter as text, which PostgreSQL does not convert by itself.
  const [text, token] = dialect === 'postgres' ? ['CAST(? AS text)', 'CAST(? AS bigint)'] : ['?', '?'];
  const createRow = (mode: string): string => `(${text}, '${mode}', ${token}, ${text}, ${NOW})`;
  /** Repeats `part` for each key. For PostgreSQL, it replaces the question marks with numbered parameters. */
  const repeatForKeys = (keyCount: number, part: string, separator: string): string => {
    let parameter = 0;
    const repeated = Array<string>(keyCount).fill(part).join(separator);
    return dialect === 'postgres' ? repeated.replaceAll('?', () => `$${(parameter += 1)}`) : repeated;
  };
  // PostgreSQL and SQLite reject the statement if the table lacks its primary key, but MySQL inserts the rows again in
  // each transaction. The statement therefore inserts one row twice there, which shows as a duplicate without the key.
  // The repeated row must be a shared row. MySQL 5.7 locks a repeated row again, and deadlocks if another statement is
  // already waiting for that row. Other statements wait at the exclusive row of a key, which comes first.
  const upsert = (keyCount: number, update: string): string =>
    `INSERT INTO ${table} (lock_key, mode, token, writer, updated_at) VALUES ` +
    repeatForKeys(keyCount, `${createRow('exclusive')}, ${createRow('shared')}`, ', ') +
    (isMySql
      ? `, (?, 'shared', 0, ?, ${NOW}) ON DUPLICATE KEY UPDATE ${update}`
      : ` ON CONFLICT (lock_key, mode) DO UPDATE SET ${update}`);
  // The MariaDB adapter of Prisma 6 cannot read a text column with a binary collation, so the cast removes it.
  const keyColumn = isMySql ? 'CAST(lock_key AS CHAR) AS lock_key' : 'lock_key';
  // Tokens are read as text, because clients convert a bigint to a number or lose its digits in other ways.
  const columns = `${keyColumn}, mode, CAST(token AS ${isMySql ? 'CHAR' : 'text'}) AS digits, writer`;
  const columnsWithEngine = isMySql ? `${columns}, (${selectEngine(table)}) AS engine` : columns;
  // MySQL prefers to scan a small table. With SERIALIZABLE or LOCK IN SHARE MODE, that would lock the rows of all keys.
  const source = isMySql ? `${table} FORCE INDEX (PRIMARY)` : table;
  const select = (selected: string, keyCount: number, condition: string): string =>
    `SELECT ${selected} FROM ${source} WHERE ${repeatForKeys(keyCount, `(${condition})`, ' OR ')}`;
  const [newToken, storedToken, newWriter, integer] = isMySql
    ? ['VALUES(token)', 'token', 'VALUES(writer)', 'SIGNED']
    : ['excluded.token', `${table}.token`, 'excluded.writer', 'bigint'];
  // Without the casts, a column of text would sort 10 before 9.
  const isLarger = `CAST(${newToken} AS ${integer}) > CAST(${storedToken} AS ${integer})`;
  const raiseToken = `token = CASE WHEN ${isLarger} THEN ${newToken} ELSE ${storedToken} END`;
  const readLockClause = {
    postgres: ' ORDER BY lock_key COLLATE "C" FOR SHARE',
    mysql: ' LOCK IN SHARE MODE',
    sqlite: '',
  }[dialect];
  // MySQL has no RETURNING, and some clients of SQLite do not return the rows of an INSERT.
  const returnsRaisedRows = dialect === 'postgres';
  // The conditions have the whole primary key, because a locking read of MySQL would otherwise lock other keys too.
  const bothRows = `lock_key = ${text} AND mode IN ('exclusive', 'shared')`;
  const exclusiveRow = `lock_key = ${text} AND mode = 'exclusive'`;
  return {
    raiseExclusive: (keyCount) =>
      upsert(keyCount, `${raiseToken}, writer = ${newWriter}, updated_at = ${NOW}`) +
      (returnsRaisedRows ? ` RETURNING ${columns}` : ''),
    findRaisedRows: returnsRaisedRows ? undefined : (keyCount) => select(columns, keyCount, bothRows) + readLockClause,
    // MySQL needs no condition, because it does not write a row whose values are unchanged. The time comes
    // first there, because each assignment sees the results of the earlier ones.
    raiseShared: (keyCount) =>
      upsert(
        keyCount,
        isMySql
          ? `updated_at = IF(${isLarger}, ${NOW}, updated_at), ${raiseToken}`
          : `token = ${newToken}, updated_at = ${NOW} WHERE ${isLarger}`,
      ),
    findRows: (keyCount) => select(columnsWithEngine, keyCount, bothRows),
    findRowsByWriter: (keyCount) => select(columns, keyCount, `${exclusiveRow} AND writer = ${text}`),
    lockExclusiveRows: (keyCount) => select(columnsWithEngine, keyCount, exclusiveRow) + readLockClause,
  };
}

/**
 * Returns a query for the storage engine of a table of MySQL. The engine cannot change between that query and the
 * commit, because ALTER TABLE waits for each transaction that has used the table.
 */
function selectEngine(table: string): string {
  const [name, schema] = table.replaceAll(/[`"]/g, '').split('.').toReversed();
  return (
    'SELECT ENGINE FROM information_schema.TABLES ' +
    `WHERE TABLE_SCHEMA = ${schema === undefined ? 'DATABASE()' : `'${schema}'`} AND TABLE_NAME = '${name}'`
  );
}
