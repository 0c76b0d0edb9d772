import { assertKnownOptions } from '../../core/utils/validate-options.js';
import { Batcher } from '../cas/utils/batcher.js';
import type { Statement } from '../cas/utils/sql-pool.js';
import type { CasStore, Version, VersionedValue, WriteResult } from '../cas/cas-store.interface.js';
import { getErrorDetails } from '../cas/utils/classify-error.js';
import { listInPages } from '../cas/utils/paginate.js';
import { resolvePoolSettings, SQL_OPTION_NAMES } from '../cas/utils/resolve-options.js';
import { Watchers } from '../cas/utils/watchers.js';
import { PostgresPool } from './postgres-pool.js';
import { receiveNotifications } from './postgres-listener.js';
import type { PostgresBackendOptions } from './postgres.options.js';
import { resolveObjectNames, postgresTableSql } from './postgres.schema.js';

/**
 * The maximum number of keys that one statement writes. A larger batch would only delay the first keys in the batch.
 */
const MAX_BATCH_SIZE = 32;
/**
 * The columns that a batched write returns for each row: the 1-based index of the row's key in $1, and the row's
 * version.
 */
const RETURNED_COLUMNS = 'array_position($1::bytea[], key)::text AS key_index, version::text AS version';

/** The result of any statement in this file. Each statement returns only some of these columns. */
type Rows = { readonly rows: readonly Readonly<Record<'key_index' | 'version' | 'value' | 'age', string>>[] };
/** A key and one argument: the value to insert, or the expected version of the row to delete. */
type BatchedWrite = readonly [key: Buffer, argument: Uint8Array | string];

/** The compare-and-swap store of `PostgresBackend`. */
export class PostgresStore implements CasStore {
  readonly name = 'postgres';
  readonly watch?: (key: string, onChange: () => void) => () => void;
  private readonly table: ReturnType<typeof resolveObjectNames>;
  private readonly pool: PostgresPool;
  private readonly watchers: Watchers | undefined;
  private readonly insertions: Batcher<BatchedWrite, Version | undefined>;
  private readonly deletions: Batcher<BatchedWrite, Version | undefined>;

  /** @throws LockConfigError if an option is invalid. */
  constructor(options: PostgresBackendOptions) {
    assertKnownOptions(options, { ...SQL_OPTION_NAMES, listen: true });
    const { table, listen = true } = options;
    this.table = resolveObjectNames(table);
    const { name, sequence, channel } = this.table;
    // Take an advisory lock first, because concurrent CREATE … IF NOT EXISTS statements can fail.
    const tableLockIdSql = buildAdvisoryLockIdSql(name, `''`);
    const createTableSql = `SELECT pg_advisory_xact_lock(${tableLockIdSql});\n${postgresTableSql(table)}`;
    const settings = resolvePoolSettings('PostgresBackend', options, ['postgres:', 'postgresql:'], createTableSql);
    this.pool = new PostgresPool(settings);
    const advisoryLocksSql = buildAdvisoryLocksSql(name, settings.timeoutMs);
    const insertSql = `INSERT INTO ${name} (key, value, version) SELECT key, value, nextval('${sequence}')
      FROM unnest($1::bytea[], $2::bytea[]) AS given (key, value) WHERE ${advisoryLocksSql}
      ON CONFLICT (key) DO NOTHING RETURNING ${RETURNED_COLUMNS}`;
    const deleteSql = `DELETE FROM ${name} WHERE key = ANY ($1::bytea[])
      AND version = ($2::bigint[])[array_position($1::bytea[], key)] AND ${advisoryLocksSql}
      RETURNING ${RETURNED_COLUMNS}`;
    this.insertions = this.createBatcher('insert', insertSql);
    this.deletions = this.createBatcher('delete', deleteSql);
    if (!listen) return;
    const watchers = new Watchers((...connection) => receiveNotifications(this.pool, channel, ...connection));
    this.watchers = watchers;
    this.watch = (key, onChange) => watchers.add(Buffer.from(key).toString('hex'), onChange);
  }

  async read(key: string): Promise<VersionedValue | null> {
    const text = `SELECT version::text AS version, encode(value, 'base64') AS value,
      (extract(epoch FROM clock_timestamp() - written_at) * 1000)::text AS age FROM ${this.table.name} WHERE key = $1`;
    const [row] = (await this.pool.run<Rows>({ name: 'read', text, values: [Buffer.from(key)] })).rows;
    if (row === undefined) return null;
    return { version: BigInt(row.version), value: Buffer.from(row.value, 'base64'), ageMs: Number(row.age) };
  }

  async write(key: string, next: Uint8Array | null, expected: Version | null, notify = true): Promise<WriteResult> {
    const version = await this.compareAndSwap(key, next, expected, notify && this.watchers !== undefined);
    return version === undefined ? { ok: false, current: await this.read(key) } : { ok: true, version };
  }

  list(prefix: string): AsyncIterable<string> {
    const text = `SELECT encode(key, 'base64') AS value FROM ${this.table.name}
      WHERE key >= $1 AND key < $2 ORDER BY key LIMIT $3`;
    return listInPages(prefix, async (...values) => {
      const { rows } = await this.pool.run<Rows>({ text, values });
      return rows.map(({ value }) => Buffer.from(value, 'base64'));
    });
  }

  async close(): Promise<void> {
    await this.watchers?.close();
    await this.pool.close();
  }

  /**
   * Returns the version of the write, or undefined if the key does not have the expected version or the write
   * conflicted with a concurrent one.
   */
  private async compareAndSwap(
    key: string,
    next: Uint8Array | null,
    expected: Version | null,
    shouldNotify: boolean,
  ): Promise<Version | undefined> {
    if (next === null && expected === null) return (await this.read(key)) === null ? 0n : undefined;
    if (expected === null) return this.insertions.add([Buffer.from(key), next!]);
    if (next === null) return this.deletions.add([Buffer.from(key), String(expected)]);
    // Updates are not batched, so that a row that another transaction has locked cannot block the renewals of other
    // locks.
    const { name: table, sequence, channel } = this.table;
    const notification = shouldNotify ? `, pg_notify('${channel}', encode($1, 'hex'))` : '';
    const text = `UPDATE ${table} SET value = $2, version = nextval('${sequence}'), written_at = clock_timestamp()
      WHERE key = $1 AND version = $3 RETURNING '1' AS key_index, version::text AS version${notification}`;
    const name = shouldNotify ? 'update and notify' : 'update';
    return (await this.runWrite({ name, text, values: [Buffer.from(key), next, String(expected)] })).get('1');
  }

  /**
   * Creates a batcher for insertions or deletions, which acquire and release uncontended locks. These writes send no
   * notifications, because no other process is waiting.
   */
  private createBatcher(name: string, text: string): Batcher<BatchedWrite, Version | undefined> {
    const sendBatch = async (writes: readonly BatchedWrite[]): Promise<(Version | undefined)[]> => {
      const values = [writes.map(([key]) => key), writes.map(([, argument]) => argument)];
      const versions = await this.runWrite({ name, text, values });
      return writes.map((_, index) => versions.get(String(index + 1)));
    };
    // After a lock timeout (55P03), the server has rolled back the whole statement, so each write can be retried.
    return new Batcher(sendBatch, MAX_BATCH_SIZE, (error) => getErrorDetails(error).code === '55P03');
  }

  /** Runs a write, and returns the versions by the 1-based index of their keys. Keys with a conflict are left out. */
  private async runWrite(statement: Statement): Promise<ReadonlyMap<string, Version>> {
    const { rows } = await this.pool.run<Rows>(statement).catch((error: unknown): Rows => {
      // Treat a serialization failure or a deadlock as a conflict. Concurrent writes fail in this way if the isolation
      // level of the database is higher than READ COMMITTED.
      if (['40001', '40P01'].includes(getErrorDetails(error).code)) return { rows: [] };
      throw error;
    });
    return new Map(rows.map((row) => [row.key_index, BigInt(row.version)]));
  }
}

/**
 * Returns an SQL condition that takes an advisory lock for each key in $1 before the first row is written. All
 * statements take the locks in the same order, which prevents deadlocks. The statement fails after waiting half of
 * `commandTimeoutMs` for a database lock, so that the write does not take effect after its caller has given up.
 *
 * **The versions of a key must increase in the order of its writes.** An insertion takes its version from the sequence
 * before it writes the row. If another insertion and a deletion happened in between, the delayed row would have a lower
 * version than the deleted one. The advisory lock prevents this by serializing the insertions and deletions of a key.
 * An update needs no advisory lock, because it takes its version after finding the row with the expected version.
 */
function buildAdvisoryLocksSql(table: string, commandTimeoutMs: number): string {
  return `(SELECT count(pg_advisory_xact_lock(lock_id)::text)
    FROM (SELECT ${buildAdvisoryLockIdSql(table, 'key')} AS lock_id,
      set_config('lock_timeout', '${Math.ceil(commandTimeoutMs / 2)}', true)
      FROM unnest($1::bytea[]) AS key ORDER BY lock_id) AS ordered) > 0`;
}

/**
 * Returns an SQL expression for the id of a key's advisory lock. The hash includes the table name, because other tables
 * and programs may use advisory locks in the same database.
 *
 * @param keySql An SQL expression that evaluates to the key.
 */
function buildAdvisoryLockIdSql(table: string, keySql: string): string {
  return `hashtextextended('nestjs-locked ${table} ' || encode(${keySql}, 'hex'), 0)`;
}
