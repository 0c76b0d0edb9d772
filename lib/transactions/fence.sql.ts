/** The databases that have SQL of their own here. `'mysql'` is MySQL 8.0.16 or newer, which checks constraints, and MariaDB. */
export type SqlDialect = 'postgres' | 'mysql' | 'sqlite';

/** Its name is in the error of the database when a statement would accept a token that is too old. */
export const STALE_TOKEN = 'nestjs_locked_stale_token';

export const DEFAULT_TABLE = 'nestjs_locked_fences';

/** Returns the statement that creates the table of `fence`, unless it exists. Use it in a migration. */
export function fenceTableSql(dialect: SqlDialect, table: string = DEFAULT_TABLE): string {
  // The longest result of `storedKey` for a key of 1024 bytes. Other collations of MySQL ignore case.
  const key = dialect === 'mysql' ? 'varchar(1375) CHARACTER SET ascii COLLATE ascii_bin' : 'text';
  return (
    `CREATE TABLE IF NOT EXISTS ${table} (lock_key ${key} NOT NULL, mode varchar(9) NOT NULL, token bigint NOT NULL, ` +
    `writer varchar(36), PRIMARY KEY (lock_key, mode), CONSTRAINT ${STALE_TOKEN} CHECK (token >= 0))`
  );
}

/**
 * Returns the key as the table has it. A client and a server may convert or escape other characters than these, each
 * connection in its own way, so that two keys would become one, or one key two.
 */
export function storedKey(key: string): string {
  return /^(?!base64:|.*['"\\])[!-~]+$/.test(key) ? key : `base64:${Buffer.from(key).toString('base64')}`;
}

/**
 * The statements of `fence` for one dialect. A key has two rows, with its largest exclusive and its largest shared token.
 * Exclusive transactions lock both rows until their commit. Shared ones do not wait for each other: they write before they
 * begin, and then lock only the exclusive row, against changes. Each statement is for a number of keys, which must always
 * have the same order, because two transactions would otherwise wait for each other.
 */
export interface FenceSql {
  /**
   * Raises both rows. Values for each key: the key, its token, the writer, the key, its token minus one. That is the largest
   * shared token that may be there. A token must not fall: the statement would write -1, which the table refuses. So the result is
   * an error with every client, whatever it returns for a number of rows.
   */
  raiseExclusive(keys: number): string;
  /**
   * Raises the shared row, if the token is larger, and creates the exclusive one. Values for each key: the key, 0, the writer,
   * the key, its token. A row that stays as it is must not be written, because readers with REPEATABLE READ would fail.
   */
  raiseShared(keys: number): string;
  /**
   * Returns each exclusive row that this writer has raised. Values: the key, the writer. A savepoint would show the same, but
   * MySQL refuses it in a prepared statement, as Prisma sends it.
   */
  findExclusive(keys: number): string;
  /** Returns two rows for each key whose shared row has this token or a larger one. Values: the key, its token. */
  findRaised(keys: number): string;
  /** Returns each exclusive row whose token is smaller, and keeps it unchanged until the commit. Values: the key, its token. */
  keepExclusive(keys: number): string;
}

export function fenceSql(dialect: SqlDialect, table: string): FenceSql {
  const isMySql = dialect === 'mysql';
  /** Repeats `text` for each key, with parameters in the place of its question marks. */
  const forKeys = (keys: number, text: string, separator: string): string => {
    let parameter = 0;
    const repeated = Array<string>(keys).fill(text).join(separator);
    return dialect === 'postgres' ? repeated.replaceAll('?', () => `$${(parameter += 1)}`) : repeated;
  };
  const upsert = (keys: number, update: string): string =>
    `INSERT INTO ${table} (lock_key, mode, token, writer) VALUES ` +
    `${forKeys(keys, "(?, 'exclusive', ?, ?), (?, 'shared', ?, NULL)", ', ')} ` +
    `${isMySql ? 'ON DUPLICATE KEY UPDATE' : 'ON CONFLICT (lock_key, mode) DO UPDATE SET'} ${update}`;
  const select = (keys: number, condition: string): string =>
    `SELECT mode FROM ${table} WHERE ${forKeys(keys, `(lock_key = ? AND ${condition})`, ' OR ')}`;
  const [given, stored, writer] = isMySql
    ? ['VALUES(token)', 'token', 'VALUES(writer)']
    : ['excluded.token', `${table}.token`, 'excluded.writer'];
  const lock = {
    postgres: ' ORDER BY lock_key COLLATE "C" FOR SHARE',
    mysql: ' LOCK IN SHARE MODE',
    sqlite: '',
  }[dialect];
  return {
    raiseExclusive: (keys) =>
      upsert(keys, `token = CASE WHEN ${stored} <= ${given} THEN ${given} ELSE -1 END, writer = ${writer}`),
    raiseShared: (keys) =>
      // MySQL does not write a row that has the value already.
      upsert(keys, isMySql ? `token = GREATEST(${stored}, ${given})` : `token = ${given} WHERE ${stored} < ${given}`),
    findExclusive: (keys) => select(keys, "mode = 'exclusive' AND writer = ?"),
    findRaised: (keys) => select(keys, "(mode = 'exclusive' OR token >= ?)"),
    keepExclusive: (keys) => select(keys, "mode = 'exclusive' AND token < ?") + lock,
  };
}
