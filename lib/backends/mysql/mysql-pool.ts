import type { Socket } from 'node:net';
import mysql, { type Pool, type PoolConnection, type QueryOptions, type ResultSetHeader } from 'mysql2';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { toNotSentError } from '../../errors/not-sent.error.js';
import { Batcher } from '../cas/utils/batcher.js';
import { getErrorDetails, type NonRetryableErrors, TLS_ERROR_PATTERN } from '../cas/utils/classify-error.js';
import {
  type Callback,
  markConnectionAlive,
  type PoolSettings,
  SqlPool,
  type Statement,
} from '../cas/utils/sql-pool.js';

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
/**
 * Restores the saved timeouts. The variables are NULL if `SHORTEN_TIMEOUTS_SQL` never ran, which happens when the pool
 * provides the connection only after `commandTimeoutMs` has elapsed.
 */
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

/** The maximum number of writes in one request. The server commits them sequentially, all within one timeout. */
const MAX_BATCH_SIZE = 4;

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
    [/^ER_BAD_FIELD/, 'the table was not made for locks. Set another name with the option table'],
    [TLS_ERROR_PATTERN, 'no TLS connection. Check the certificates, and the ssl setting in the URL or the pool'],
    [/^Pool is closed/, 'the pool was ended. End it after the application has closed its locks'],
  ],
  refused: [[/^ER_(DISK|RECORD_FILE)_FULL/, 'the disk is full. The server accepts no new claims until space is freed']],
};

/** Runs statements on MySQL or MariaDB. */
export class MysqlPool extends SqlPool<Pool, PoolConnection> {
  protected readonly name = 'mysql';
  protected readonly permanentErrors = PERMANENT_ERRORS;
  protected readonly missingTableCode = 'ER_NO_SUCH_TABLE';
  private readonly batcher = new Batcher<Statement, ResultSetHeader>(
    (statements) => this.sendBatch(statements),
    MAX_BATCH_SIZE,
  );

  constructor(settings: PoolSettings<Pool>) {
    super(settings, createPool, { connection: markConnectionAlive, release: markConnectionAlive });
  }

  /**
   * Runs a write statement.
   *
   * @param canBatch Whether the write may share a request with other writes from this turn of the event loop. Only the
   * backend's own pool allows several statements in a request.
   */
  write(statement: Statement, canBatch: boolean): Promise<ResultSetHeader> {
    return canBatch && this.ownsPool ? this.batcher.add(statement) : this.run(statement);
  }

  protected query(connection: PoolConnection, { name, text, values }: Statement, callback: Callback<unknown>): void {
    const options = { sql: text, values, ...RESULT_OPTIONS };
    // Do not prepare statements on the application's pool, because the server keeps them until the connection closes.
    if (this.ownsPool && name !== undefined) connection.execute(options, callback);
    else connection.query(options, callback);
  }

  protected connect(callback: Callback<PoolConnection>): void {
    this.pool.getConnection(callback);
  }

  /**
   * Shortens the lock timeouts on a connection of the application's pool. Returns false if the server's response shows
   * that the connection has an open transaction. The backend's own pool needs no preparation.
   */
  protected async prepareConnection(connection: PoolConnection): Promise<boolean> {
    if (this.ownsPool) return true;
    const response = this.runOnConnection<ResultSetHeader>(connection, { text: SHORTEN_TIMEOUTS_SQL, values: [] });
    const { serverStatus } = await response.catch((error: Error) => {
      throw toNotSentError(error);
    });
    if ((serverStatus & AUTOCOMMIT) !== 0) return (serverStatus & IN_TRANSACTION) === 0;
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
      // There is no need to wait for the response, because the connection runs `RESTORE_TIMEOUTS_SQL` before any later
      // statement.
      if (!this.ownsPool) connection.query(RESTORE_TIMEOUTS_SQL, (error) => error && connection.destroy());
      connection.release();
      return;
    }
    // Also destroy the socket. `mysql2` waits for the server to close it, and the server may be dead.
    connection.destroy();
    getSocket(connection).destroy();
  }

  /** Ends the pool and ignores any error. `end` reports an error if a connection attempt in progress fails. */
  protected endPool(): Promise<void> {
    return new Promise((resolve) => this.pool.end(() => resolve()));
  }

  /**
   * Sends several statements in one request. Each statement is a separate transaction. After an error, the server skips
   * the remaining statements.
   */
  private async sendBatch(statements: readonly Statement[]): Promise<readonly ResultSetHeader[]> {
    if (statements.length === 1) return [await this.run<ResultSetHeader>(statements[0]!)];
    const text = statements.map((statement) => statement.text).join(';');
    const values = statements.flatMap((statement) => statement.values);
    try {
      return await this.run<ResultSetHeader[]>({ text, values });
    } catch (error) {
      // Do not let the caller treat the deadlock as a conflict, because earlier statements of the batch may have taken
      // effect.
      if (isDeadlock(error)) throw new Error(`one of ${statements.length} writes failed`, { cause: error });
      throw error;
    }
  }
}

/** Creates the backend's own pool. */
function createPool(uri: string, connectTimeout: number): Pool {
  // The pool never closes idle connections. TCP keep-alive prevents a firewall from dropping them.
  const pool = mysql.createPool({ uri, connectTimeout, keepAliveInitialDelay: 10_000, multipleStatements: true });
  pool.on('connection', (connection) => {
    for (const sql of SESSION_SETUP_SQL) connection.query(sql, (error) => error && connection.destroy());
  });
  // Idle connections must not keep the process alive.
  pool.on('acquire', (connection) => getSocket(connection).ref());
  pool.on('release', (connection) => getSocket(connection).unref());
  return pool;
}

/** Returns the socket of a connection. The `stream` property is missing from the types of mysql2. */
function getSocket(connection: PoolConnection): Socket {
  return (connection as unknown as { stream: Socket }).stream;
}

/** Returns whether a statement was rolled back because of a deadlock with a concurrent statement. */
export function isDeadlock(error: unknown): boolean {
  return getErrorDetails(error).code === 'ER_LOCK_DEADLOCK';
}
