import type { MysqlPool } from './mysql-pool.js';

/** The maximum number of rows that one statement removes. */
const PAGE_SIZE = 1_000;
/** How long after a deletion the cleanup starts, in milliseconds. */
const DELAY_MS = 5_000;
/** The maximum number of pages that `close` removes. Each page takes three statements. */
const MAX_PAGES_ON_CLOSE = 2;

/**
 * Removes the rows of deleted keys, whichever process has deleted them. `MysqlStore` explains why a deletion keeps its
 * row, and why the version floor is raised first.
 *
 * Only a deletion by this process schedules a cleanup, so an idle process sends nothing. A cleanup removes as many rows
 * as this process has deleted keys, rounded up to the next page. So it ends whatever other processes do, and it also
 * removes the rows that a crashed process has left behind.
 */
export class MysqlCleanup {
  /** The number of keys that this process has deleted since the latest cleanup started. */
  private deletionCount = 0;
  private timer: NodeJS.Timeout | undefined;
  private running: Promise<void> | undefined;
  private isClosed = false;

  /** @param table The quoted name of the table. */
  constructor(
    private readonly pool: MysqlPool,
    private readonly table: string,
  ) {}

  /** Records that this process has deleted keys, and schedules a cleanup. */
  addDeletions(count: number): void {
    this.deletionCount += count;
    this.scheduleIfNeeded();
  }

  /** Runs the scheduled cleanup now. If a cleanup is running, returns that one instead. */
  run(): Promise<void> {
    clearTimeout(this.timer);
    this.timer = undefined;
    return (this.running ??= this.removePages().then(() => {
      this.running = undefined;
      this.scheduleIfNeeded();
    }));
  }

  /** Lets a running cleanup finish its page, and then runs a short last one if keys were deleted in the meantime. */
  async close(): Promise<void> {
    this.isClosed = true;
    await this.running;
    if (this.deletionCount > 0) await this.run();
  }

  private scheduleIfNeeded(): void {
    if (this.deletionCount === 0 || this.running !== undefined || this.isClosed) return;
    this.timer ??= setTimeout(() => void this.run(), DELAY_MS).unref();
  }

  private async removePages(): Promise<void> {
    const pageCount = Math.floor(this.deletionCount / PAGE_SIZE) + 1;
    const isLastCleanup = this.isClosed;
    this.deletionCount = 0;
    // The empty key belongs to the version floor, which is never removed.
    let after: Buffer | undefined = Buffer.alloc(0);
    for (let page = 0; page < pageCount && after !== undefined; page += 1) {
      if (isLastCleanup ? page === MAX_PAGES_ON_CLOSE : this.isClosed) return;
      // An error ends the cleanup. The next cleanup of any process removes the remaining rows.
      after = await this.removePage(after).catch(() => undefined);
    }
  }

  /** Removes one page of rows whose keys follow `after`. Returns the last key if more rows may follow. */
  private async removePage(after: Buffer): Promise<Buffer | undefined> {
    const { pool, table } = this;
    const rows = await pool.run<readonly { lock_key: Buffer; version: string }[]>({
      text: `SELECT lock_key, CAST(version AS CHAR) AS version FROM ${table}
        WHERE lock_key > ? AND value IS NULL ORDER BY lock_key LIMIT ${PAGE_SIZE}`,
      values: [after],
    });
    if (rows.length === 0) return undefined;
    const keys = rows.map((row) => row.lock_key);
    const maxVersion = Math.max(...rows.map(({ version }) => Number(version)));
    await pool.run({
      text: `INSERT INTO ${table} (lock_key, version) VALUES ('', ?)
        ON DUPLICATE KEY UPDATE version = GREATEST(version, VALUES(version))`,
      values: [maxVersion],
    });
    // Skip locked rows, because waiting for one would keep the other rows locked. LIMIT makes the server run the
    // subquery first.
    await pool.run({
      text: `DELETE ${table} FROM (
          SELECT lock_key FROM ${table} AS candidate FORCE INDEX (PRIMARY) WHERE lock_key IN (?)
          LIMIT ${PAGE_SIZE} FOR UPDATE SKIP LOCKED
        ) AS unlocked STRAIGHT_JOIN ${table} FORCE INDEX (PRIMARY) ON ${table}.lock_key = unlocked.lock_key
        WHERE ${table}.value IS NULL AND ${table}.version <= ?`,
      values: [keys, maxVersion],
    });
    return keys.length === PAGE_SIZE ? keys.at(-1) : undefined;
  }
}
