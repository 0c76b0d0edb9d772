import { LockConfigError, quote } from '../../core/errors.js';
import type { Version } from '../store-contract.js';

export interface MysqlStatement {
  readonly sql: string;
  readonly values: unknown[];
  /** Whether locks use it all the time, so that the server should prepare it. */
  readonly isFrequent?: boolean;
}

/** The microseconds since 1970, whatever the time zone of the connection. */
const NOW = `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))`;

/**
 * Returns the SQL that creates the table of a `MysqlStore`, for a migration. It changes nothing if it runs again. `table`
 * is the option of the store. Default: `'nestjs_locks'`.
 *
 * @throws LockConfigError if the name is not valid.
 */
export function mysqlTableSql(table?: string): string {
  return `${new MysqlTable(table).create().sql};`;
}

/**
 * The statements for one table. Each is a transaction of its own.
 *
 * **The versions of a key must rise in the order of its writes, also after it was deleted.** So a deletion keeps the row, with
 * NULL as its value, and the next insertion counts on from there. Such rows are removed later, by the rule:
 *
 * 1. The row with the empty key has a version. First it is raised to that of the removed rows or more.
 * 2. An insertion that finds no row of its key takes the next version after that one. It locks that row until it is written,
 *    so no other row can be removed meanwhile. Until there is such a row, versions begin at the clock. So they also rise if
 *    the table is emptied, or dropped and created again.
 */
export class MysqlTable {
  private readonly name: string;

  constructor(table = 'nestjs_locks') {
    if (!/^([A-Za-z_]\w{0,62}\.)?[A-Za-z_]\w{0,62}$/.test(String(table))) {
      throw new LockConfigError(
        `MysqlStore: table must have up to 63 letters, digits and _, with or without a database, not ${quote(String(table))}`,
      );
    }
    this.name = `\`${table.replace('.', '`.`')}\``;
  }

  create(): MysqlStatement {
    const columns = [
      'lock_key varbinary(1024) NOT NULL PRIMARY KEY, value mediumblob, version bigint unsigned NOT NULL',
      'written_at timestamp(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE CURRENT_TIMESTAMP(6)',
    ];
    return { sql: `CREATE TABLE IF NOT EXISTS ${this.name} (${columns.join(', ')}) ENGINE=InnoDB`, values: [] };
  }

  read(key: string): MysqlStatement {
    const sql =
      `SELECT value, CAST(version AS CHAR) AS version, ${NOW} / 1000 - UNIX_TIMESTAMP(written_at) * 1000 AS age ` +
      `FROM ${this.name} WHERE lock_key = ? AND value IS NOT NULL`;
    return { sql, values: [bytesOf(key)], isFrequent: true };
  }

  /** Returns up to `limit` keys with the prefix, in order, beginning after the key `after`. */
  list(prefix: string, after: Uint8Array, limit: number): MysqlStatement {
    const sql =
      `SELECT lock_key FROM ${this.name} WHERE lock_key > ? AND LEFT(lock_key, ?) = ? AND value IS NOT NULL ` +
      'ORDER BY lock_key LIMIT ?';
    const bytes = bytesOf(prefix);
    return { sql, values: [after, bytes.length, bytes, limit] };
  }

  /** The server returns the new version as the id of the insertion, and 0 if the key has a value. */
  insert(key: string, value: Uint8Array): MysqlStatement {
    const { name } = this;
    const sql =
      `INSERT INTO ${name} (lock_key, value, version) ` +
      `SELECT ?, ?, LAST_INSERT_ID(IFNULL(MAX(last.version), ${NOW}) + 1) ` +
      `FROM ${name} AS last WHERE last.lock_key = '' LOCK IN SHARE MODE ` +
      `ON DUPLICATE KEY UPDATE ` +
      `version = ${name}.version + LAST_INSERT_ID(IF(${name}.value IS NULL, ${name}.version + 1, 0)) * 0 ` +
      `+ IF(${name}.value IS NULL, 1, 0), value = IFNULL(${name}.value, VALUES(value))`;
    return { sql, values: [bytesOf(key), value], isFrequent: true };
  }

  /** `next` is null for a deletion. The new version is `expected + 1`. */
  update(key: string, next: Uint8Array | null, expected: Version): MysqlStatement {
    return {
      sql: `UPDATE ${this.name} SET value = ?, version = version + 1 WHERE lock_key = ? AND version = ? AND value IS NOT NULL`,
      values: [next, bytesOf(key), `${expected}`],
      isFrequent: true,
    };
  }

  /** Returns rows of deleted keys. */
  deleted(limit: number): MysqlStatement {
    const sql = `SELECT lock_key, CAST(version AS CHAR) AS version FROM ${this.name} WHERE value IS NULL AND lock_key <> '' LIMIT ?`;
    return { sql, values: [limit] };
  }

  /** The two steps that remove the rows of deleted keys whose versions are not above `upTo`. */
  remove(keys: readonly unknown[], upTo: Version): readonly MysqlStatement[] {
    const { name } = this;
    const raise = `INSERT INTO ${name} (lock_key, version) VALUES ('', ?) ON DUPLICATE KEY UPDATE version = GREATEST(version, VALUES(version))`;
    const remove = `DELETE FROM ${name} WHERE lock_key IN (?) AND value IS NULL AND version <= ?`;
    return [
      { sql: raise, values: [`${upTo}`] },
      { sql: remove, values: [keys, `${upTo}`] },
    ];
  }
}

export function bytesOf(text: string): Buffer {
  return Buffer.from(text);
}
