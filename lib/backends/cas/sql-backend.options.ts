import type { ClockDriftOptions } from './cas.backend.js';

/** The options of the backends that store locks in an SQL table. Either `url` or `pool` is required. */
export interface SqlBackendOptions<Pool> extends ClockDriftOptions {
  /**
   * The URL of the database, such as `postgres://user:password@host:5432/database` or `mysql://…`. The backend creates
   * a connection pool from it, and ends that pool when the backend is closed. Set either `url` or `pool`.
   *
   * A URL that demands TLS in a notation that the client does not know causes a LockConfigError.
   */
  readonly url?: string | undefined;
  /**
   * An existing pool of `pg`, `mysql2` or `mysql2/promise`. The backend does not reconfigure or end the pool. End it
   * yourself after the application has closed.
   *
   * If your code holds a connection while it waits for a lock, use a separate pool for the locks. Otherwise the backend
   * may find no free connection.
   */
  readonly pool?: Pool | undefined;
  /**
   * The case-sensitive name of the table, optionally with a schema or a database, such as `'locks.nestjs_locks'`.
   * Default: `'nestjs_locks'`, which on PostgreSQL is in the schema `public`.
   */
  readonly table?: string | undefined;
  /**
   * Whether the backend creates the table if it does not exist. The database user needs permission to create tables.
   * Alternatively, run the SQL from `postgresTableSql()` or `mysqlTableSql()` in a migration. Default: false.
   */
  readonly createTable?: boolean | undefined;
  /**
   * How long the backend waits for a connection, and then for the response to a statement, in milliseconds. A statement
   * that times out is canceled on the server, and retried. Time in which the event loop is blocked does not count.
   * Default: 3000.
   */
  readonly commandTimeoutMs?: number | undefined;
}
