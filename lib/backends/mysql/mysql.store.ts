import type { Pool } from 'mysql2';
import { assertKnownOptions } from '../../core/utils/validate-options.js';
import type { CasStore, Version, VersionedValue, WriteResult } from '../cas/cas-store.interface.js';
import { listInPages } from '../cas/utils/paginate.js';
import { resolvePoolSettings, SQL_OPTION_NAMES } from '../cas/utils/resolve-options.js';
import { isDeadlock, MysqlPool } from './mysql-pool.js';
import type { MysqlBackendOptions } from './mysql.options.js';
import { mysqlTableSql, quoteTableName } from './mysql.schema.js';

/** The maximum number of rows that one cleanup statement removes. */
const CLEANUP_BATCH_SIZE = 1_000;
/** How often the rows of deleted keys are removed, in milliseconds. */
const CLEANUP_INTERVAL_MS = 5_000;
/** An SQL expression for the microseconds since 1970, independent of the connection's time zone. */
const NOW_MICROS_SQL = `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))`;

/** The result of any query in this file. Each query returns only some of these columns. */
type Rows = readonly { lock_key: Buffer; value: Buffer; version: string; age: string }[];

/** The compare-and-swap store of `MysqlBackend`. */
export class MysqlStore implements CasStore {
  readonly name = 'mysql';
  private readonly table: string;
  private readonly pool: MysqlPool;
  /** The timer that calls `removeDeleted`. It starts when this process first deletes a key. */
  private cleanupTimer: NodeJS.Timeout | undefined;

  /** @throws LockConfigError if an option is invalid. */
  constructor(options: MysqlBackendOptions) {
    assertKnownOptions(options, SQL_OPTION_NAMES);
    const { table, pool: userPool } = options;
    const pool = (userPool && 'pool' in userPool ? userPool.pool : userPool) as Pool | undefined;
    const settings = resolvePoolSettings(
      'MysqlBackend',
      { ...options, pool },
      ['mysql:', 'mariadb:'],
      mysqlTableSql(table),
    );
    this.table = quoteTableName(table);
    this.pool = new MysqlPool(settings);
  }

  async read(key: string): Promise<VersionedValue | null> {
    const text = `SELECT value, CAST(version AS CHAR) AS version,
      ${NOW_MICROS_SQL} / 1000 - UNIX_TIMESTAMP(written_at) * 1000 AS age
      FROM ${this.table} WHERE lock_key = ? AND value IS NOT NULL`;
    const [row] = await this.pool.run<Rows>({ name: 'read', text, values: [Buffer.from(key)] });
    return row === undefined ? null : { version: BigInt(row.version), value: row.value, ageMs: Number(row.age) };
  }

  async write(key: string, next: Uint8Array | null, expected: Version | null): Promise<WriteResult> {
    const version = await this.compareAndSwap(key, next, expected);
    return version === undefined ? { ok: false, current: await this.read(key) } : { ok: true, version };
  }

  list(prefix: string): AsyncIterable<string> {
    const text = `SELECT lock_key FROM ${this.table}
      WHERE lock_key >= ? AND lock_key < ? AND value IS NOT NULL ORDER BY lock_key LIMIT ?`;
    return listInPages(prefix, async (...values) => {
      const rows = await this.pool.run<Rows>({ text, values });
      return rows.map((row) => row.lock_key);
    });
  }

  async close(): Promise<void> {
    clearInterval(this.cleanupTimer);
    if (this.cleanupTimer !== undefined) await this.removeDeleted();
    await this.pool.close();
  }

  /**
   * Returns the version of the write, or undefined if the key does not have the expected version or the write ran into
   * a deadlock.
   */
  private async compareAndSwap(
    key: string,
    next: Uint8Array | null,
    expected: Version | null,
  ): Promise<Version | undefined> {
    if (expected === null && next === null) return (await this.read(key)) === null ? 0n : undefined;
    try {
      return await (expected === null ? this.insert(key, next!) : this.update(key, next, expected));
    } catch (error) {
      if (isDeadlock(error)) return undefined;
      throw error;
    }
  }

  /**
   * Inserts a row, or reuses the row of a deleted key. Returns the new version, or undefined if the key already has a
   * value. The statement passes the version back through LAST_INSERT_ID, or passes 0 after a conflict. See
   * `removeDeleted` for how the version is chosen.
   */
  private async insert(key: string, value: Uint8Array): Promise<Version | undefined> {
    const { table } = this;
    const text =
      `INSERT INTO ${table} (lock_key, value, version) ` +
      `SELECT ?, ?, LAST_INSERT_ID(IFNULL(MAX(last.version), ${NOW_MICROS_SQL}) + 1) ` +
      `FROM ${table} AS last WHERE last.lock_key = '' LOCK IN SHARE MODE ON DUPLICATE KEY UPDATE ` +
      `version = ${table}.version + LAST_INSERT_ID(IF(${table}.value IS NULL, ${table}.version + 1, 0)) * 0 ` +
      `+ IF(${table}.value IS NULL, 1, 0), value = IFNULL(${table}.value, VALUES(value))`;
    const { insertId } = await this.pool.write({ name: 'insert', text, values: [Buffer.from(key), value] }, true);
    return insertId > 0 ? BigInt(insertId) : undefined;
  }

  /** Updates the row if it has the expected version. If `next` is null, the row is marked as deleted. */
  private async update(key: string, next: Uint8Array | null, expected: Version): Promise<Version | undefined> {
    const text = `UPDATE ${this.table} SET value = ?, version = version + 1
      WHERE lock_key = ? AND version = ? AND value IS NOT NULL`;
    const values = [next, Buffer.from(key), `${expected}`];
    const { affectedRows } = await this.pool.write({ name: 'update', text, values }, next === null);
    if (next === null) this.cleanupTimer ??= setInterval(() => void this.removeDeleted(), CLEANUP_INTERVAL_MS).unref();
    return affectedRows > 0 ? expected + 1n : undefined;
  }

  /**
   * Removes the rows of deleted keys, including those that a crashed process left behind.
   *
   * **The versions of a key must increase in the order of its writes, even across a deletion.** So a deletion keeps the
   * row and sets its value to NULL, and the next insertion continues from the version of that row. Two rules make it
   * safe to remove such rows later:
   *
   * 1. The row with the empty key stores a version floor. Before rows are removed, the floor is raised to at least
   *    their highest version.
   * 2. An insertion that finds no row for its key uses the floor plus one. The insertion locks the floor row until the
   *    commit, so no other row can be removed in the meantime. If there is no floor row yet, the current time is used
   *    instead. So versions also increase after the table is emptied, or dropped and created again.
   */
  private async removeDeleted(): Promise<void> {
    const { pool, table } = this;
    const findSql = `SELECT lock_key, CAST(version AS CHAR) AS version FROM ${table}
      WHERE value IS NULL AND lock_key <> '' LIMIT ?`;
    const raiseFloorSql = `INSERT INTO ${table} (lock_key, version) VALUES ('', ?)
      ON DUPLICATE KEY UPDATE version = GREATEST(version, VALUES(version))`;
    const deleteSql = `DELETE FROM ${table} WHERE lock_key IN (?) AND value IS NULL AND version <= ?`;
    try {
      for (;;) {
        const rows = await pool.run<Rows>({ text: findSql, values: [CLEANUP_BATCH_SIZE] });
        if (rows.length === 0) return;
        const maxVersion = rows.map(({ version }) => BigInt(version)).reduce((a, b) => (a > b ? a : b));
        await pool.run({ text: raiseFloorSql, values: [`${maxVersion}`] });
        await pool.run({ text: deleteSql, values: [rows.map((row) => row.lock_key), `${maxVersion}`] });
      }
    } catch {
      // Ignore the error. The next cleanup of any process removes the remaining rows.
    }
  }
}
