import type { Pool } from 'pg';
import { checkNames } from '../../core/options.js';
import type { CasStore, Version, Versioned, Written } from '../store-contract.js';
import { Batches } from '../sql/batches.js';
import { PostgresCommands, type Row } from './connections.js';
import { receiveNotifications } from './notifications.js';
import { type Deletion, type Insertion, PostgresTable, type Statement, topicOf } from './table.js';
import { factsOf } from '../stores/final-errors.js';
import { readSource, readTimeout, TABLE_OPTIONS, type TableOptions } from '../stores/options.js';
import { Watchers } from '../stores/watchers.js';

/** Either `url` or `pool` is required. */
export interface PostgresStoreOptions extends TableOptions<Pool> {
  /**
   * Whether to notify waiters with NOTIFY, and to keep one connection for LISTEN if the pool has three or more. If no
   * notifications arrive, as on a smaller pool or behind a pooler in transaction mode, the waiters ask ten times a
   * second. `false` saves the commands in that case. Use the same value in all processes. Default: true.
   */
  readonly listen?: boolean | undefined;
}

/** How many keys one statement writes. With more, the first would only wait for the others. */
const MAX_WRITES = 32;
/** How many keys one statement lists. */
const LIST_PAGE = 1_000;

/**
 * Stores locks in a table of PostgreSQL 12 or later: `new CasBackend({ store: new PostgresStore({ url }) })`. No
 * write is part of a transaction of the application.
 *
 * What it cannot promise: a database that loses confirmed writes also loses locks. That can happen with
 * `synchronous_commit = off`, or after a failover to an asynchronous standby.
 */
export class PostgresStore implements CasStore {
  readonly name = 'postgres';
  readonly watch?: (key: string, changed: () => void) => () => void;
  private readonly table: PostgresTable;
  private readonly commands: PostgresCommands;
  private readonly watchers: Watchers | undefined;
  private readonly insertions = this.batches((writes: readonly Insertion[], ms) => this.table.insert(writes, ms));
  private readonly deletions = this.batches((writes: readonly Deletion[], ms) => this.table.delete(writes, ms));
  private readonly createTable: boolean;

  /** Connects at the first call. @throws LockConfigError if an option is wrong. */
  constructor(options: PostgresStoreOptions) {
    checkNames(options, { ...TABLE_OPTIONS, listen: true });
    const { table, createTable = false, listen = true, commandTimeoutMs } = options;
    const source = readSource('PostgresStore', options, ['postgres:', 'postgresql:']);
    this.table = new PostgresTable(table);
    this.commands = new PostgresCommands(source, readTimeout('PostgresStore', commandTimeoutMs));
    this.createTable = createTable;
    if (!listen) return;
    const watchers = new Watchers((...connection) => receiveNotifications(this.commands, this.table, ...connection));
    this.watchers = watchers;
    this.watch = (key, changed) => watchers.add(topicOf(key), changed);
  }

  async read(key: string): Promise<Versioned | null> {
    const [row] = await this.run(this.table.read(key));
    if (row === undefined) return null;
    return { version: BigInt(row.version), value: Buffer.from(row.value, 'base64'), ageMs: Number(row.age) };
  }

  async write(key: string, next: Uint8Array | null, expected: Version | null, notify = true): Promise<Written> {
    const version = await this.replace(key, next, expected, notify);
    return version === undefined ? { ok: false, current: await this.read(key) } : { ok: true, version };
  }

  async *list(prefix: string): AsyncIterable<string> {
    let last: Uint8Array = Buffer.alloc(0);
    for (;;) {
      const rows = await this.run(this.table.list(prefix, last, LIST_PAGE));
      for (const { value } of rows) yield (last = Buffer.from(value, 'base64')).toString();
      if (rows.length < LIST_PAGE) return;
    }
  }

  async close(): Promise<void> {
    await this.watchers?.close();
    await this.commands.close();
  }

  /** Returns the version of the write. undefined: the present value has another version than expected. */
  private async replace(
    key: string,
    next: Uint8Array | null,
    expected: Version | null,
    notify: boolean,
  ): Promise<Version | undefined> {
    if (next === null && expected === null) return (await this.read(key)) === null ? 0n : undefined;
    if (expected === null) return this.insertions.add({ key, value: next! });
    if (next === null) return this.deletions.add({ key, expected });
    // One by one, so that a row which someone has locked by hand ends no other lock.
    const update = this.table.update(key, next, expected, notify && this.watchers !== undefined);
    return (await this.writeAll(update)).get('1');
  }

  /** Free locks are acquired and released with these, and no other process waits for them. */
  private batches<Write>(
    statement: (writes: readonly Write[], withinMs: number) => Statement,
  ): Batches<Write, Version | undefined> {
    const make = async (writes: readonly Write[]): Promise<(Version | undefined)[]> => {
      const versions = await this.writeAll(statement(writes, this.commands.timeoutMs));
      return writes.map((_, index) => versions.get(String(index + 1)));
    };
    // After a lock timeout, the server has undone the whole statement.
    return new Batches(make, MAX_WRITES, (error) => factsOf(error).code === '55P03');
  }

  /** Returns the version of each write by its place, from 1 on. One that met a conflict has none. */
  private async writeAll(statement: Statement): Promise<ReadonlyMap<string, Version>> {
    const rows = await this.run(statement).catch((error: unknown): readonly Row[] => {
      // Concurrent transactions fail if the isolation level of the database is higher than READ COMMITTED.
      if (['40001', '40P01'].includes(factsOf(error).code)) return [];
      throw error;
    });
    return new Map(rows.map(({ place, version }) => [place, BigInt(version)]));
  }

  /** Creates the table when it is missing, and not before, because that needs a permission of its own. */
  private async run(statement: Statement): Promise<readonly Row[]> {
    const { commands, table } = this;
    return commands.run(statement).catch(async (error: Error) => {
      if (!this.createTable || factsOf(error.cause).code !== '42P01') throw error;
      await commands.run(table.create());
      return commands.run(statement);
    });
  }
}
