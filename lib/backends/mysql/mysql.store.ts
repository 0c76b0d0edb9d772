import type { Pool } from 'mysql2';
import type { Pool as PromisePool } from 'mysql2/promise';
import { assertKnownOptions } from '../../core/utils/validate-options.js';
import type { CasStore, Version, VersionedValue, WriteResult } from '../cas/cas-store.interface.js';
import { listInPages } from '../cas/utils/paginate.js';
import { readPoolSettings, TABLE_OPTIONS, type TableOptions } from '../cas/utils/store-options.js';
import { isRolledBack, MysqlConnections } from './mysql-pool.js';
import { mysqlTableSql, nameOf } from './mysql.schema.js';

/** Either `url` or `pool` is required. */
export type MysqlBackendOptions = TableOptions<Pool | PromisePool>;

/** How many keys one statement removes. */
const MAX_REMOVED = 1_000;
/** How often the rows of deleted keys are removed, in milliseconds. */
const REMOVE_EVERY_MS = 5_000;
/** The microseconds since 1970, whatever the time zone of the connection. */
const NOW = `TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))`;

/** The columns of all statements. */
type Rows = readonly { lock_key: Buffer; value: Buffer; version: string; age: string }[];

/** The compare-and-swap store of `MysqlBackend`. */
export class MysqlStore implements CasStore {
  readonly name = 'mysql';
  private readonly table: string;
  private readonly pool: MysqlConnections;
  /** Removes the rows of deleted keys, once this process has deleted one. */
  private removal: NodeJS.Timeout | undefined;

  /** Connects at the first call. @throws LockConfigError if an option is wrong. */
  constructor(options: MysqlBackendOptions) {
    assertKnownOptions(options, TABLE_OPTIONS);
    const { table, pool: given } = options;
    const pool = (given && 'pool' in given ? given.pool : given) as Pool | undefined;
    const settings = readPoolSettings(
      'MysqlBackend',
      { ...options, pool },
      ['mysql:', 'mariadb:'],
      mysqlTableSql(table),
    );
    this.table = nameOf(table);
    this.pool = new MysqlConnections(settings);
  }

  async read(key: string): Promise<VersionedValue | null> {
    const text = `SELECT value, CAST(version AS CHAR) AS version, ${NOW} / 1000 - UNIX_TIMESTAMP(written_at) * 1000 AS age
      FROM ${this.table} WHERE lock_key = ? AND value IS NOT NULL`;
    const [row] = await this.pool.run<Rows>({ name: 'read', text, values: [Buffer.from(key)] });
    return row === undefined ? null : { version: BigInt(row.version), value: row.value, ageMs: Number(row.age) };
  }

  async write(key: string, next: Uint8Array | null, expected: Version | null): Promise<WriteResult> {
    const version = await this.replace(key, next, expected);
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
    clearInterval(this.removal);
    if (this.removal !== undefined) await this.removeDeleted();
    await this.pool.close();
  }

  /** Returns the new version. undefined: the present value has another version than expected. */
  private async replace(key: string, next: Uint8Array | null, expected: Version | null): Promise<Version | undefined> {
    if (expected === null && next === null) return (await this.read(key)) === null ? 0n : undefined;
    try {
      return await (expected === null ? this.insert(key, next!) : this.update(key, next, expected));
    } catch (error) {
      if (isRolledBack(error)) return undefined;
      throw error;
    }
  }

  /** The server returns the new version as the id of the insertion, and 0 if the key has a value. */
  private async insert(key: string, value: Uint8Array): Promise<Version | undefined> {
    const { table } = this;
    const text =
      `INSERT INTO ${table} (lock_key, value, version) ` +
      `SELECT ?, ?, LAST_INSERT_ID(IFNULL(MAX(last.version), ${NOW}) + 1) ` +
      `FROM ${table} AS last WHERE last.lock_key = '' LOCK IN SHARE MODE ON DUPLICATE KEY UPDATE ` +
      `version = ${table}.version + LAST_INSERT_ID(IF(${table}.value IS NULL, ${table}.version + 1, 0)) * 0 ` +
      `+ IF(${table}.value IS NULL, 1, 0), value = IFNULL(${table}.value, VALUES(value))`;
    const { insertId } = await this.pool.write({ name: 'insert', text, values: [Buffer.from(key), value] }, true);
    return insertId > 0 ? BigInt(insertId) : undefined;
  }

  /** `next` is null for a deletion. */
  private async update(key: string, next: Uint8Array | null, expected: Version): Promise<Version | undefined> {
    const text = `UPDATE ${this.table} SET value = ?, version = version + 1 WHERE lock_key = ? AND version = ? AND value IS NOT NULL`;
    const values = [next, Buffer.from(key), `${expected}`];
    const { affectedRows } = await this.pool.write({ name: 'update', text, values }, next === null);
    if (next === null) this.removal ??= setInterval(() => void this.removeDeleted(), REMOVE_EVERY_MS).unref();
    return affectedRows > 0 ? expected + 1n : undefined;
  }

  /**
   * Removes the rows of deleted keys, also those that a process which has crashed left behind.
   *
   * **The versions of a key must rise in the order of its writes, also after it was deleted.** So a deletion keeps the row, with
   * NULL as its value, and the next insertion counts on from there. Such rows are removed later, by the rule:
   *
   * 1. The row with the empty key has a version. First it is raised to that of the removed rows or more.
   * 2. An insertion that finds no row of its key takes the next version after that one. It locks that row until it is written,
   *    so no other row can be removed meanwhile. Until there is such a row, versions begin at the clock. So they also rise if
   *    the table is emptied, or dropped and created again.
   */
  private async removeDeleted(): Promise<void> {
    const { pool, table } = this;
    const find = `SELECT lock_key, CAST(version AS CHAR) AS version FROM ${table} WHERE value IS NULL AND lock_key <> '' LIMIT ?`;
    const raise = `INSERT INTO ${table} (lock_key, version) VALUES ('', ?) ON DUPLICATE KEY UPDATE version = GREATEST(version, VALUES(version))`;
    const remove = `DELETE FROM ${table} WHERE lock_key IN (?) AND value IS NULL AND version <= ?`;
    try {
      for (;;) {
        const rows = await pool.run<Rows>({ text: find, values: [MAX_REMOVED] });
        if (rows.length === 0) return;
        const upTo = rows.map(({ version }) => BigInt(version)).reduce((a, b) => (a > b ? a : b));
        await pool.run({ text: raise, values: [`${upTo}`] });
        await pool.run({ text: remove, values: [rows.map((row) => row.lock_key), `${upTo}`] });
      }
    } catch {
      // This process or another one tries again.
    }
  }
}
