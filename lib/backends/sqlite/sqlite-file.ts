import { statfsSync, statSync } from 'node:fs';
import { DEFAULT_LOCK_TABLE } from '../../core/contract/default-namespaces.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote } from '../../errors/messages.js';
import type { CasWrite, VersionedValue, WriteResult } from '../cas/cas-store.interface.js';
import { isMountPoint } from './is-mount-point.js';
import type { OpenSqlite, SqliteDatabase, SqliteStatement } from './sqlite.driver.js';

/** Identifies a database file that this backend has created: "nlck" in ASCII. */
const APPLICATION_ID = 0x6e6c636b;
/**
 * The Linux file systems that several machines can mount at the same time, by their magic numbers in `linux/magic.h`:
 * NFS, SMB, Ceph, AFS and OCFS2.
 */
const NETWORK_FILE_SYSTEMS = [0x6969, 0x517b, 0xff534d42, 0xfe534d42, 0x00c36400, 0x5346414f, 0x6b414653, 0x7461636f];
/**
 * How far the version counter is advanced each time the file is opened. This exceeds the number of writes that a power
 * failure can undo: SQLite syncs its write-ahead log after 1,000 pages, and the concurrent writes of 100 processes may
 * add some more pages.
 */
const SKIPPED_VERSIONS = 2 ** 17;

/**
 * The disk space that is preallocated for the database and for its write-ahead log, so that a full disk does not cause
 * the loss of a held lock. Renewals and releases need no further space, because SQLite restarts the log after 1,000
 * pages (4 MB).
 */
const RESERVED_BYTES = 5 * 2 ** 20;
/**
 * The free disk space below which new claims are refused, because they may need more than the preallocated space.
 */
const MIN_FREE_BYTES = 2 ** 24;

/** The largest value of `PRAGMA user_version`. */
const MAX_USER_VERSION = 2 ** 31 - 1;

/** The table that holds the version counter. */
export const VERSION_TABLE = `${DEFAULT_LOCK_TABLE}_version`;

/** Creates the tables. `written_at` is a result of `getUptimeMs`. */
const SCHEMA_SQL = `
  CREATE TABLE IF NOT EXISTS ${DEFAULT_LOCK_TABLE} (key BLOB PRIMARY KEY, value BLOB NOT NULL,
    version INTEGER NOT NULL, written_at REAL NOT NULL) WITHOUT ROWID;
  CREATE TABLE IF NOT EXISTS ${VERSION_TABLE} (id INTEGER PRIMARY KEY CHECK (id = 1), version INTEGER NOT NULL);
  PRAGMA application_id = ${APPLICATION_ID};`;

type Write = Pick<CasWrite, 'key' | 'next' | 'expected'>;

/** Replacements for what a test cannot arrange on its machine. */
interface SqliteFileDependencies {
  readonly minFreeBytes?: number;
  readonly readMounts?: () => string;
}

/**
 * One connection to the SQLite file that stores the locks. All calls are synchronous, and take about 0.1 ms. If another
 * process is writing, a call throws a "database is locked" error immediately instead of blocking the event loop.
 *
 * Versions come from a single counter, which each write increments within its transaction. Versions therefore increase
 * in the order of the writes, across all keys.
 *
 * Except when the file is opened, writes are not synced to the disk, because that would block the event loop for
 * several milliseconds. A process crash loses no data, but a power failure may undo the last writes, including their
 * increments of the counter. That is safe, because a power failure also ends all processes that held those locks, and
 * opening the file skips more versions than the failure can have undone. In a new file, the counter starts at the
 * current time, so that versions also keep increasing if the file is deleted.
 *
 * The skipped versions can put the counter ahead of the clock. The file's `user_version` records that lead in
 * milliseconds. If the table of the counter is emptied or dropped, the counter restarts at the current time plus
 * the lead.
 */
export class SqliteFile {
  private readonly database: SqliteDatabase;
  private readonly statements: ReturnType<typeof prepareStatements>;
  /** The device and inode numbers of the file when it was opened. */
  private readonly fileId: string | undefined;

  /**
   * Opens the file, and creates it if it does not exist. The directory must exist.
   *
   * @throws LockConfigError if the file belongs to another application, is on a network file system, or is mounted
   * without its folder.
   */
  constructor(
    open: OpenSqlite,
    private readonly path: string,
    private readonly dependencies: SqliteFileDependencies = {},
  ) {
    this.database = open(path);
    try {
      this.initialize();
      this.statements = prepareStatements(this.database);
      this.fileId = getFileId(path);
    } catch (error) {
      this.database.close();
      throw error;
    }
  }

  /**
   * Whether the file was deleted or replaced after it was opened. If so, this connection must not be used anymore,
   * because other processes would grant locks in the new file.
   */
  get isReplaced(): boolean {
    return getFileId(this.path) !== this.fileId;
  }

  read(key: string): VersionedValue | null {
    const row = this.statements.read.get(Buffer.from(key));
    if (row === undefined) return null;
    const { version, value, writtenAt } = row;
    return { version: BigInt(version), value: Buffer.from(value), ageMs: getAgeMs(writtenAt), writtenAt };
  }

  /** Performs a write in a transaction of its own. */
  write(write: Write): WriteResult {
    return this.runInTransaction(() => {
      const result = this.compareAndSwap(write, this.hasFreeSpace());
      if (result === undefined) throw new Error('the disk is full');
      return result;
    });
  }

  /** Performs writes in one transaction. The result is undefined for a write that is refused for lack of space. */
  writeBatch(writes: readonly Write[]): readonly (WriteResult | undefined)[] {
    const hasFreeSpace = this.hasFreeSpace();
    return this.runInTransaction(() => writes.map((write) => this.compareAndSwap(write, hasFreeSpace)));
  }

  /** Returns up to `limit` keys in byte order, from `from` (inclusive) to `end` (exclusive). */
  list(from: Uint8Array, end: Uint8Array, limit: number): readonly Buffer[] {
    return this.statements.list.all(from, end, limit).map(({ key }) => Buffer.from(key));
  }

  close(): void {
    this.database.close();
  }

  private hasFreeSpace(): boolean {
    return getFreeBytes(this.path) >= (this.dependencies.minFreeBytes ?? MIN_FREE_BYTES);
  }

  /** Performs a write within a transaction. Returns undefined if the write needs free space, and there is none. */
  private compareAndSwap({ key, next, expected }: Write, hasFreeSpace: boolean): WriteResult | undefined {
    const { nextVersion, put, remove } = this.statements;
    const current = this.read(key);
    if ((current?.version ?? null) !== expected) return { ok: false, current };
    // The stored value of a queue grows only when a claim is added.
    const addsClaim = next !== null && next.length > (current?.value.length ?? 0);
    if (addsClaim && !hasFreeSpace) return undefined;
    const version = nextVersion.get()?.version ?? this.skipVersions();
    if (next === null) remove.run(Buffer.from(key));
    else put.run(Buffer.from(key), next, version, getUptimeMs());
    return { ok: true, version: BigInt(version) };
  }

  /** Advances the counter by `SKIPPED_VERSIONS` within a transaction, and returns it. Creates it if it is missing. */
  private skipVersions(): number {
    const { database } = this;
    const nowMs = Date.now();
    const leadMs = Number(this.queryValue('PRAGMA user_version'));
    database
      .prepare(`INSERT OR IGNORE INTO ${VERSION_TABLE} (id, version) VALUES (1, ?)`)
      .run((nowMs + leadMs) * 1_000);
    const version = Number(
      this.queryValue(`UPDATE ${VERSION_TABLE} SET version = version + ${SKIPPED_VERSIONS} RETURNING version`),
    );
    const newLeadMs = Math.max(0, Math.ceil(version / 1_000) - nowMs);
    database.exec(`PRAGMA user_version = ${Math.min(newLeadMs, MAX_USER_VERSION)}`);
    return version;
  }

  private queryValue(sql: string): unknown {
    return Object.values(this.database.prepare(sql).get() as object)[0];
  }

  private initialize(): void {
    const { database } = this;
    // Do not let SQLite wait for other writers, which would block the event loop. `SqliteStore` retries instead.
    database.exec('PRAGMA busy_timeout = 0');
    // SQLite follows symbolic links, and keeps its log and its shared memory in the folder of the real file.
    const { file: realPath } = database.prepare('PRAGMA database_list').get() as { readonly file: string };
    if (isMountPoint(realPath, this.dependencies.readMounts)) {
      throw new LockConfigError(
        `SqliteBackend: the file ${quote(this.path)} is mounted without its folder, so two containers could hold the same lock. Mount the folder instead, or mount nothing if only one container uses the file`,
      );
    }
    // Check for tables before reading the application id. Another process may be creating the tables right now, and
    // that process sets the id in the same transaction.
    const isNew = this.queryValue('SELECT count(*) FROM sqlite_schema') === 0;
    if (!isNew && this.queryValue('PRAGMA application_id') !== APPLICATION_ID) {
      throw new LockConfigError(
        `SqliteBackend: the file ${quote(this.path)} is the database of another application, whose transactions would block the locks. Set another file, which need not exist`,
      );
    }
    if (isOnNetworkFileSystem(this.path) || this.queryValue('PRAGMA journal_mode = WAL') !== 'wal') {
      throw new LockConfigError(
        `SqliteBackend: the file ${quote(this.path)} is on a network file system, where two machines could hold the same lock. Set a file on a local disk, or use another store`,
      );
    }
    // Sync the next transaction to the disk, so that the skipped versions survive a power failure. Later writes are not
    // synced.
    database.exec('PRAGMA synchronous = FULL');
    this.runInTransaction(() => {
      database.exec(SCHEMA_SQL);
      this.skipVersions();
    });
    database.exec('PRAGMA synchronous = NORMAL');
    if (statSync(`${realPath}-wal`).size < RESERVED_BYTES) {
      // Preallocate the space by creating and dropping a large table. This takes two transactions: the first has to
      // commit to write the bytes to the log, and the second frees them for reuse.
      database.exec(`CREATE TABLE IF NOT EXISTS spare AS SELECT zeroblob(${RESERVED_BYTES}) AS bytes`);
      database.exec('DROP TABLE IF EXISTS spare');
    }
  }

  /**
   * Runs the callback in a transaction that takes SQLite's write lock at the start. A deferred transaction could fail
   * to get that lock after having already read data.
   */
  private runInTransaction<T>(callback: () => T): T {
    const { database } = this;
    database.exec('BEGIN IMMEDIATE');
    try {
      const result = callback();
      database.exec('COMMIT');
      return result;
    } catch (error) {
      try {
        database.exec('ROLLBACK');
      } catch {
        // After some errors, SQLite has already rolled back.
      }
      throw error;
    }
  }
}

function prepareStatements(database: SqliteDatabase) {
  const prepare = <Row = never>(sql: string): SqliteStatement<Row> => database.prepare(sql) as SqliteStatement<Row>;
  return {
    read: prepare<{ version: number; value: Uint8Array; writtenAt: number }>(
      `SELECT version, value, written_at AS writtenAt FROM ${DEFAULT_LOCK_TABLE} WHERE key = ?`,
    ),
    // The driver may bind an empty buffer as NULL, so `list` and `put` convert it back with `ifnull`.
    list: prepare<{ key: Uint8Array }>(
      `SELECT key FROM ${DEFAULT_LOCK_TABLE} WHERE key >= ifnull(?, x'') AND key < ? ORDER BY key LIMIT ?`,
    ),
    nextVersion: prepare<{ version: number }>(`UPDATE ${VERSION_TABLE} SET version = version + 1 RETURNING version`),
    // SQLite rejects this statement if `key` is not unique, even if the table is created again while the file is open.
    put: prepare(`INSERT INTO ${DEFAULT_LOCK_TABLE} (key, value, version, written_at) VALUES (?, ifnull(?, x''), ?, ?)
      ON CONFLICT (key) DO UPDATE SET value = excluded.value, version = excluded.version,
      written_at = excluded.written_at`),
    remove: prepare(`DELETE FROM ${DEFAULT_LOCK_TABLE} WHERE key = ?`),
  };
}

/** Returns the time since the machine booted. All processes share this clock, and none of them can set it. */
function getUptimeMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** Returns a lower bound for the age of a value that was written at the given uptime. */
function getAgeMs(writtenAt: number): number {
  const now = getUptimeMs();
  // A write time in the future means that the value was written before the last reboot.
  return writtenAt > now ? now : now - writtenAt;
}

/** Returns whether a path is on a network file system. Detection works only on Linux: elsewhere the result is false. */
export function isOnNetworkFileSystem(path: string, { type } = statfsSync(path)): boolean {
  return NETWORK_FILE_SYSTEMS.includes(type);
}

/** Returns the free space of the file system in bytes, or Infinity if the file system has no size limit. */
function getFreeBytes(path: string): number {
  const { blocks, bavail, bsize } = statfsSync(path);
  return blocks === 0 ? Infinity : bavail * bsize;
}

/** Returns the device and inode numbers of a file, or undefined if the file does not exist. */
function getFileId(path: string): string | undefined {
  const stats = statSync(path, { bigint: true, throwIfNoEntry: false });
  return stats && `${stats.dev}:${stats.ino}`;
}
