import type { Pool } from 'pg';
import { assertKnownOptions } from '../../core/utils/validate-options.js';
import { Batches } from '../cas/utils/batcher.js';
import type { Statement } from '../cas/utils/sql-pool.js';
import type { CasStore, Version, VersionedValue, WriteResult } from '../cas/cas-store.interface.js';
import { factsOf } from '../cas/utils/classify-error.js';
import { listInPages } from '../cas/utils/paginate.js';
import { readPoolSettings, TABLE_OPTIONS, type TableOptions } from '../cas/utils/store-options.js';
import { Watchers } from '../cas/utils/watchers.js';
import { PostgresConnections } from './postgres-pool.js';
import { receiveNotifications } from './postgres-listener.js';
import { namesOf, postgresTableSql } from './postgres.schema.js';

/** Either `url` or `pool` is required. */
export interface PostgresBackendOptions extends TableOptions<Pool> {
  /**
   * Whether to notify waiters with NOTIFY, and to keep one connection for LISTEN if the pool has three or more. If no
   * notifications arrive, as on a smaller pool or behind a pooler in transaction mode, the waiters ask ten times a
   * second. `false` saves the commands in that case. Use the same value in all processes. Default: true.
   */
  readonly listen?: boolean | undefined;
}

/** How many keys one statement writes. With more, the first would only wait for the others. */
const MAX_WRITES = 32;
/** The place of the key of a row among those in $1, from 1 on. */
const PLACE = 'array_position($1::bytea[], key)::text AS place, version::text AS version';

/** The columns of all statements. */
type Rows = { readonly rows: readonly Readonly<Record<'place' | 'version' | 'value' | 'age', string>>[] };
/** A key, with its value for an insertion, or its expected version for a deletion. */
type Write = readonly [key: Buffer, given: Uint8Array | string];

/** The compare-and-swap store of `PostgresBackend`. */
export class PostgresStore implements CasStore {
  readonly name = 'postgres';
  readonly watch?: (key: string, changed: () => void) => () => void;
  private readonly table: ReturnType<typeof namesOf>;
  private readonly pool: PostgresConnections;
  private readonly watchers: Watchers | undefined;
  private readonly insertions: Batches<Write, Version | undefined>;
  private readonly deletions: Batches<Write, Version | undefined>;

  /** Connects at the first call. @throws LockConfigError if an option is wrong. */
  constructor(options: PostgresBackendOptions) {
    assertKnownOptions(options, { ...TABLE_OPTIONS, listen: true });
    const { table, listen = true } = options;
    this.table = namesOf(table);
    const { name, sequence, channel } = this.table;
    // In turns, because concurrent CREATE … IF NOT EXISTS statements fail.
    const create = `SELECT pg_advisory_xact_lock(${turnOf(name, `''`)});\n${postgresTableSql(table)}`;
    const settings = readPoolSettings('PostgresBackend', options, ['postgres:', 'postgresql:'], create);
    this.pool = new PostgresConnections(settings);
    const turns = allTurns(name, settings.timeoutMs);
    const insert = `INSERT INTO ${name} (key, value, version) SELECT key, value, nextval('${sequence}')
      FROM unnest($1::bytea[], $2::bytea[]) AS given (key, value) WHERE ${turns}
      ON CONFLICT (key) DO NOTHING RETURNING ${PLACE}`;
    const remove = `DELETE FROM ${name} WHERE key = ANY ($1::bytea[])
      AND version = ($2::bigint[])[array_position($1::bytea[], key)] AND ${turns} RETURNING ${PLACE}`;
    this.insertions = this.batches('insert', insert);
    this.deletions = this.batches('delete', remove);
    if (!listen) return;
    const watchers = new Watchers((...connection) => receiveNotifications(this.pool, channel, ...connection));
    this.watchers = watchers;
    this.watch = (key, changed) => watchers.add(Buffer.from(key).toString('hex'), changed);
  }

  async read(key: string): Promise<VersionedValue | null> {
    const text = `SELECT version::text AS version, encode(value, 'base64') AS value,
      (extract(epoch FROM clock_timestamp() - written_at) * 1000)::text AS age FROM ${this.table.name} WHERE key = $1`;
    const [row] = (await this.pool.run<Rows>({ name: 'read', text, values: [Buffer.from(key)] })).rows;
    if (row === undefined) return null;
    return { version: BigInt(row.version), value: Buffer.from(row.value, 'base64'), ageMs: Number(row.age) };
  }

  async write(key: string, next: Uint8Array | null, expected: Version | null, notify = true): Promise<WriteResult> {
    const version = await this.replace(key, next, expected, notify && this.watchers !== undefined);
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

  /** Returns the version of the write. undefined: the present value has another version than expected. */
  private async replace(
    key: string,
    next: Uint8Array | null,
    expected: Version | null,
    notifies: boolean,
  ): Promise<Version | undefined> {
    if (next === null && expected === null) return (await this.read(key)) === null ? 0n : undefined;
    if (expected === null) return this.insertions.add([Buffer.from(key), next!]);
    if (next === null) return this.deletions.add([Buffer.from(key), String(expected)]);
    // One by one, so that a row which someone has locked by hand ends no other lock.
    const { name: table, sequence, channel } = this.table;
    const notification = notifies ? `, pg_notify('${channel}', encode($1, 'hex'))` : '';
    const text = `UPDATE ${table} SET value = $2, version = nextval('${sequence}'), written_at = clock_timestamp()
      WHERE key = $1 AND version = $3 RETURNING '1' AS place, version::text AS version${notification}`;
    const name = notifies ? 'update and notify' : 'update';
    return (await this.writeAll({ name, text, values: [Buffer.from(key), next, String(expected)] })).get('1');
  }

  /** Free locks are acquired and released with these, and no other process waits for them. */
  private batches(name: string, text: string): Batches<Write, Version | undefined> {
    const make = async (writes: readonly Write[]): Promise<(Version | undefined)[]> => {
      const values = [writes.map(([key]) => key), writes.map(([, given]) => given)];
      const versions = await this.writeAll({ name, text, values });
      return writes.map((_, index) => versions.get(String(index + 1)));
    };
    // After a lock timeout, the server has undone the whole statement.
    return new Batches(make, MAX_WRITES, (error) => factsOf(error).code === '55P03');
  }

  /** Returns the version of each write by its place, from 1 on. One that met a conflict has none. */
  private async writeAll(statement: Statement): Promise<ReadonlyMap<string, Version>> {
    const { rows } = await this.pool.run<Rows>(statement).catch((error: unknown): Rows => {
      // Concurrent transactions fail if the isolation level of the database is higher than READ COMMITTED.
      if (['40001', '40P01'].includes(factsOf(error).code)) return { rows: [] };
      throw error;
    });
    return new Map(rows.map(({ place, version }) => [place, BigInt(version)]));
  }
}

/**
 * Returns a condition that waits for the turns of all keys in $1 before the first row is written, in an order that is the
 * same for all statements. If one takes too long, the statement fails, because its caller would have given up.
 *
 * **The versions of a key must rise in the order of its writes.** An insertion takes its version from the sequence
 * before it writes the row. If another insertion and a deletion came in between, the late row would have a smaller
 * version than the deleted one. So insertions and deletions of a key take turns, by an advisory lock. An update needs
 * no turn, because it takes its version after it has found the row with the expected one.
 */
function allTurns(table: string, withinMs: number): string {
  return `(SELECT count(pg_advisory_xact_lock(turn)::text)
    FROM (SELECT ${turnOf(table, 'key')} AS turn, set_config('lock_timeout', '${Math.ceil(withinMs / 2)}', true)
      FROM unnest($1::bytea[]) AS key ORDER BY turn) AS ordered) > 0`;
}

/** Contains the table, because other tables and programs may use advisory locks in the same database. */
function turnOf(table: string, key: string): string {
  return `hashtextextended('nestjs-locked ${table} ' || encode(${key}, 'hex'), 0)`;
}
