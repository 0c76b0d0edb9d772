import type { Connection, QueryError } from 'mysql2';
import { getErrorDetails } from '../../utils/get-error-details.js';
import { type NonRetryableErrors, TLS_ERROR_PATTERN } from '../cas/utils/classify-error.js';
import { type Callback, type PoolSettings, SqlPool, type Statement } from '../sql/sql-pool.js';
import { killStatements, tagStatement } from './kill-statements.js';
import { type ConnectionSettings, createConnection, destroyConnection, parseSettings } from './mysql-connection.js';
import type { MysqlConnectionOptions } from './mysql.options.js';

/**
 * Configures each connection. Each statement is a separate transaction that reads committed data. A statement waits for
 * a database lock for at most one second, so that the statement cannot take effect long after its caller has given up.
 * With `sql_safe_updates`, MariaDB would refuse a batch of updates, whose keys are in a subquery.
 */
const SESSION_SETUP_SQL = [
  "SET SESSION autocommit = 1, innodb_lock_wait_timeout = 1, lock_wait_timeout = 1, sql_mode = 'STRICT_ALL_TABLES', " +
    'sql_safe_updates = 0',
  'SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED',
];

const PERMANENT_ERRORS: NonRetryableErrors = {
  config: [
    [/^ER_(ACCESS_DENIED|NOT_SUPPORTED_AUTH|HOST_NOT)/, 'login refused. Check user name and password'],
    [/^ER_(DBACCESS_DENIED|BAD_DB|NO_DB)/, 'the database does not exist, or the user may not use it'],
    [
      /^ER_TABLEACCESS/,
      'permission denied. Create the table in a migration, and grant the privileges listed in ' +
        'nestjs-locked/docs/backends/mysql.md#permissions',
    ],
    [
      /^(PUBLIC_KEY|MYSQL_CLEAR|AUTH_SWITCH)/,
      'login refused. Use TLS, or add allowPublicKeyRetrieval=true to the URL in a network that you trust. ' +
        'For another kind of login, set options with serverPublicKey, enableCleartextPlugin or authPlugins',
    ],
    [
      /^ER_NO_SUCH_TABLE/,
      'the table does not exist. If it has another name, set the option table, or --table in the CLI. Otherwise, set ' +
        'createTable: true, or run mysqlTableSql() in a migration',
    ],
    [/^ER_BINLOG_STMT_MODE/, 'the server rejects writes to the lock table. Set its binlog_format to ROW or MIXED'],
    [/^ER_PARSE_ERROR/, 'the server is too old. Use MySQL 8 or MariaDB 10.6, or a newer version'],
    [
      /^ER_BAD_FIELD/,
      'the table was not made for locks. Set another name with the option table, and --table in the CLI',
    ],
    [TLS_ERROR_PATTERN, 'no TLS connection. Check the certificates, and the ssl setting in the URL or the options'],
  ],
  refused: [[/^ER_(DISK|RECORD_FILE)_FULL/, 'the disk is full. The server accepts no new claims until space is freed']],
};

/** Runs statements on MySQL or MariaDB. */
export class MysqlPool extends SqlPool<MysqlConnectionOptions, Connection> {
  protected readonly name = 'mysql';
  protected readonly permanentErrors = PERMANENT_ERRORS;
  protected readonly missingTableCode = 'ER_NO_SUCH_TABLE';
  private readonly connectionSettings: ConnectionSettings;

  /** @throws LockConfigError if `mysql2` rejects the URL or the options, or would ignore a demand for TLS. */
  constructor(settings: PoolSettings<MysqlConnectionOptions>) {
    super(settings);
    this.connectionSettings = parseSettings(settings.source);
  }

  protected async openConnection(signal: AbortSignal, onLost: (connection: Connection) => void): Promise<Connection> {
    const connection = await createConnection(this.connectionSettings, signal);
    try {
      for (const sql of SESSION_SETUP_SQL)
        await new Promise<void>((resolve, reject) =>
          connection.query(sql, (error) => (error ? reject(error) : resolve())),
        );
    } catch (error) {
      destroyConnection(connection);
      throw error;
    }
    return connection.on('error', () => onLost(connection)).on('end', () => onLost(connection));
  }

  protected query(connection: Connection, { name, text, values }: Statement, callback: Callback<unknown>): void {
    const options = { sql: tagStatement(connection, text), values };
    if (name !== undefined) connection.execute(options, callback);
    else connection.query(options, (error, result) => callback(error && addMissingCode(error), result));
  }

  /**
   * An `ER_` code shows that the server responded, so the connection works. The exceptions are the errors of a
   * read-only replica: a new connection to the same host name may reach the primary.
   */
  protected isConnectionUsableAfter(code: string): boolean {
    return /^ER_(?!OPTION_PREVENTS_STATEMENT|READ_ONLY_MODE|CANT_EXECUTE_IN_READ_ONLY)/.test(code);
  }

  protected cancelStatements(connections: readonly Connection[]): Promise<readonly Connection[]> {
    return killStatements(this.connectionSettings, connections, this.settings.timeoutMs);
  }

  protected endConnection(connection: Connection, callback: Callback<void>): void {
    connection.end(callback);
  }

  protected destroyConnection(connection: Connection): void {
    destroyConnection(connection);
  }
}

/** Old versions of `mysql2` have no code for the error with which MySQL refuses to wait for a locked row. */
function addMissingCode(error: QueryError): QueryError {
  return error.errno === 3572 ? Object.assign(error, { code: 'ER_LOCK_NOWAIT' }) : error;
}

/** Returns whether a statement was rolled back because of a deadlock with a concurrent statement. */
export function isDeadlock(error: unknown): boolean {
  return getErrorDetails(error).code === 'ER_LOCK_DEADLOCK';
}
