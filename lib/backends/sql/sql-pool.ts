import { once } from 'node:events';
import { createBackendClosedError } from '../../errors/lock-config.error.js';
import { toNotSentError } from '../../errors/not-sent.error.js';
import { getErrorDetails } from '../../utils/get-error-details.js';
import { ResponseTimeouts } from '../../utils/response-timeouts.js';
import { WaitGroup } from '../../utils/wait-group.js';
import { waitWithTimeout } from '../../utils/wait-with-timeout.js';
import { classifyError, type NonRetryableErrors } from '../cas/utils/classify-error.js';
import { AbandonedConnections } from './abandoned-connections.js';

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
export interface PoolSettings<DriverOptions> {
  /** The URL, or the driver's options. */
  readonly source: DriverOptions | string;
  /** The largest number of open connections, including the one that runs no statements. */
  readonly maxConnections: number;
  /** The timeout for getting a connection, and separately for each response, in milliseconds. */
  readonly timeoutMs: number;
  /** The SQL that creates the table, or undefined if the table must not be created automatically. */
  readonly createTableSql: string | undefined;
}

/** A Node-style callback, as `pg` and `mysql2` use it. */
export type Callback<T> = (error?: unknown, result?: T) => void;

/** Starts an operation that reports its outcome to a callback. */
type Starter<T> = (callback: Callback<T>) => void;

/**
 * How long an idle connection stays open, in milliseconds. It must stay open between two renewals, because opening one
 * takes several turns of the event loop, which a busy process may not have.
 */
const IDLE_TIMEOUT_MS = 300_000;

const NO_CONNECTION_MESSAGE = 'the server provided no free or new connection';
const NO_RESPONSE_MESSAGE = 'the server did not answer';
/** The message with which `pg` gives up on a statement, without canceling it, if it has a `query_timeout`. */
const CLIENT_TIMEOUT_MESSAGE = 'Query read timeout';

/** The error for a callback that was not called in time. */
class CallbackTimeoutError extends Error {
  constructor(description: string, timeoutMs: number) {
    super(`${description} within ${timeoutMs} ms`);
  }
}

interface IdleConnection<Connection> {
  readonly connection: Connection;
  /** When it was opened or last responded, by `performance.now()`. */
  readonly since: number;
}

/**
 * The connections of one store. It never has more than `maxConnections` open, and keeps the last of them for canceling
 * statements and for notifications. No connection keeps the process alive, because the timeout of each caller does.
 *
 * RequestScheduler decides how many statements run, so a caller rarely waits here except for a connection that is
 * being opened. That takes several round trips, so the caller also takes the connection of a statement that completes.
 * A statement that has timed out keeps its connection until the server has ended it (see `AbandonedConnections`).
 *
 * A firewall or a restarted host may drop all open connections without informing the client. Each of those connections
 * would make a statement wait for the full timeout, and locks would be lost in the meantime. So after a statement gets
 * no response, all connections that have not responded since it was sent are suspect. They are replaced, and are only
 * used if the server accepts no new connection.
 */
export abstract class SqlPool<DriverOptions, Connection extends object> {
  protected abstract readonly name: string;
  protected abstract readonly permanentErrors: NonRetryableErrors;
  /** The error code that the server returns if the table does not exist. */
  protected abstract readonly missingTableCode: string;
  private readonly inFlight = new WaitGroup();
  private readonly timeouts = new ResponseTimeouts();
  /** All open connections for statements, whether they are idle, in use or abandoned. */
  private readonly connections = new Set<Connection>();
  /** The idle connections, from the one that has been idle longest. */
  private idle: IdleConnection<Connection>[] = [];
  /** Aborts each connection that is being opened. */
  private readonly openings = new Set<AbortController>();
  private readonly abandoned = new AbandonedConnections<Connection>(
    (connections) => this.cancelStatements(connections),
    (connection) => this.remove(connection),
  );
  /** The callbacks of the callers that are waiting for a connection, in order of arrival. */
  private readonly waiters = new Set<Callback<Connection>>();
  /** When the latest statement that left its connection unusable was sent. Connections idle since then are suspect. */
  private lastFailureSentAt = -Infinity;
  private idleTimer: NodeJS.Timeout | undefined;
  /** The statement that creates the table. Callers share it, because it is slow, and the server runs one at a time. */
  private creatingTable: Promise<unknown> | undefined;
  private closing: Promise<void> | undefined;

  constructor(readonly settings: PoolSettings<DriverOptions>) {}

  /** How many statements can run at the same time now. It is at least 1. */
  get availableConcurrency(): number {
    return Math.max(1, this.maxStatementConnections - this.abandoned.size);
  }

  /** How many statements may wait for a locked row. The other connections stay free for other keys. */
  get maxWaitingStatements(): number {
    return Math.ceil(this.availableConcurrency / 3);
  }

  /** Whether the connection that runs no statements is needed for canceling. */
  protected get isCanceling(): boolean {
    return this.abandoned.isCanceling;
  }

  private get maxStatementConnections(): number {
    return this.settings.maxConnections - 1;
  }

  /**
   * Runs a statement and returns the client's result. Errors are converted by `classifyError`. Creating the table needs
   * an additional permission, so the table is only created after a statement has failed to find it.
   */
  run<Result>(statement: Statement): Promise<Result> {
    return this.send<Result>(statement).catch(async (error: Error) => {
      const { createTableSql } = this.settings;
      if (createTableSql === undefined || getErrorDetails(error.cause).code !== this.missingTableCode) throw error;
      await (this.creatingTable ??= this.send({ text: createTableSql, values: [] }).finally(
        () => (this.creatingTable = undefined),
      ));
      return this.send<Result>(statement);
    });
  }

  /** Waits for the statements in flight, and closes all connections. */
  close(): Promise<void> {
    return (this.closing ??= this.inFlight.wait().then(async () => {
      clearTimeout(this.idleTimer);
      for (const opening of this.openings) opening.abort();
      this.abandoned.closeAll();
      await Promise.all(this.idle.map(({ connection }) => this.end(connection, true)));
    }));
  }

  /**
   * Opens a connection that is ready for statements, and calls `onLost` if it ends later. After a failure, and when the
   * signal aborts, it must close its socket.
   */
  protected abstract openConnection(signal: AbortSignal, onLost: (connection: Connection) => void): Promise<Connection>;
  protected abstract query(connection: Connection, statement: Statement, callback: Callback<unknown>): void;
  /** Returns whether a connection can still be used after an error with this code. */
  protected abstract isConnectionUsableAfter(code: string): boolean;
  /** See the constructor of `AbandonedConnections`. It may open one connection, and must not keep the process alive. */
  protected abstract cancelStatements(connections: readonly Connection[]): Promise<readonly Connection[]>;
  /** Tells the server that the connection ends, so that the server logs no error. */
  protected abstract endConnection(connection: Connection, callback: Callback<void>): void;
  /** Closes the socket without waiting for the server. */
  protected abstract destroyConnection(connection: Connection): void;

  /** Opens a connection within the timeout, which does not count the time in which the event loop is blocked. */
  protected async openWithTimeout(
    onLost: (connection: Connection) => void,
    opening = new AbortController(),
  ): Promise<Connection> {
    const { timeoutMs } = this.settings;
    const timeout = this.timeouts.start(timeoutMs, false, () =>
      opening.abort(new CallbackTimeoutError(NO_CONNECTION_MESSAGE, timeoutMs)),
    );
    try {
      // The driver does not report each closed socket, for example while it waits for a password function.
      const aborted = once(opening.signal, 'abort').then(() => Promise.reject(opening.signal.reason));
      return await Promise.race([this.openConnection(opening.signal, onLost), aborted]);
    } finally {
      this.timeouts.cancel(timeout);
    }
  }

  private async send<T>(statement: Statement): Promise<T> {
    if (this.closing !== undefined) throw createBackendClosedError(this.name);
    this.inFlight.add();
    try {
      return await this.runOnConnection<T>(this.takeTrusted() ?? (await this.waitForConnection()), statement);
    } finally {
      this.inFlight.done();
    }
  }

  /** Runs a statement, and then releases, closes or abandons its connection. */
  private async runOnConnection<T>(connection: Connection, statement: Statement): Promise<T> {
    const sentAt = performance.now();
    const start = (callback: Callback<unknown>): void => this.query(connection, statement, callback);
    try {
      const onLateResponse = (): void => this.abandoned.close(connection);
      const result = await awaitWithTimeout(
        start,
        this.timeouts,
        this.settings.timeoutMs,
        NO_RESPONSE_MESSAGE,
        onLateResponse,
      );
      this.release(connection);
      return result as T;
    } catch (error) {
      const { code, message } = getErrorDetails(error);
      const isUsable = this.isConnectionUsableAfter(code);
      if (!isUsable) this.lastFailureSentAt = Math.max(this.lastFailureSentAt, sentAt);
      if (error instanceof CallbackTimeoutError || message === CLIENT_TIMEOUT_MESSAGE) this.abandoned.add(connection);
      else if (isUsable) this.release(connection);
      else this.remove(connection);
      throw classifyError(this.name, this.permanentErrors, error);
    }
  }

  /** Takes the connection that has responded last, unless it is suspect. */
  private takeTrusted(): Connection | undefined {
    const since = this.idle.at(-1)?.since ?? -Infinity;
    return since > this.lastFailureSentAt ? this.idle.pop()?.connection : undefined;
  }

  private waitForConnection(): Promise<Connection> {
    return new Promise((resolve, reject) => {
      const { timeoutMs } = this.settings;
      const timeout = this.timeouts.start(timeoutMs, true, () =>
        waiter(new CallbackTimeoutError(NO_CONNECTION_MESSAGE, timeoutMs)),
      );
      const waiter: Callback<Connection> = (error, connection = this.idle.pop()?.connection) => {
        this.timeouts.cancel(timeout);
        this.waiters.delete(waiter);
        if (connection !== undefined) resolve(connection);
        else reject(toNotSentError(classifyError(this.name, this.permanentErrors, error)));
      };
      this.waiters.add(waiter);
      this.openForWaiters();
    });
  }

  /** Opens a connection for each waiter, up to the limit. While a caller waits, all idle ones are suspect. */
  private openForWaiters(): void {
    while (this.openings.size < this.waiters.size) {
      if (this.connections.size + this.openings.size >= this.maxStatementConnections) {
        const [suspect] = this.idle;
        // The last one is kept until a new connection works, in case the server accepts none.
        if (suspect === undefined || (this.idle.length === 1 && this.openings.size > 0)) return;
        this.destroy(suspect.connection);
      }
      void this.open();
    }
  }

  private async open(): Promise<void> {
    const opening = new AbortController();
    this.openings.add(opening);
    try {
      const connection = await this.openWithTimeout((lost) => this.remove(lost), opening);
      // The signal has closed the socket in that case.
      opening.signal.throwIfAborted();
      this.openings.delete(opening);
      this.connections.add(connection);
      for (const { since, connection: other } of this.idle) if (since <= this.lastFailureSentAt) this.destroy(other);
      this.release(connection);
    } catch (error) {
      this.openings.delete(opening);
      // A waiter for which no other connection is being opened falls back to a suspect one, or fails. A timeout is not
      // passed on, because the waiter may have arrived much later, and has a timeout of its own.
      const [waiter] = this.waiters;
      if (this.waiters.size > this.openings.size && !(error instanceof CallbackTimeoutError)) waiter?.(error);
    }
    this.openForWaiters();
  }

  /** Passes a connection to the caller that has waited longest, or keeps it for the next one. */
  private release(connection: Connection): void {
    if (!this.connections.has(connection)) return;
    const [waiter] = this.waiters;
    if (waiter !== undefined) return waiter(undefined, connection);
    this.idle.push({ connection, since: performance.now() });
    this.idleTimer ??= setTimeout(() => this.endIdleConnections(), IDLE_TIMEOUT_MS).unref();
  }

  private endIdleConnections(): void {
    const now = performance.now();
    for (const { connection, since } of this.idle) if (now - since >= IDLE_TIMEOUT_MS) void this.end(connection, false);
    const [oldest] = this.idle;
    this.idleTimer =
      oldest && setTimeout(() => this.endIdleConnections(), oldest.since + IDLE_TIMEOUT_MS - now).unref();
  }

  /** Ends an idle connection. It counts for the limit until the server has closed it. */
  private async end(connection: Connection, keepsProcessAlive: boolean): Promise<void> {
    this.idle = this.idle.filter((each) => each.connection !== connection);
    const { timeoutMs } = this.settings;
    const start: Starter<void> = (callback) => this.endConnection(connection, callback);
    const ended = keepsProcessAlive
      ? awaitCallback(start, timeoutMs, NO_RESPONSE_MESSAGE)
      : awaitBackgroundCallback(start, timeoutMs);
    await ended.catch(() => undefined);
    this.remove(connection);
  }

  /** Closes a connection, and lets a waiter open another one in its place. */
  private remove(connection: Connection): void {
    this.destroy(connection);
    this.openForWaiters();
  }

  private destroy(connection: Connection): void {
    if (!this.connections.delete(connection)) return;
    this.idle = this.idle.filter((each) => each.connection !== connection);
    this.destroyConnection(connection);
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

/** @param onLateResponse Called if an error or a result arrives after the timeout. */
function awaitWithTimeout<T>(
  start: Starter<T>,
  timeouts: ResponseTimeouts,
  timeoutMs: number,
  timeoutMessage: string,
  onLateResponse = (): void => undefined,
): Promise<T> {
  const response = new Promise<T>((resolve, reject) =>
    start((error, result) => (error ? reject(error) : resolve(result!))),
  );
  return waitWithTimeout(timeouts, timeoutMs, response, () => {
    response.then(onLateResponse, onLateResponse);
    throw new CallbackTimeoutError(timeoutMessage, timeoutMs);
  });
}
