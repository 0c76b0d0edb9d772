import { statfsSync, statSync } from 'node:fs';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote } from '../../errors/messages.js';
import type { Version, VersionedValue, WriteResult } from '../cas/cas-store.interface.js';
import type { OpenSqlite, SqliteDatabase, SqliteStatement } from './sqlite.driver.js';

/** Marks the file as one of this store: "nlck" in ASCII. */
const APPLICATION_ID = 0x6e6c636b;
/**
 * The file systems of Linux that several machines can use at the same time, by their numbers in `linux/magic.h`: NFS, SMB,
 * Ceph, AFS and OCFS2.
 */
const NETWORK = [0x6969, 0x517b, 0xff534d42, 0xfe534d42, 0x00c36400, 0x5346414f, 0x6b414653, 0x7461636f];
/**
 * More than what a power failure may undo. SQLite syncs its log to the disk after a thousand pages, and each write of a
 * hundred processes may add some.
 */
const SKIPPED_VERSIONS = 2 ** 17;

/**
 * A full disk must end no lock. So the file and its log get this space in advance, in bytes. Renewals and releases need no
 * other, because SQLite begins the log anew after a thousand pages (4 MB).
 */
const RESERVED_BYTES = 5 * 2 ** 20;
/** Joining claims may need more. While the disk has less space than this, in bytes, none can join. */
const SPARE_BYTES = 2 ** 24;

/** `written_at` is the time of `uptimeMs`. */
const DEFINITION = `
  CREATE TABLE IF NOT EXISTS locks (key BLOB PRIMARY KEY, value BLOB NOT NULL, version INTEGER NOT NULL,
    written_at REAL NOT NULL) WITHOUT ROWID;
  CREATE TABLE IF NOT EXISTS latest (id INTEGER PRIMARY KEY CHECK (id = 1), version INTEGER NOT NULL);
  PRAGMA application_id = ${APPLICATION_ID};`;

/**
 * One connection to a file of locks. All calls are synchronous and take about 0.1 ms. If another process is writing,
 * they throw at once (`isBusy`) instead of blocking the event loop.
 *
 * **Versions** come from one counter, which a write raises in its own transaction. So they rise in the order of the
 * writes, for all keys. A write is not synced to the disk, because that would block the event loop for some
 * milliseconds. A crash of a process loses nothing. A power failure may lose the latest writes, and with them the
 * counter. That ends all processes that had the lost locks, and each opening skips more versions than may be lost. A
 * new file starts at the clock, so that versions also rise if the file was deleted.
 */
export class SqliteFile {
  private readonly database: SqliteDatabase;
  private readonly statements: ReturnType<typeof prepare>;
  private readonly identity: string | undefined;
  private writes = 0;

  /** Creates the file if it does not exist. Its folder must exist. */
  constructor(
    open: OpenSqlite,
    private readonly path: string,
    private readonly spareBytes = SPARE_BYTES,
  ) {
    this.database = open(path);
    try {
      this.setUp();
      this.statements = prepare(this.database);
      this.identity = identityOf(path);
    } catch (error) {
      this.database.close();
      throw error;
    }
  }

  /** Whether the path no longer leads to this file. Other processes would use the new one, and grant locks there. */
  get isReplaced(): boolean {
    return identityOf(this.path) !== this.identity;
  }

  /** A number that differs after each write, for any key. Reading it takes a few microseconds. */
  get latestWrite(): number {
    // SQLite counts only the writes of other connections.
    return this.statements.latestWrite.get()!.data_version + this.writes;
  }

  read(key: string): VersionedValue | null {
    const row = this.statements.read.get(Buffer.from(key));
    if (row === undefined) return null;
    return { version: BigInt(row.version), value: Buffer.from(row.value), ageMs: ageOf(row.writtenAt) };
  }

  write(key: string, next: Uint8Array | null, expected: Version | null): WriteResult {
    const { nextVersion, put, remove } = this.statements;
    const bytes = Buffer.from(key);
    return this.transaction(() => {
      const current = this.read(key);
      if ((current?.version ?? null) !== expected) return { ok: false, current };
      // Only a claim that joins makes a queue longer.
      const joins = next !== null && next.length > (current?.value.length ?? 0);
      if (joins && spaceOn(this.path) < this.spareBytes) throw new Error('the disk is full');
      const { version } = nextVersion.get()!;
      if (next === null) remove.run(bytes);
      else put.run(bytes, next, version, uptimeMs());
      this.writes += 1;
      return { ok: true, version: BigInt(version) };
    });
  }

  /** Returns up to `limit` keys in the order of their bytes, from `from` on and below `end`. */
  list(from: Uint8Array, end: Uint8Array, limit: number): readonly Buffer[] {
    return this.statements.list.all(from, end, limit).map(({ key }) => Buffer.from(key));
  }

  close(): void {
    this.database.close();
  }

  private setUp(): void {
    const { database } = this;
    // Waiting would block the event loop. The store repeats the call instead.
    database.exec('PRAGMA busy_timeout = 0');
    const valueOf = (sql: string): unknown => Object.values(database.prepare(sql).get() as object)[0];
    // In this order, because another process may be creating the tables, which sets the id in the same transaction.
    const isNew = valueOf('SELECT count(*) FROM sqlite_schema') === 0;
    if (!isNew && valueOf('PRAGMA application_id') !== APPLICATION_ID) {
      throw new LockConfigError(
        `SqliteBackend: the file ${quote(this.path)} is the database of another application, whose transactions would block the locks. Set another file, which need not exist`,
      );
    }
    if (isOnNetwork(this.path) || valueOf('PRAGMA journal_mode = WAL') !== 'wal') {
      throw new LockConfigError(
        `SqliteBackend: the file ${quote(this.path)} is on a network file system, where two machines could hold the same lock. Set a file on a local disk, or use another store`,
      );
    }
    // Later writes are not synced to the disk.
    database.exec('PRAGMA synchronous = FULL');
    this.transaction(() => {
      database.exec(DEFINITION);
      database.prepare('INSERT OR IGNORE INTO latest (id, version) VALUES (1, ?)').run(Date.now() * 1_000);
      database.prepare('UPDATE latest SET version = version + ?').run(SKIPPED_VERSIONS);
    });
    database.exec('PRAGMA synchronous = NORMAL');
    if (statSync(`${this.path}-wal`).size < RESERVED_BYTES) {
      // Two transactions, because only the first one writes these bytes to the log, and the second one frees them.
      database.exec(`CREATE TABLE IF NOT EXISTS spare AS SELECT zeroblob(${RESERVED_BYTES}) AS bytes`);
      database.exec('DROP TABLE IF EXISTS spare');
    }
  }

  /** Takes the lock for writing at the beginning. Otherwise a transaction could fail after it has read. */
  private transaction<T>(work: () => T): T {
    const { database } = this;
    database.exec('BEGIN IMMEDIATE');
    try {
      const result = work();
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

function prepare(database: SqliteDatabase) {
  const statement = <Row = never>(sql: string): SqliteStatement<Row> => database.prepare(sql) as SqliteStatement<Row>;
  return {
    read: statement<{ version: number; value: Uint8Array; writtenAt: number }>(
      'SELECT version, value, written_at AS writtenAt FROM locks WHERE key = ?',
    ),
    latestWrite: statement<{ data_version: number }>('PRAGMA data_version'),
    // An empty value may arrive as NULL.
    list: statement<{ key: Uint8Array }>(
      `SELECT key FROM locks WHERE key >= ifnull(?, x'') AND key < ? ORDER BY key LIMIT ?`,
    ),
    nextVersion: statement<{ version: number }>('UPDATE latest SET version = version + 1 RETURNING version'),
    put: statement(`REPLACE INTO locks VALUES (?, ifnull(?, x''), ?, ?)`),
    remove: statement('DELETE FROM locks WHERE key = ?'),
  };
}

/** How long the machine has been running. All its processes read the same time, and no program can set it. */
function uptimeMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** Returns how old a value is, at least. */
function ageOf(writtenAt: number): number {
  const now = uptimeMs();
  // It was written before the machine started.
  return writtenAt > now ? now : now - writtenAt;
}

/** Returns false on other systems than Linux. */
export function isOnNetwork(path: string, { type } = statfsSync(path)): boolean {
  return NETWORK.includes(type);
}

/** Returns how much space the disk has left, in bytes. Some file systems have no limit. */
function spaceOn(path: string): number {
  const { blocks, bavail, bsize } = statfsSync(path);
  return blocks === 0 ? Infinity : bavail * bsize;
}

function identityOf(path: string): string | undefined {
  const stats = statSync(path, { bigint: true, throwIfNoEntry: false });
  return stats && `${stats.dev}:${stats.ino}`;
}
