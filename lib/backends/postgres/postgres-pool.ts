import type { EventEmitter } from 'node:events';
import pg, { type ClientBase, type Pool, type PoolClient, type QueryConfig } from 'pg';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { notSent } from '../../errors/not-sent.error.js';
import { type FinalErrors, NO_TLS } from '../cas/utils/classify-error.js';
import { type Done, noteAnswer, type PoolSettings, SqlPool, type Statement } from '../cas/utils/sql-pool.js';

/** Returns all columns as text. The type parsers of the pool are not used, because they may change bigints. */
const AS_TEXT = { getTypeParser: () => String };

/**
 * Prepares a connection for statements that the server plans once, and returns a row. With a few rows in the table, it
 * would plan to read all of them for each key, and go on so with thousands.
 *
 * Behind a pooler such as PgBouncer, the next statement may run on another connection to the server, and other clients get
 * this one. The pooler gives its clients other process ids than the server. Then this statement changes nothing.
 */
const SESSION = `SELECT set_config('enable_seqscan', 'off', false), set_config('plan_cache_mode', 'force_generic_plan', false)
  WHERE pg_backend_pid() = $1`;

/** By SQLSTATE or the code of Node. */
const FINAL_ERRORS: FinalErrors = {
  config: [
    [/^28|SASL|password must be/, 'login refused. Check user name, password and pg_hba.conf'],
    [/^3D000/, 'the database does not exist'],
    [/^(42P01|3F000)/, 'the table does not exist. Set createTable: true, or run postgresTableSql() in a migration'],
    [/^42501/, 'permission denied. Create the table in a migration, and grant the rights in docs/backends/postgres.md'],
    [/^(42|0A000)/, 'the table was not made for locks. Set another name with the option table'],
    [NO_TLS, 'no TLS connection. Check the certificates, and ssl of the pool'],
    [/after calling end on the pool/, 'the pool was ended. End it after the application has closed its locks'],
  ],
  refused: [[/^53100/, 'the disk of the server is full. It accepts no new claims until space is freed']],
};

/** Connections for which the server keeps the plans of statements. */
const planned = new WeakSet<ClientBase>();

/** The transaction status of the connections of `pg` before 8.21, which have no `getTransactionStatus`. */
const transactionStatuses = new WeakMap<ClientBase, string>();

/** Runs statements on PostgreSQL. */
export class PostgresConnections extends SqlPool<Pool, PoolClient> {
  protected readonly name = 'postgres';
  protected readonly finalErrors = FINAL_ERRORS;
  protected readonly noTable = '42P01';

  constructor(settings: PoolSettings<Pool>) {
    // Without a listener for errors, the loss of an idle connection ends the process.
    super(settings, createPool, { error: ignore, connect: noteAnswer, release: returned });
  }

  /**
   * Takes a connection that stays taken. Rejects if the pool is too small: even if all stores on the pool take one, two
   * are left, one for the statements of the locks, and one for the application.
   */
  async borrowForGood(): Promise<PoolClient> {
    const stores = this.pool.listeners('release').filter((each) => each === returned).length;
    if (this.pool.options.max < stores + 2) throw new Error('the pool is too small');
    const client = await this.borrow();
    letProcessEnd(client);
    return client;
  }

  giveBack(client: PoolClient, isUsable: boolean): void {
    // A server that is gone never confirms the end of the connection.
    if (!isUsable) letProcessEnd(client);
    client.release(!isUsable);
    client.off('error', ignore);
  }

  protected connect(done: Done<PoolClient>): void {
    this.pool.connect((error, client) => {
      // Not after the promise, because the connection may be lost before that, and an error without a listener is thrown.
      client?.on('error', ignore);
      done(error, client);
    });
  }

  protected isFree(client: PoolClient): boolean | Promise<boolean> {
    if ((client as Partial<PoolClient>).getTransactionStatus !== undefined)
      return isIdle(client.getTransactionStatus());
    const status = transactionStatuses.get(client);
    return status === undefined ? this.trackTransactionStatus(client).then(isIdle) : isIdle(status);
  }

  /**
   * Stores the transaction status with which the server ends each of its responses on a connection. Returns the present one,
   * for which it sends an empty statement. Gives the connection back if it rejects.
   */
  private async trackTransactionStatus(client: PoolClient): Promise<string | undefined> {
    const { connection } = client as { readonly connection?: EventEmitter };
    if (connection === undefined) {
      this.giveBack(client, true);
      throw new LockConfigError(
        'postgres: pg.native before pg 8.21 does not report open transactions. Update pg to 8.21 or later, or set url ' +
          'in place of pool',
      );
    }
    // The listener is the first one, because that of the client continues the caller of the statement.
    connection.prependListener('readyForQuery', ({ status }: { readonly status: string }) => {
      transactionStatuses.set(client, status);
    });
    await this.ask(client, { text: ';', values: [] }).catch((error: Error) => {
      throw notSent(error);
    });
    return transactionStatuses.get(client);
  }

  /** A standby refuses to write (25006), and a new connection to the same name may reach the primary. */
  protected isRefusal(sqlState: string): boolean {
    return /^(?!25006)\d/.test(sqlState);
  }

  protected query(client: PoolClient, { name, text, values }: Statement, done: Done<unknown>): void {
    client.query({ text, values, types: AS_TEXT, ...(planned.has(client) && { name }) } as QueryConfig, done);
  }

  protected endPool(): Promise<void> {
    return this.pool.end();
  }
}

/** Without a timeout, ten new connections to a server that does not answer would use up the pool for ever. */
function createPool(connectionString: string, connectionTimeoutMillis: number): Pool {
  const onConnect = async (client: ClientBase): Promise<void> => {
    const { processID } = client as ClientBase & { readonly processID: number };
    const { rowCount } = await client.query(SESSION, [processID]);
    if (rowCount === 1) planned.add(client);
  };
  // The pool calls `unref` for this option, which pg before 8.7 does not have.
  const allowExitOnIdle = 'unref' in pg.Client.prototype;
  return new pg.Pool({ connectionString, connectionTimeoutMillis, allowExitOnIdle, onConnect });
}

/** Returns whether a transaction status is neither that of an open transaction nor that of a failed one. */
function isIdle(status: unknown): boolean {
  return status !== 'T' && status !== 'E';
}

/** Lets the process end although the connection is open. A waiting caller has a timer that keeps it alive. */
function letProcessEnd(client: PoolClient): void {
  // The types of pg lack this method, and so does pg before 8.7.
  (client as PoolClient & { unref?(): void }).unref?.();
}

/** Notes that a connection works if the store or the application returns it to the pool without an error. */
function returned(error: unknown, client: PoolClient): void {
  if (!error) noteAnswer(client);
}

function ignore(): void {}
