import type { Socket } from 'node:net';
import mysql, { type Pool, type PoolConnection, type QueryOptions, type ResultSetHeader } from 'mysql2';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { notSent } from '../../errors/not-sent.error.js';
import { Batches } from '../cas/utils/batcher.js';
import { factsOf, type FinalErrors, NO_TLS } from '../cas/utils/classify-error.js';
import { type Done, noteAnswer, type PoolSettings, SqlPool, type Statement } from '../cas/utils/sql-pool.js';

/**
 * Each statement is a transaction that reads what others have committed. It waits for the locks of others for a second at
 * most, so that it has no effect long after it was given up.
 */
const SESSION = [
  "SET SESSION autocommit = 1, innodb_lock_wait_timeout = 1, lock_wait_timeout = 1, sql_mode = 'STRICT_ALL_TABLES'",
  'SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED',
];

/** The same limits for one statement on a connection of the application, which gets its own limits back. */
const BORROW =
  'SET @nestjs_locked_rows = @@innodb_lock_wait_timeout, @nestjs_locked_tables = @@lock_wait_timeout, ' +
  'innodb_lock_wait_timeout = 1, lock_wait_timeout = 1';
/** The variables are NULL on a connection that came too late to be used. */
const GIVE_BACK =
  'SET innodb_lock_wait_timeout = CAST(IFNULL(@nestjs_locked_rows, @@innodb_lock_wait_timeout) AS UNSIGNED), ' +
  'lock_wait_timeout = CAST(IFNULL(@nestjs_locked_tables, @@lock_wait_timeout) AS UNSIGNED)';

/** Flags of `serverStatus`. */
const IN_TRANSACTION = 1;
const AUTOCOMMIT = 2;

/** Other settings of the application would change the results. Only a function takes the place of its `typeCast`. */
const RESULTS: Partial<QueryOptions> = { typeCast: (_field, next) => next(), rowsAsArray: false, nestTables: false };

/** The server confirms the writes of a request one after the other, and all have to be confirmed in time. */
const MAX_WRITES = 4;

const FINAL_ERRORS: FinalErrors = {
  config: [
    [/^ER_(ACCESS_DENIED|NOT_SUPPORTED_AUTH|HOST_NOT)/, 'login refused. Check user name and password'],
    [/^ER_(DBACCESS_DENIED|BAD_DB|NO_DB)/, 'the database does not exist, or the user may not use it'],
    [
      /^ER_TABLEACCESS/,
      'permission denied. Create the table in a migration, and grant the rights in docs/backends/mysql.md',
    ],
    [
      /^(PUBLIC_KEY|MYSQL_CLEAR|AUTH_SWITCH)/,
      'login refused. Set a pool of yours, with ssl, serverPublicKey, enableCleartextPlugin or authPlugins',
    ],
    [/^ER_NO_SUCH_TABLE/, 'the table does not exist. Set createTable: true, or run mysqlTableSql() in a migration'],
    [/^ER_BINLOG_STMT_MODE/, 'the server accepts no write of a lock. Set its binlog_format to ROW or MIXED'],
    [/^ER_BAD_FIELD/, 'the table was not made for locks. Set another name with the option table'],
    [NO_TLS, 'no TLS connection. Check the certificates, and ssl of the url or the pool'],
    [/^Pool is closed/, 'the pool was ended. End it after the application has closed its locks'],
  ],
  refused: [[/^ER_(DISK|RECORD_FILE)_FULL/, 'the disk is full. The server accepts no new claims until space is freed']],
};

/** Runs statements on MySQL or MariaDB. */
export class MysqlConnections extends SqlPool<Pool, PoolConnection> {
  protected readonly name = 'mysql';
  protected readonly finalErrors = FINAL_ERRORS;
  protected readonly noTable = 'ER_NO_SUCH_TABLE';
  private readonly writes = new Batches<Statement, ResultSetHeader>((all) => this.writeAll(all), MAX_WRITES);

  constructor(settings: PoolSettings<Pool>) {
    super(settings, createPool, { connection: noteAnswer, release: noteAnswer });
  }

  /** `together`: sends the write in one request with the others of this turn, if the pool allows that. */
  write(statement: Statement, together: boolean): Promise<ResultSetHeader> {
    return together && this.isOwn ? this.writes.add(statement) : this.run(statement);
  }

  protected query(connection: PoolConnection, { name, text, values }: Statement, done: Done<unknown>): void {
    const options = { sql: text, values, ...RESULTS };
    // The server keeps a prepared statement until the connection is closed.
    if (this.isOwn && name !== undefined) connection.execute(options, done);
    else connection.query(options, done);
  }

  protected connect(done: Done<PoolConnection>): void {
    this.pool.getConnection(done);
  }

  /** The answer of the server to any statement tells. */
  protected async isFree(connection: PoolConnection): Promise<boolean> {
    if (this.isOwn) return true;
    const begun = this.ask<ResultSetHeader>(connection, { text: BORROW, values: [] });
    const { serverStatus } = await begun.catch((error: Error) => {
      throw notSent(error);
    });
    if ((serverStatus & AUTOCOMMIT) !== 0) return (serverStatus & IN_TRANSACTION) === 0;
    this.giveBack(connection, false);
    throw new LockConfigError('mysql: the connections of the pool have autocommit = 0. Set url in place of pool');
  }

  /** A server that only reads is a replica, and a new connection to the same name may reach the primary. */
  protected isRefusal(code: string): boolean {
    return /^ER_(?!OPTION_PREVENTS_STATEMENT|READ_ONLY_MODE|CANT_EXECUTE_IN_READ_ONLY)/.test(code);
  }

  protected giveBack(connection: PoolConnection, isUsable: boolean): void {
    if (isUsable) {
      // The next user of the connection does not wait for it, and its statements come after this one.
      if (!this.isOwn) connection.query(GIVE_BACK, (error) => error && connection.destroy());
      connection.release();
      return;
    }
    // `mysql2` alone waits until the server closes the connection, and the server may be gone.
    connection.destroy();
    streamOf(connection).destroy();
  }

  /** The pool fails if one of its connections was being opened and fails. */
  protected endPool(): Promise<void> {
    return new Promise((resolve) => this.pool.end(() => resolve()));
  }

  /** Sends several statements in one request. Each is a transaction of its own, and after an error the rest is not run. */
  private async writeAll(statements: readonly Statement[]): Promise<readonly ResultSetHeader[]> {
    if (statements.length === 1) return [await this.run<ResultSetHeader>(statements[0]!)];
    const text = statements.map((statement) => statement.text).join(';');
    const values = statements.flatMap((statement) => statement.values);
    try {
      return await this.run<ResultSetHeader[]>({ text, values });
    } catch (error) {
      // The others may have taken effect.
      if (isRolledBack(error)) throw new Error(`one of ${statements.length} writes failed`, { cause: error });
      throw error;
    }
  }
}

/** Returns a pool for a store alone. */
function createPool(uri: string, connectTimeout: number): Pool {
  // The pool never closes idle connections. TCP probes them, so that a firewall does not forget them.
  const pool = mysql.createPool({ uri, connectTimeout, keepAliveInitialDelay: 10_000, multipleStatements: true });
  pool.on('connection', (connection) => {
    for (const sql of SESSION) connection.query(sql, (error) => error && connection.destroy());
  });
  // Idle connections must not keep the process alive.
  pool.on('acquire', (connection) => streamOf(connection).ref());
  pool.on('release', (connection) => streamOf(connection).unref());
  return pool;
}

/** The types of mysql2 lack the stream. */
function streamOf(connection: PoolConnection): Socket {
  return (connection as unknown as { stream: Socket }).stream;
}

/** Returns whether a statement was rolled back because of a concurrent one. */
export function isRolledBack(error: unknown): boolean {
  return factsOf(error).code === 'ER_LOCK_DEADLOCK';
}
