import type { EventEmitter } from 'node:events';
import { toNotSentError, NotSentError } from '../../../errors/not-sent.error.js';
import { WaitGroup } from '../../../core/utils/wait-group.js';
import { classifyError, getErrorDetails, type NonRetryableErrors } from './classify-error.js';

/** An SQL statement. Each statement runs as a separate transaction. */
export interface Statement {
  /**
   * The name of the prepared statement. Only frequent statements have a name, so that the server caches their plans.
   */
  readonly name?: string;
  readonly text: string;
  readonly values: unknown[];
}

/** The validated options of a `SqlPool`. */
export interface PoolSettings<Pool> {
  /** The application's pool, or the URL from which to create a pool. */
  readonly source: Pool | string;
  /** The timeout for getting a connection, and separately for each response, in milliseconds. */
  readonly timeoutMs: number;
  /** The SQL that creates the table, or undefined if the table must not be created automatically. */
  readonly createTableSql: string | undefined;
}

/** A Node-style callback, as `pg` and `mysql2` use it. */
export type Callback<T> = (error?: unknown, result?: T) => void;

/** When each connection was opened or last responded. The map is global, because several stores may share a pool. */
const lastAliveAt = new WeakMap<object, number>();

/** Records that a connection works, because it was just opened or has just responded. */
export function markConnectionAlive(connection: object): void {
  lastAliveAt.set(connection, performance.now());
}

/**
 * Runs statements on a connection pool, which may be shared with the application.
 *
 * A firewall or a restarted host may drop all open connections without informing the client. Each of those connections
 * would make a statement wait for the full timeout, and locks would be lost in the meantime. So after a statement gets
 * no response, a connection is only used if it was opened or has responded since that statement was sent. All other
 * connections are suspect, and are closed. As an exception, a suspect connection is used if the pool cannot provide a
 * replacement.
 */
export abstract class SqlPool<Pool extends EventEmitter, Connection extends object> {
  protected abstract readonly name: string;
  protected abstract readonly permanentErrors: NonRetryableErrors;
  /** The error code that the server returns if the table does not exist. */
  protected abstract readonly missingTableCode: string;
  protected readonly pool: Pool;
  /** Whether this class created the pool from a URL. Otherwise the pool belongs to the application. */
  protected readonly ownsPool: boolean;
  private readonly inFlight = new WaitGroup();
  /**
   * The send time of the latest statement that left its connection unusable. A connection is suspect if its
   * `lastAliveAt` is earlier than this time.
   */
  private lastFailureSentAt = -Infinity;
  private closing: Promise<void> | undefined;

  /** @param listeners Event listeners that are attached to the pool until `close` is called. */
  constructor(
    readonly settings: PoolSettings<Pool>,
    createPool: (url: string, timeoutMs: number) => Pool,
    private readonly listeners: Readonly<Record<string, Parameters<EventEmitter['on']>[1]>>,
  ) {
    const { source, timeoutMs } = settings;
    this.ownsPool = typeof source === 'string';
    this.pool = typeof source === 'string' ? createPool(source, timeoutMs) : source;
    // Raise the limit to avoid Node's warning about too many listeners when many stores share the pool.
    this.pool.setMaxListeners(this.pool.getMaxListeners() + 1);
    for (const [event, listener] of Object.entries(listeners)) this.pool.on(event, listener);
  }

  /**
   * Runs a statement and returns the client's result. Errors are converted by `classifyError`. Creating the table needs
   * an additional permission, so the table is only created after a statement has failed to find it.
   */
  run<Result>(statement: Statement): Promise<Result> {
    return this.send<Result>(statement).catch(async (error: Error) => {
      const { createTableSql } = this.settings;
      if (createTableSql === undefined || getErrorDetails(error.cause).code !== this.missingTableCode) throw error;
      await this.send({ text: createTableSql, values: [] });
      return this.send<Result>(statement);
    });
  }

  /** Waits for the statements in flight, and removes the listeners. Also ends the pool if this class created it. */
  close(): Promise<void> {
    return (this.closing ??= this.inFlight.wait().then(async () => {
      if (this.ownsPool) await this.endPool();
      for (const [event, listener] of Object.entries(this.listeners)) this.pool.off(event, listener);
      this.pool.setMaxListeners(this.pool.getMaxListeners() - 1);
    }));
  }

  private async send<T>(statement: Statement): Promise<T> {
    // Fail immediately, because a pool that is ending may never provide a connection.
    if (this.closing !== undefined && this.ownsPool) throw new NotSentError(new Error('the backend is closed'));
    this.inFlight.add();
    try {
      const connection = await this.acquireConnection();
      const result = await this.runOnConnection<T>(connection, statement);
      this.releaseConnection(connection, true);
      return result;
    } finally {
      this.inFlight.done();
    }
  }

  /** Runs a statement on the given connection. If the statement fails, the connection is released. */
  protected async runOnConnection<T>(connection: Connection, statement: Statement): Promise<T> {
    const sentAt = performance.now();
    try {
      const start = (callback: Callback<unknown>): void => this.query(connection, statement, callback);
      return (await awaitCallback(start, this.settings.timeoutMs, 'the server did not answer')) as T;
    } catch (error) {
      const isUsable = this.isConnectionUsableAfter(getErrorDetails(error).code);
      if (!isUsable) this.lastFailureSentAt = Math.max(this.lastFailureSentAt, sentAt);
      this.releaseConnection(connection, isUsable);
      throw classifyError(this.name, this.permanentErrors, error);
    }
  }

  /**
   * Gets a connection that is not in a transaction, and closes suspect connections. The caller must release the
   * returned connection.
   */
  protected async acquireConnection(): Promise<Connection> {
    let suspect: Connection | undefined;
    for (;;) {
      const connection = await this.connectWithTimeout().catch((error: Error) => {
        // Fall back to the suspect connection. That connection may still work even if the server accepts no new
        // connections.
        if (suspect !== undefined) return suspect;
        throw error;
      });
      if (suspect !== undefined && suspect !== connection) this.releaseConnection(suspect, false);
      const isSuspect = suspect !== connection && (lastAliveAt.get(connection) ?? -Infinity) < this.lastFailureSentAt;
      suspect = isSuspect ? connection : undefined;
      if (isSuspect) continue;
      if (await this.prepareConnection(connection)) return connection;
      // The application released this connection during a transaction. Close the connection, because a rollback of that
      // transaction would also undo the lock writes.
      this.releaseConnection(connection, false);
    }
  }

  /** Requests a connection from the client's pool. */
  protected abstract connect(callback: Callback<Connection>): void;
  /**
   * Prepares a connection for the store's statements. Returns false if the connection cannot be used because it has an
   * open transaction. On an error, releases the connection and rejects.
   */
  protected abstract prepareConnection(connection: Connection): boolean | Promise<boolean>;
  /** Returns whether a connection can still be used after an error with this code. */
  protected abstract isConnectionUsableAfter(code: string): boolean;
  /** Returns a connection to the pool. An unusable connection is closed instead, because it may be dead or busy. */
  protected abstract releaseConnection(connection: Connection, isUsable: boolean): void;
  protected abstract query(connection: Connection, statement: Statement, callback: Callback<unknown>): void;
  protected abstract endPool(): Promise<void>;

  private async connectWithTimeout(): Promise<Connection> {
    try {
      const timeoutMessage = 'the pool provided no free or new connection';
      // Release a connection that the pool provides after the timeout.
      const onLateResult = (connection: Connection): void => this.releaseConnection(connection, true);
      return await awaitCallback(
        (callback) => this.connect(callback),
        this.settings.timeoutMs,
        timeoutMessage,
        onLateResult,
      );
    } catch (error) {
      throw toNotSentError(classifyError(this.name, this.permanentErrors, error));
    }
  }
}

/**
 * Calls a function that takes a Node-style callback, and returns its result as a promise.
 *
 * @param timeoutMessage The start of the error message for a timeout. `awaitCallback` appends `within <timeoutMs> ms`.
 * @param onLateResult Receives a result that arrives after the timeout.
 */
export function awaitCallback<T>(
  start: (callback: Callback<T>) => void,
  timeoutMs: number,
  timeoutMessage: string,
  onLateResult: (result: T) => void = () => undefined,
): Promise<T> {
  return new Promise((resolve, reject) => {
    let hasTimedOut = false;
    const timer = setTimeout(() => {
      hasTimedOut = true;
      reject(new Error(`${timeoutMessage} within ${timeoutMs} ms`));
    }, timeoutMs);
    start((error, result) => {
      clearTimeout(timer);
      if (error) reject(error);
      else if (hasTimedOut) onLateResult(result!);
      else resolve(result!);
    });
  });
}
