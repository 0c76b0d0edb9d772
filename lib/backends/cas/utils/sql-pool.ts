import type { EventEmitter } from 'node:events';
import { ResponseTimeouts } from '../../../core/response-timeouts.js';
import { Semaphore } from '../../../core/utils/semaphore.js';
import { WaitGroup } from '../../../core/utils/wait-group.js';
import { createBackendClosedError } from '../../../errors/lock-config.error.js';
import { toNotSentError, NotSentError } from '../../../errors/not-sent.error.js';
import { AbandonedConnections } from './abandoned-connections.js';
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

/** Starts an operation that reports its outcome to a callback. */
type Starter<T> = (callback: Callback<T>) => void;

/** The most connections that a store uses for statements, and the default size of the pools of both clients. */
const MAX_CONNECTIONS = 10;

const NO_CONNECTION_MESSAGE = 'the pool provided no free or new connection';
const NO_RESPONSE_MESSAGE = 'the server did not answer';
/** The message with which `pg` gives up on a statement, without canceling it, if the pool has a `query_timeout`. */
const CLIENT_TIMEOUT_MESSAGE = 'Query read timeout';

/** The error for a callback that was not called in time. */
class CallbackTimeoutError extends Error {
  constructor(description: string, timeoutMs: number) {
    super(`${description} within ${timeoutMs} ms`);
  }
}

/** How many open stores use each pool. */
const storeCounts = new WeakMap<object, number>();

/** A counter that orders the sending of statements and the responses of connections. */
let logicalTime = 0;
/** When each connection was opened or last responded. The map is global, because several stores may share a pool. */
const lastAliveAt = new WeakMap<object, number>();

/** Records that a connection works, because it was just opened or has just responded. */
export function markConnectionAlive(connection: object): void {
  lastAliveAt.set(connection, (logicalTime += 1));
}

/**
 * Runs statements on a connection pool, which may be shared with the application.
 *
 * At most `maxConcurrentStatements` statements use a connection at a time. A statement that has timed out counts until
 * the server has ended it (see `AbandonedConnections`), and its late result is ignored.
 *
 * Opening a connection takes several round trips, which a renewal cannot afford while the event loop is busy. So a
 * statement that waits for a connection takes over the connection of the next statement that completes.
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
  readonly ownsPool: boolean;
  private readonly inFlight = new WaitGroup();
  private readonly timeouts = new ResponseTimeouts();
  private readonly permits: Semaphore;
  private readonly abandoned = new AbandonedConnections<Connection>(
    (connections) => this.cancelStatements(connections),
    (connection) => this.releaseConnection(connection, false),
  );
  /** How many requests for a connection have timed out, and are still waiting in the client's pool. */
  private timedOutConnectRequests = 0;
  /** The callbacks of the callers that are waiting for a connection, in order of arrival. */
  private readonly connectionWaiters = new Set<Callback<Connection>>();
  /** How many requests are still waiting in the client's pool, although their callers have taken over a connection. */
  private supersededConnectRequests = 0;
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
    storeCounts.set(this.pool, this.storeCount + 1);
    this.permits = new Semaphore(this.maxConcurrentStatements);
    // Raise the limit to avoid Node's warning about too many listeners when many stores share the pool.
    this.pool.setMaxListeners(this.pool.getMaxListeners() + 1);
    for (const [event, listener] of Object.entries(listeners)) this.pool.on(event, listener);
  }

  /**
   * How many connections the store's statements may use at the same time. This is the size of the pool without the
   * dedicated connections. The stores on an application's pool divide half of it, rounded up, and each gets at least
   * one.
   */
  get maxConcurrentStatements(): number {
    const size = this.getPoolSizeForStatements();
    const share = this.ownsPool ? size : Math.floor(Math.ceil(size / 2) / Math.max(1, this.storeCount));
    return Math.max(1, Math.min(MAX_CONNECTIONS, share));
  }

  /** `maxConcurrentStatements` without the statements that have timed out and still occupy a connection. At least 1. */
  get availableConcurrency(): number {
    return Math.max(1, this.maxConcurrentStatements - this.abandoned.size);
  }

  /** How many open stores use the client's pool. */
  protected get storeCount(): number {
    return storeCounts.get(this.pool) ?? 0;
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
      this.abandoned.closeAll();
      if (this.ownsPool) {
        // The timeout keeps the process alive, which the sockets of the pool do not.
        const end = (callback: Callback<void>): void => this.endPool(callback);
        await this.awaitResponse(end, NO_RESPONSE_MESSAGE).catch(() => undefined);
      }
      for (const [event, listener] of Object.entries(this.listeners)) this.pool.off(event, listener);
      this.pool.setMaxListeners(this.pool.getMaxListeners() - 1);
      storeCounts.set(this.pool, this.storeCount - 1);
    }));
  }

  private async send<T>(statement: Statement): Promise<T> {
    // Fail immediately, because a pool that is ending may never provide a connection.
    if (this.closing !== undefined) throw createBackendClosedError(this.name);
    this.inFlight.add();
    try {
      // The limit changes when another store starts or stops using the pool.
      this.permits.resize(this.maxConcurrentStatements);
      if (!this.permits.tryAcquire()) await this.waitForPermit();
      return await this.sendWithPermit<T>(statement);
    } finally {
      this.inFlight.done();
    }
  }

  private async waitForPermit(): Promise<void> {
    const waiter = {};
    const acquire = (callback: Callback<void>): void => this.permits.acquire(waiter, callback);
    await this.awaitResponse(acquire, NO_CONNECTION_MESSAGE).catch((error: Error) => {
      if (!this.permits.cancel(waiter)) this.permits.release();
      throw new NotSentError(error);
    });
  }

  /** Sends a statement, and releases the permit when the statement no longer occupies a connection. */
  private async sendWithPermit<T>(statement: Statement): Promise<T> {
    let lastPreparedConnection: Connection | undefined;
    try {
      const connection = await this.acquireConnection((candidate) => (lastPreparedConnection = candidate));
      const result = await this.runOnConnection<T>(connection, statement);
      this.handOverOrRelease(connection);
      return result;
    } finally {
      if (lastPreparedConnection === undefined) this.permits.release();
      else this.abandoned.afterClose(lastPreparedConnection, () => this.permits.release());
    }
  }

  /**
   * Passes a connection to the caller that has waited longest for one, or else returns it to the pool. The number of
   * superseded requests is limited, so that the store cannot keep overtaking the application in the queue of its pool.
   */
  private handOverOrRelease(connection: Connection): void {
    const [waiter] = this.connectionWaiters;
    if (waiter === undefined || this.supersededConnectRequests >= this.maxConcurrentStatements) {
      this.releaseConnection(connection, true);
      return;
    }
    this.connectionWaiters.delete(waiter);
    this.supersededConnectRequests += 1;
    markConnectionAlive(connection);
    waiter(undefined, connection);
  }

  /** Runs a statement on the given connection. If the statement fails, the connection is released or abandoned. */
  protected async runOnConnection<T>(connection: Connection, statement: Statement): Promise<T> {
    const sentAt = (logicalTime += 1);
    const start = (callback: Callback<unknown>): void => this.query(connection, statement, callback);
    try {
      return (await this.awaitResponse(start, NO_RESPONSE_MESSAGE, () => this.abandoned.close(connection))) as T;
    } catch (error) {
      const { code, message } = getErrorDetails(error);
      const isUsable = this.isConnectionUsableAfter(code);
      if (!isUsable) this.lastFailureSentAt = Math.max(this.lastFailureSentAt, sentAt);
      if (error instanceof CallbackTimeoutError || message === CLIENT_TIMEOUT_MESSAGE) {
        this.unrefConnection(connection);
        this.abandoned.add(connection);
      } else {
        this.releaseConnection(connection, isUsable);
      }
      throw classifyError(this.name, this.permanentErrors, error);
    }
  }

  /**
   * Gets a connection that is not in a transaction, and closes suspect connections. The caller must release the
   * returned connection.
   *
   * @param onPrepare Receives each connection before it is prepared, because the preparation may time out too.
   */
  protected async acquireConnection(onPrepare?: (connection: Connection) => void): Promise<Connection> {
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
      onPrepare?.(connection);
      if (await this.prepareConnection(connection)) return connection;
      // The application released this connection during a transaction. Close the connection, because a rollback of that
      // transaction would also undo the lock writes.
      this.releaseConnection(connection, false);
    }
  }

  /** Returns the size of the client's pool, without the connections that stores may keep as dedicated connections. */
  protected abstract getPoolSizeForStatements(): number;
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
  /**
   * See the constructor of `AbandonedConnections`. Must not keep the process alive, or use a connection of the pool.
   */
  protected abstract cancelStatements(connections: readonly Connection[]): Promise<readonly Connection[]>;
  /** Lets the process exit while the connection is open. */
  protected abstract unrefConnection(connection: Connection): void;
  protected abstract endPool(callback: Callback<void>): void;

  private async connectWithTimeout(): Promise<Connection> {
    // A request cannot be removed from the queue of the client's pool, so stop adding to a queue that does not move.
    if (this.timedOutConnectRequests > Math.max(MAX_CONNECTIONS, this.getPoolSizeForStatements())) {
      throw new NotSentError(new Error(`${NO_CONNECTION_MESSAGE} to earlier requests`));
    }
    return new Promise((resolve, reject) => {
      let hasTimedOut = false;
      const waiter: Callback<Connection> = (error, connection) => {
        this.timeouts.cancel(timeout);
        if (error || connection === undefined)
          reject(toNotSentError(classifyError(this.name, this.permanentErrors, error)));
        else resolve(connection);
      };
      const { timeoutMs } = this.settings;
      const timeout = this.timeouts.start(timeoutMs, true, () => {
        hasTimedOut = true;
        this.timedOutConnectRequests += 1;
        this.connectionWaiters.delete(waiter);
        waiter(new CallbackTimeoutError(NO_CONNECTION_MESSAGE, timeoutMs));
      });
      this.connectionWaiters.add(waiter);
      this.connect((error, connection) => {
        if (this.connectionWaiters.delete(waiter)) return waiter(error, connection);
        if (hasTimedOut) this.timedOutConnectRequests -= 1;
        else this.supersededConnectRequests -= 1;
        if (!error && connection !== undefined) this.releaseConnection(connection, true);
      });
    });
  }

  private awaitResponse<T>(start: Starter<T>, timeoutMessage: string, onLateResponse?: Callback<T>): Promise<T> {
    return awaitWithTimeout(start, this.timeouts, this.settings.timeoutMs, timeoutMessage, onLateResponse);
  }
}

/**
 * Calls a function that takes a Node-style callback, and returns its result as a promise. The process stays alive in
 * the meantime.
 *
 * @param timeoutMessage The start of the error message for a timeout. `awaitCallback` appends `within <timeoutMs> ms`.
 */
export function awaitCallback<T>(start: Starter<T>, timeoutMs: number, timeoutMessage: string): Promise<T> {
  return awaitWithTimeout(start, new ResponseTimeouts(), timeoutMs, timeoutMessage);
}

/** Like `awaitCallback`, but for a request that no caller awaits. The timeout does not keep the process alive. */
export function awaitBackgroundCallback<T>(start: Starter<T>, timeoutMs: number): Promise<T> {
  const timeouts = new ResponseTimeouts();
  timeouts.unref();
  return awaitWithTimeout(start, timeouts, timeoutMs, NO_RESPONSE_MESSAGE);
}

/** @param onLateResponse Receives an error or a result that arrives after the timeout. */
function awaitWithTimeout<T>(
  start: Starter<T>,
  timeouts: ResponseTimeouts,
  timeoutMs: number,
  timeoutMessage: string,
  onLateResponse?: Callback<T>,
): Promise<T> {
  return new Promise((resolve, reject) => {
    let hasTimedOut = false;
    const timeout = timeouts.start(timeoutMs, true, () => {
      hasTimedOut = true;
      reject(new CallbackTimeoutError(timeoutMessage, timeoutMs));
    });
    start((error, result) => {
      timeouts.cancel(timeout);
      if (hasTimedOut) onLateResponse?.(error, result);
      else if (error) reject(error);
      else resolve(result!);
    });
  });
}
