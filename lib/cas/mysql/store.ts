import type { Pool } from 'mysql2';
import type { Pool as PromisePool } from 'mysql2/promise';
import { checkNames } from '../../core/options.js';
import type { CasStore, Version, Versioned, Written } from '../store-contract.js';
import { isRolledBack, MysqlCommands } from './connections.js';
import { bytesOf, MysqlTable } from './table.js';
import { factsOf } from '../stores/final-errors.js';
import { readSource, readTimeout, TABLE_OPTIONS, type TableOptions } from '../stores/options.js';

/** Either `url` or `pool` is required. */
export type MysqlStoreOptions = TableOptions<Pool | PromisePool>;

/** How many keys one statement lists or removes. */
const PAGE = 1_000;
/** How often the rows of deleted keys are removed, in milliseconds. */
const REMOVE_EVERY_MS = 5_000;

/**
 * Stores locks in a table of MySQL 8 or MariaDB 10.6 and later: `new CasBackend({ store: new MysqlStore({ url }) })`. Each
 * write is a transaction of its own.
 *
 * These servers cannot notify their clients. So a waiter learns at once of a release by its own process, and asks for those
 * of other processes. On average, it gets these late by a quarter of the time for which the lock was held, up to 50 ms.
 *
 * What it cannot promise: a database that loses confirmed writes also loses locks. That can happen with
 * `innodb_flush_log_at_trx_commit` other than 1, or after a failover to an asynchronous replica.
 */
export class MysqlStore implements CasStore {
  readonly name = 'mysql';
  private readonly table: MysqlTable;
  private readonly commands: MysqlCommands;
  private readonly createTable: boolean;
  /** Removes the rows of deleted keys, once this process has deleted one. */
  private removal: NodeJS.Timeout | undefined;

  /** Connects at the first call. @throws LockConfigError if an option is wrong. */
  constructor(options: MysqlStoreOptions) {
    checkNames(options, TABLE_OPTIONS);
    const { table, createTable = false, commandTimeoutMs } = options;
    const source = readSource('MysqlStore', options, ['mysql:', 'mariadb:']);
    const pool = typeof source === 'object' && 'pool' in source ? (source.pool as Pool) : (source as Pool | string);
    this.table = new MysqlTable(table);
    this.commands = new MysqlCommands(pool, readTimeout('MysqlStore', commandTimeoutMs));
    this.createTable = createTable;
  }

  async read(key: string): Promise<Versioned | null> {
    const [row] = await this.withTable(() => this.commands.run(this.table.read(key)));
    if (row === undefined) return null;
    const { version, value, age } = row as { version: string; value: Buffer; age: string };
    return { version: BigInt(version), value, ageMs: Number(age) };
  }

  async write(key: string, next: Uint8Array | null, expected: Version | null): Promise<Written> {
    const version = await this.replace(key, next, expected);
    return version === undefined ? { ok: false, current: await this.read(key) } : { ok: true, version };
  }

  async *list(prefix: string): AsyncIterable<string> {
    let last: Uint8Array = bytesOf('');
    for (;;) {
      const rows = await this.withTable(() => this.commands.run(this.table.list(prefix, last, PAGE)));
      for (const { lock_key: key } of rows) yield (last = key as Buffer).toString();
      if (rows.length < PAGE) return;
    }
  }

  async close(): Promise<void> {
    clearInterval(this.removal);
    if (this.removal !== undefined) await this.removeDeleted();
    await this.commands.close();
  }

  /** Returns the new version. undefined: the present value has another version than expected. */
  private async replace(key: string, next: Uint8Array | null, expected: Version | null): Promise<Version | undefined> {
    if (expected === null && next === null) return (await this.read(key)) === null ? 0n : undefined;
    try {
      if (expected === null) {
        const { insertId } = await this.withTable(() => this.commands.write(this.table.insert(key, next!), true));
        return insertId > 0 ? BigInt(insertId) : undefined;
      }
      const update = this.table.update(key, next, expected);
      const { affectedRows } = await this.withTable(() => this.commands.write(update, next === null));
      if (next === null) this.removal ??= setInterval(() => void this.removeDeleted(), REMOVE_EVERY_MS).unref();
      return affectedRows > 0 ? expected + 1n : undefined;
    } catch (error) {
      if (isRolledBack(error)) return undefined;
      throw error;
    }
  }

  /** Removes the rows of deleted keys, also those that a process which has crashed left behind. */
  private async removeDeleted(): Promise<void> {
    const { commands, table } = this;
    try {
      for (;;) {
        const rows = await commands.run(table.deleted(PAGE));
        if (rows.length === 0) return;
        const upTo = rows.map(({ version }) => BigInt(version as string)).reduce((a, b) => (a > b ? a : b));
        const keys = rows.map(({ lock_key: key }) => key as Buffer);
        for (const statement of table.remove(keys, upTo)) await commands.write(statement);
      }
    } catch {
      // This process or another one tries again.
    }
  }

  /** Creates the table when it is missing, and not before, because that needs a permission of its own. */
  private async withTable<T>(run: () => Promise<T>): Promise<T> {
    return run().catch(async (error: Error) => {
      if (!this.createTable || factsOf(error.cause).code !== 'ER_NO_SUCH_TABLE') throw error;
      await this.commands.write(this.table.create());
      return run();
    });
  }
}
