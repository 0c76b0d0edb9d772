import type { EventEmitter } from 'node:events';
import pg, { type ClientBase, type Pool, type PoolClient, type QueryConfig } from 'pg';
import { ResponseTimeouts } from '../../core/response-timeouts.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { toNotSentError } from '../../errors/not-sent.error.js';
import { type NonRetryableErrors, TLS_ERROR_PATTERN } from '../cas/utils/classify-error.js';
import { requestsTls } from '../cas/utils/requests-tls.js';
import { parseWithClient } from '../cas/utils/resolve-options.js';
import {
  type Callback,
  markConnectionAlive,
  type PoolSettings,
  SqlPool,
  type Statement,
} from '../cas/utils/sql-pool.js';
import { cancelStatements, unrefConnection } from './cancel-statements.js';

/**
 * How long the backend's own pool keeps an idle connection, in milliseconds. The connection must stay open between two
 * renewals, because opening one takes several turns of the event loop, which a busy process may not have.
 */
const IDLE_TIMEOUT_MS = 300_000;

/** Type parsers that return every column as text. The pool's own parsers might lose the precision of bigints. */
const TEXT_TYPE_PARSERS = { getTypeParser: () => String };

/**
 * Configures a connection for prepared statements that the server plans only once. Sequential scans are disabled,
 * because a plan that was made for a nearly empty table would still scan the whole table after the table has grown to
 * thousands of rows.
 *
 * The statement returns a row only on a direct connection. Behind a pooler such as PgBouncer, the process id that the
 * client was given differs from the id of the server process, so the statement changes nothing. This is intended,
 * because a pooler shares its server connections between clients.
 */
const SESSION_SETUP_SQL = `SELECT set_config('enable_seqscan', 'off', false),
  set_config('plan_cache_mode', 'force_generic_plan', false)
  WHERE pg_backend_pid() = $1`;

/** The patterns match an SQLSTATE, an error code of Node, or a message of `pg`. */
const PERMANENT_ERRORS: NonRetryableErrors = {
  config: [
    [/^28|SASL|password must be/, 'login refused. Check user name, password and pg_hba.conf'],
    [/^3D000/, 'the database does not exist'],
    [/^3F000/, 'the schema does not exist. Create it in a migration, or name another one in the option table'],
    [/^42P01/, 'the table does not exist. Set createTable: true, or run postgresTableSql() in a migration'],
    [
      /^42501/,
      'permission denied. Create the table in a migration, and grant the privileges listed in docs/backends/postgres.md',
    ],
    [/^(42|0A000)/, 'the table was not made for locks. Set another name with the option table'],
    [TLS_ERROR_PATTERN, 'no TLS connection. Check the certificates, and the ssl option of the pool'],
    [/after calling end on the pool/, 'the pool was ended. End it after the application has closed its locks'],
  ],
  refused: [[/^53100/, 'the disk of the server is full. It accepts no new claims until space is freed']],
};

/** The connections on which `SESSION_SETUP_SQL` took effect. Only these use prepared statements. */
const directConnections = new WeakSet<ClientBase>();

/** The transaction status of each connection, for `pg` before 8.21, which has no `getTransactionStatus`. */
const transactionStatuses = new WeakMap<ClientBase, string>();

/** Runs statements on PostgreSQL. */
export class PostgresPool extends SqlPool<Pool, PoolClient> {
  protected readonly name = 'postgres';
  protected readonly permanentErrors = PERMANENT_ERRORS;
  protected readonly missingTableCode = '42P01';

  constructor(settings: PoolSettings<Pool>) {
    // Without an error listener, the loss of an idle connection would crash the process.
    super(settings, createPool, { error: ignoreError, connect: markConnectionAlive, release: onRelease });
  }

  /**
   * Gets a dedicated connection, which the caller keeps for a long time. Rejects if the pool is too small. The pool
   * needs one dedicated connection for each store that uses it, one connection for the lock statements and one for the
   * application.
   */
  async acquireDedicatedConnection(): Promise<PoolClient> {
    if (this.pool.options.max < this.storeCount + 2) throw new Error('the pool is too small');
    const client = await this.acquireConnection();
    unrefConnection(client);
    return client;
  }

  releaseConnection(client: PoolClient, isUsable: boolean): void {
    // A dead server never confirms that the connection is closed, so the socket must not keep the process alive.
    if (!isUsable) unrefConnection(client);
    client.off('error', ignoreError);
    client.release(!isUsable);
  }

  protected getPoolSizeForStatements(): number {
    return this.pool.options.max - this.storeCount;
  }

  protected connect(callback: Callback<PoolClient>): void {
    this.pool.connect((error, client) => {
      // Add the listener synchronously. The connection may be lost before a promise callback runs, and an error event
      // without a listener is thrown.
      client?.on('error', ignoreError);
      callback(error, client);
    });
  }

  /**
   * A PostgreSQL connection needs no preparation, so this only returns false if the connection has an open transaction.
   */
  protected prepareConnection(client: PoolClient): boolean | Promise<boolean> {
    if ((client as Partial<PoolClient>).getTransactionStatus !== undefined)
      return isIdle(client.getTransactionStatus());
    const status = transactionStatuses.get(client);
    return status === undefined ? this.trackTransactionStatus(client).then(isIdle) : isIdle(status);
  }

  /**
   * Starts to record the transaction status that the server sends after each response on this connection. Sends an
   * empty statement, and returns the status from its response. On an error, releases the connection and rejects.
   */
  private async trackTransactionStatus(client: PoolClient): Promise<string | undefined> {
    const { connection } = client as { readonly connection?: EventEmitter };
    if (connection === undefined) {
      this.releaseConnection(client, true);
      throw new LockConfigError(
        'postgres: pg.native before pg 8.21 does not report open transactions. Update pg to 8.21 or later, ' +
          'or set url in place of pool',
      );
    }
    // This listener must run before the client's own listener, which resumes the caller of the statement.
    connection.prependListener('readyForQuery', ({ status }: { readonly status: string }) => {
      transactionStatuses.set(client, status);
    });
    await this.runOnConnection(client, { text: ';', values: [] }).catch((error: Error) => {
      throw toNotSentError(error);
    });
    return transactionStatuses.get(client);
  }

  /**
   * An SQLSTATE shows that the server responded, so the connection works. The exception is 25006, which a standby
   * returns for a write: a new connection to the same host name may reach the primary.
   */
  protected isConnectionUsableAfter(sqlState: string): boolean {
    return /^(?!25006)\d/.test(sqlState);
  }

  protected query(client: PoolClient, { name, text, values }: Statement, callback: Callback<unknown>): void {
    client.query(
      { text, values, types: TEXT_TYPE_PARSERS, ...(directConnections.has(client) && { name }) } as QueryConfig,
      callback,
    );
  }

  protected cancelStatements(clients: readonly PoolClient[]): Promise<readonly PoolClient[]> {
    return cancelStatements(this.pool, clients, this.settings.timeoutMs);
  }

  protected unrefConnection(client: PoolClient): void {
    unrefConnection(client);
  }

  protected endPool(callback: Callback<void>): void {
    this.pool.end(callback);
  }
}

/**
 * Creates the backend's own pool.
 *
 * @throws LockConfigError if `pg` rejects the URL, or would ignore its demand for TLS.
 */
function createPool(connectionString: string, timeoutMs: number): Pool {
  const ssl: unknown = parseWithClient('PostgresBackend', () => new pg.Client({ connectionString }).ssl);
  // `pg` keeps an unknown value of the parameter `ssl` as a string, and then throws in an event listener.
  if (ssl ? typeof ssl === 'string' : requestsTls(connectionString)) {
    throw new LockConfigError(
      'PostgresBackend: url has a TLS setting that pg does not understand. Replace it with sslmode=verify-full or ' +
        'another sslmode, or pass your own pool with the option ssl',
    );
  }
  const timeouts = new ResponseTimeouts();
  /**
   * A client that gives up if it is not ready within the timeout. Otherwise connection attempts to an unresponsive
   * server could occupy the pool forever. The option `connectionTimeoutMillis` would also count a blocked event loop.
   */
  class TimedClient extends pg.Client {
    readonly connectTimeout = timeouts.start(timeoutMs, false, () => this.connection.stream.destroy());
  }
  const onConnect = async (client: ClientBase): Promise<void> => {
    const { processID } = client as ClientBase & { readonly processID: number };
    const { rowCount } = await client.query(SESSION_SETUP_SQL, [processID]);
    if (rowCount === 1) directConnections.add(client);
  };
  const pool = new pg.Pool({
    connectionString,
    Client: TimedClient,
    onConnect,
    idleTimeoutMillis: IDLE_TIMEOUT_MS,
    // TCP keep-alive prevents a firewall from dropping idle connections.
    keepAlive: true,
    keepAliveInitialDelayMillis: 10_000,
    // With `allowExitOnIdle`, the pool calls `unref` on its clients. That method does not exist before pg 8.7.
    allowExitOnIdle: 'unref' in pg.Client.prototype,
  });
  return pool.on('connect', (client) => client instanceof TimedClient && timeouts.cancel(client.connectTimeout));
}

/** Returns whether a transaction status means neither an open transaction (T) nor a failed one (E). */
function isIdle(status: unknown): boolean {
  return status !== 'T' && status !== 'E';
}

/** Marks a connection as alive when the store or the application releases it without an error. */
function onRelease(error: unknown, client: PoolClient): void {
  if (!error) markConnectionAlive(client);
}

function ignoreError(): void {}
