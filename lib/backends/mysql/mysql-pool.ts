import mysql, { type Pool, type PoolConnection, type QueryOptions, type ResultSetHeader } from 'mysql2';
import { ResponseTimeouts } from '../../core/response-timeouts.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { toNotSentError } from '../../errors/not-sent.error.js';
import { getErrorDetails, type NonRetryableErrors, TLS_ERROR_PATTERN } from '../cas/utils/classify-error.js';
import { requestsTls } from '../cas/utils/requests-tls.js';
import { parseWithClient } from '../cas/utils/resolve-options.js';
import {
  type Callback,
  markConnectionAlive,
  type PoolSettings,
  SqlPool,
  type Statement,
} from '../cas/utils/sql-pool.js';
import { getConnectionConfig, getSocket, killStatements, tagStatement } from './kill-statements.js';

/**
 * Configures the connections of the backend's own pool. Each statement is a separate transaction that reads committed
 * data. A statement waits for a database lock for at most one second, so that the statement cannot take effect long
 * after its caller has given up.
 */
const SESSION_SETUP_SQL = [
  "SET SESSION autocommit = 1, innodb_lock_wait_timeout = 1, lock_wait_timeout = 1, sql_mode = 'STRICT_ALL_TABLES'",
  'SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED',
];

/**
 * Saves the lock timeouts of a connection of the application's pool, and then sets them to one second, as
 * `SESSION_SETUP_SQL` does.
 */
const SHORTEN_TIMEOUTS_SQL =
  'SET @nestjs_locked_saved_row_timeout = @@innodb_lock_wait_timeout, ' +
  '@nestjs_locked_saved_table_timeout = @@lock_wait_timeout, ' +
  'innodb_lock_wait_timeout = 1, lock_wait_timeout = 1';
/** Restores the saved timeouts. The variables are NULL if the pool resets each connection that is released. */
const RESTORE_TIMEOUTS_SQL =
  'SET innodb_lock_wait_timeout = ' +
  'CAST(IFNULL(@nestjs_locked_saved_row_timeout, @@innodb_lock_wait_timeout) AS UNSIGNED), ' +
  'lock_wait_timeout = CAST(IFNULL(@nestjs_locked_saved_table_timeout, @@lock_wait_timeout) AS UNSIGNED)';

/** The bit flags of the `serverStatus` field in a response. */
const IN_TRANSACTION = 1;
const AUTOCOMMIT = 2;

/**
 * Overrides the settings of the application's pool that would change the format of results. `typeCast` must be a
 * function, because only a function overrides a `typeCast` function of the pool.
 */
const RESULT_OPTIONS: Partial<QueryOptions> = {
  typeCast: (_field, next) => next(),
  rowsAsArray: false,
  nestTables: false,
};

const PERMANENT_ERRORS: NonRetryableErrors = {
  config: [
    [/^ER_(ACCESS_DENIED|NOT_SUPPORTED_AUTH|HOST_NOT)/, 'login refused. Check user name and password'],
    [/^ER_(DBACCESS_DENIED|BAD_DB|NO_DB)/, 'the database does not exist, or the user may not use it'],
    [
      /^ER_TABLEACCESS/,
      'permission denied. Create the table in a migration, and grant the privileges listed in docs/backends/mysql.md',
    ],
    [
      /^(PUBLIC_KEY|MYSQL_CLEAR|AUTH_SWITCH)/,
      'login refused. Pass your own pool, with ssl, serverPublicKey, enableCleartextPlugin or authPlugins',
    ],
    [/^ER_NO_SUCH_TABLE/, 'the table does not exist. Set createTable: true, or run mysqlTableSql() in a migration'],
    [/^ER_BINLOG_STMT_MODE/, 'the server rejects writes to the lock table. Set its binlog_format to ROW or MIXED'],
    [/^ER_PARSE_ERROR/, 'the server is too old. Use MySQL 8 or MariaDB 10.6, or a newer version'],
    [/^ER_BAD_FIELD/, 'the table was not made for locks. Set another name with the option table'],
    [TLS_ERROR_PATTERN, 'no TLS connection. Check the certificates, and the ssl setting in the URL or the pool'],
    [/^Pool is closed/, 'the pool was ended. End it after the application has closed its locks'],
  ],
  refused: [[/^ER_(DISK|RECORD_FILE)_FULL/, 'the disk is full. The server accepts no new claims until space is freed']],
};

/**
 * The connections of applications' pools that `prepareConnection` has accepted, and that only stores have used since.
 * They stay prepared until the application takes them, so that a renewal needs one round trip. A busy event loop delays
 * each round trip.
 */
const preparedConnections = new WeakSet<PoolConnection>();
/** Whether a store is calling `getConnection`. The pool emits `acquire` for a free connection during that call. */
let isStoreAcquiring = false;
/** How many `release` events the pools have emitted. */
let releaseCount = 0;

/** Runs statements on MySQL or MariaDB. */
export class MysqlPool extends SqlPool<Pool, PoolConnection> {
  protected readonly name = 'mysql';
  protected readonly permanentErrors = PERMANENT_ERRORS;
  protected readonly missingTableCode = 'ER_NO_SUCH_TABLE';

  constructor(settings: PoolSettings<Pool>) {
    super(settings, createPool, { connection: markConnectionAlive, release: onRelease, acquire: onAcquire });
  }

  override async close(): Promise<void> {
    await super.close();
    const connections = getAllConnections(this.pool);
    for (let index = 0; index < connections.length; index += 1) restoreConnection(connections.get(index));
  }

  protected query(connection: PoolConnection, { name, text, values }: Statement, callback: Callback<unknown>): void {
    const options = { sql: tagStatement(connection, text), values, ...RESULT_OPTIONS };
    // Do not prepare statements on the application's pool, because the server keeps them until the connection closes.
    if (this.ownsPool && name !== undefined) connection.execute(options, callback);
    else connection.query(options, callback);
  }

  protected getPoolSizeForStatements(): number {
    // A limit of 0 means that the pool is unlimited.
    return this.pool.config.connectionLimit || Infinity;
  }

  protected connect(callback: Callback<PoolConnection>): void {
    isStoreAcquiring = true;
    try {
      this.pool.getConnection(callback);
    } finally {
      isStoreAcquiring = false;
    }
  }

  /**
   * Shortens the lock timeouts on a connection of the application's pool. Returns false if the server's response shows
   * that the connection has an open transaction. The backend's own pool needs no preparation.
   */
  protected async prepareConnection(connection: PoolConnection): Promise<boolean> {
    if (this.ownsPool || preparedConnections.has(connection)) return true;
    const response = this.runOnConnection<ResultSetHeader>(connection, { text: SHORTEN_TIMEOUTS_SQL, values: [] });
    const { serverStatus } = await response.catch((error: Error) => {
      throw toNotSentError(error);
    });
    if ((serverStatus & AUTOCOMMIT) !== 0) {
      if ((serverStatus & IN_TRANSACTION) !== 0) return false;
      preparedConnections.add(connection);
      return true;
    }
    this.releaseConnection(connection, false);
    throw new LockConfigError('mysql: the connections of the pool have autocommit = 0. Set url in place of pool');
  }

  /**
   * An `ER_` code shows that the server responded, so the connection works. The exceptions are the errors of a
   * read-only replica: a new connection to the same host name may reach the primary.
   */
  protected isConnectionUsableAfter(code: string): boolean {
    return /^ER_(?!OPTION_PREVENTS_STATEMENT|READ_ONLY_MODE|CANT_EXECUTE_IN_READ_ONLY)/.test(code);
  }

  protected releaseConnection(connection: PoolConnection, isUsable: boolean): void {
    if (isUsable) {
      const lastRelease = releaseCount;
      connection.release();
      // The pool emits neither `release` nor `acquire` if it passes the connection on to a waiting caller.
      if (releaseCount === lastRelease) restoreConnection(connection);
      return;
    }
    // Also destroy the socket. `mysql2` waits for the server to close it, and the server may be dead.
    connection.destroy();
    getSocket(connection).destroy();
  }

  protected cancelStatements(connections: readonly PoolConnection[]): Promise<readonly PoolConnection[]> {
    return killStatements(this.pool, connections, this.settings.timeoutMs);
  }

  protected unrefConnection(connection: PoolConnection): void {
    getSocket(connection).unref();
  }

  protected endPool(callback: Callback<void>): void {
    this.pool.end(callback);
  }
}

function onAcquire(connection: PoolConnection): void {
  if (!isStoreAcquiring) restoreConnection(connection);
}

function onRelease(connection: PoolConnection): void {
  releaseCount += 1;
  markConnectionAlive(connection);
}

/** Undoes `prepareConnection`. There is no need to wait, because a connection runs its statements in order. */
function restoreConnection(connection: PoolConnection): void {
  if (!preparedConnections.delete(connection)) return;
  connection.query(RESTORE_TIMEOUTS_SQL, (error) => error && connection.destroy());
}

/** Returns the pool's queue of all its connections, which is missing from the types of mysql2. */
function getAllConnections(pool: Pool): { readonly length: number; get(index: number): PoolConnection } {
  return (pool as Pool & { readonly _allConnections: ReturnType<typeof getAllConnections> })['_allConnections'];
}

/**
 * Creates the backend's own pool.
 *
 * @throws LockConfigError if `mysql2` rejects the URL, or would ignore its demand for TLS.
 */
function createPool(uri: string, timeoutMs: number): Pool {
  // The pool never closes idle connections. TCP keep-alive prevents a firewall from dropping them.
  const options = { uri, connectTimeout: 0, keepAliveInitialDelay: 10_000 };
  const pool = parseWithClient('MysqlBackend', () => mysql.createPool(options));
  if (requestsTls(uri) && !getConnectionConfig(pool).ssl) {
    pool.end();
    throw new LockConfigError(
      'MysqlBackend: url demands TLS with a setting that mysql2 ignores. Replace it with ' +
        'ssl={"verifyIdentity":true}, or pass your own pool with the option ssl',
    );
  }
  setUpNewConnections(pool, timeoutMs);
  // The timeout of each statement keeps the process alive, so a connection never has to.
  return pool.on('connection', (connection) => getSocket(connection).unref());
}

/**
 * Makes the pool run `SESSION_SETUP_SQL` before it provides a new connection, so that no statement waits behind the
 * setup. Aborts each connection attempt that takes longer than the timeout. The option `connectTimeout` would also
 * count the time in which the event loop is blocked.
 */
function setUpNewConnections(pool: Pool, timeoutMs: number): void {
  const timeouts = new ResponseTimeouts();
  // The pool has no event for the start of an attempt, but it adds the connection to this queue synchronously.
  const connections = getAllConnections(pool);
  const getConnection = pool.getConnection.bind(pool);
  pool.getConnection = (callback) => {
    const index = connections.length;
    const timeout = timeouts.start(timeoutMs, false, () => {
      if (opened !== undefined) getSocket(opened).destroy(new Error('connect ETIMEDOUT'));
    });
    getConnection((error, connection) => {
      const finish = (failure: typeof error): void => {
        timeouts.cancel(timeout);
        callback(failure, connection);
      };
      if (error || opened === undefined) finish(error);
      else runSessionSetup(connection, SESSION_SETUP_SQL, finish);
    });
    const opened = connections.length > index ? connections.get(index) : undefined;
  };
}

/** Runs the statements one after the other. Closes the connection if one of them fails. */
function runSessionSetup(
  connection: PoolConnection,
  [sql, ...remaining]: readonly string[],
  callback: (error: Error | null) => void,
): void {
  if (sql === undefined) return callback(null);
  connection.query(sql, (error) => {
    if (!error) return runSessionSetup(connection, remaining, callback);
    connection.destroy();
    callback(error);
  });
}

/** Returns whether a statement was rolled back because of a deadlock with a concurrent statement. */
export function isDeadlock(error: unknown): boolean {
  return getErrorDetails(error).code === 'ER_LOCK_DEADLOCK';
}
