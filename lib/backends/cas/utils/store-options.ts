import { LockConfigError } from '../../../errors/lock-config.error.js';
import type { ClockDriftOptions } from '../cas.backend.js';
import type { PoolSettings } from './sql-pool.js';

/** The options of a store in a table of a database. Either `url` or `pool` is required. */
export interface TableOptions<Pool> extends ClockDriftOptions {
  /**
   * URL of the database, such as `postgres://user:password@host:5432/database` or `mysql://…`. The store creates a pool
   * for it, and ends the pool when it is closed. Set either `url` or `pool`.
   */
  readonly url?: string | undefined;
  /**
   * A pool of `pg`, or of `mysql2` or `mysql2/promise`. The store does not change or end it. End it after the
   * application has closed.
   *
   * Use a pool for locks only, if callers hold a connection while they wait for a lock. Otherwise the locks may find no
   * free connection.
   */
  readonly pool?: Pool | undefined;
  /**
   * Name of the table, with or without a schema or a database, such as `'locks.nestjs_locks'`. Case-sensitive. Default:
   * `'nestjs_locks'`, on PostgreSQL in the schema `public`.
   */
  readonly table?: string | undefined;
  /**
   * Whether to create the table if it does not exist, which needs the permission to create. Otherwise run the SQL of
   * `postgresTableSql()` or `mysqlTableSql()` in a migration. Default: false.
   */
  readonly createTable?: boolean | undefined;
  /**
   * How long a call waits for a connection, and then for its answer, in milliseconds. Then it fails, and the core
   * repeats it. Default: 3000.
   */
  readonly commandTimeoutMs?: number | undefined;
}

export const TABLE_OPTIONS = {
  url: true,
  pool: true,
  table: true,
  createTable: true,
  commandTimeoutMs: true,
  driftRatio: true,
} as const;

/** `definition` creates the table. @throws LockConfigError if an option is wrong. */
export function readPoolSettings<Pool>(
  store: string,
  { url, pool, createTable, commandTimeoutMs }: TableOptions<Pool>,
  protocols: readonly string[],
  definition: string,
): PoolSettings<Pool> {
  if ((url === undefined) === (pool === undefined)) {
    throw new LockConfigError(`${store}: set exactly one of url and pool. Is a setting missing, such as DATABASE_URL?`);
  }
  const source = pool ?? readUrl(store, url!, protocols);
  return { source, timeoutMs: readTimeout(store, commandTimeoutMs), createTable: createTable ? definition : undefined };
}

/** @throws LockConfigError without any part of the URL, because it may contain a password. */
export function readUrl(store: string, url: string, protocols: readonly string[]): string {
  if (URL.canParse(url) && protocols.includes(new URL(url).protocol)) return url;
  throw new LockConfigError(`${store}: url must begin with ${protocols.join('// or ')}//. Is a setting missing?`);
}

/** @throws LockConfigError for a time that Node cannot wait. */
export function readTimeout(store: string, commandTimeoutMs = 3_000): number {
  if (commandTimeoutMs >= 1 && commandTimeoutMs < 2 ** 31) return commandTimeoutMs;
  throw new LockConfigError(`${store}: commandTimeoutMs must be 1 or more milliseconds, not ${commandTimeoutMs}`);
}
