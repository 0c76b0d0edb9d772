import type { MysqlPool } from './mysql-pool.js';
import { NOW_MICROS_SQL } from './mysql.schema.js';

/** The maximum number of rows that one call removes. */
export const PAGE_SIZE = 1_000;
const NOW_SECONDS_SQL = `${NOW_MICROS_SQL} DIV 1000000`;

/**
 * Removes one page of the rows that have expired, which includes those of deleted keys. Returns whether more may
 * remain. `MysqlStore` explains why a deletion keeps its row, and why the version floor is raised first.
 *
 * @param table The quoted name of the table.
 */
export async function deleteExpiredRows(pool: MysqlPool, table: string): Promise<boolean> {
  const rows = await pool.run<readonly { lock_key: Buffer; version: string }[]>({
    text: `SELECT lock_key, CAST(version AS CHAR) AS version FROM ${table}
      WHERE expires_at < ${NOW_SECONDS_SQL} ORDER BY expires_at LIMIT ${PAGE_SIZE}`,
    values: [],
  });
  if (rows.length === 0) return false;
  const maxVersion = Math.max(...rows.map(({ version }) => Number(version)));
  await pool.run({
    text: `INSERT INTO ${table} (lock_key, version) VALUES ('', ?)
      ON DUPLICATE KEY UPDATE version = GREATEST(version, VALUES(version))`,
    values: [maxVersion],
  });
  // Skip locked rows, because waiting for one would keep the other rows locked. LIMIT makes the server run the
  // subquery first.
  const { affectedRows } = await pool.run<{ readonly affectedRows: number }>({
    text: `DELETE ${table} FROM (
        SELECT lock_key FROM ${table} AS candidate FORCE INDEX (PRIMARY) WHERE lock_key IN (?)
        LIMIT ${PAGE_SIZE} FOR UPDATE SKIP LOCKED
      ) AS unlocked STRAIGHT_JOIN ${table} FORCE INDEX (PRIMARY) ON ${table}.lock_key = unlocked.lock_key
      WHERE ${table}.expires_at < ${NOW_SECONDS_SQL} AND ${table}.version <= ?`,
    values: [rows.map((row) => row.lock_key), maxVersion],
  });
  // If another process has removed the same rows, that process continues.
  return rows.length === PAGE_SIZE && affectedRows > 0;
}
