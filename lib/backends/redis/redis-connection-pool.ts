import { createBackendClosedError, LockConfigError } from '../../errors/lock-config.error.js';
import { toNotSentError } from '../../errors/not-sent.error.js';
import { onAbort } from '../../utils/abort.js';
import type { ResponseTimeouts } from '../../utils/response-timeouts.js';
import type { Timer } from '../../utils/timer-heap.js';
import {
  type CommandArguments,
  type ConnectAttempt,
  type DriverClient,
  type RedisDriver,
} from './drivers/redis-driver.interface.js';
import { RedisConnector } from './redis-connector.js';
import type { OnSent } from './redis-transport.interface.js';
import { classifyError } from './redis.errors.js';
import { ReplicaWaiter } from './replica-waiter.js';

/**
 * How long the pool waits before it connects to a server again after a failure to connect. Requests to that server fail
 * immediately during this time.
 */
const RECONNECT_DELAY_MS = 250;

interface PoolListeners {
  readonly onMessage: (channel: string, message: string) => void;
  /** Called when a connection has connected and authenticated. */
  readonly onReady: () => void;
  /** Called when a connection that was ready has closed, unless the pool itself was closed. */
  readonly onClosed: () => void;
}

/** Keeps one connection to each server, and opens it on the first request to that server. */
export class RedisConnectionPool {
  isClosed = false;
  private readonly readyConnections = new Map<string, ServerConnection>();
  /** The connections that are being opened, or have failed to open within `RECONNECT_DELAY_MS`, by address. */
  private readonly openingConnections = new Map<string, Promise<ServerConnection>>();
  private readonly connector: RedisConnector;

  constructor(
    private readonly driver: RedisDriver,
    private readonly timeouts: ResponseTimeouts,
    private readonly timeoutMs: number,
    private readonly listeners: PoolListeners,
  ) {
    this.connector = new RedisConnector(timeouts, timeoutMs, driver.connectTimeoutMs);
  }

  /**
   * Sends a command, without retries. If the connection is ready, the command is passed to the client library
   * synchronously.
   */
  send(address: string, command: string, args: CommandArguments, onSent?: OnSent): Promise<unknown> {
    if (this.isClosed) return Promise.reject(createBackendClosedError('redis'));
    const readyConnection = this.readyConnections.get(address);
    if (readyConnection !== undefined) return readyConnection.send(command, args, onSent);
    const opening = this.openingConnections.get(address) ?? this.open(address);
    return this.connector.waitBeforeSending(opening).then((connection) => connection.send(command, args, onSent));
  }

  /** Closes the connections that are ready. The next requests open new ones. */
  resetReadyConnections(): void {
    for (const connection of [...this.readyConnections.values()])
      connection.close(new Error('the connection is replaced'));
  }

  close(): void {
    this.isClosed = true;
    this.connector.close();
    for (const connection of this.readyConnections.values()) connection.close(createBackendClosedError('redis'));
  }

  private open(address: string): Promise<ServerConnection> {
    const { driver, listeners, readyConnections, openingConnections } = this;
    const opening = this.connector.connect(async (attempt) => {
      const connection = new ServerConnection(driver, this.timeouts, this.timeoutMs, () => {
        if (readyConnections.get(address) !== connection) return;
        readyConnections.delete(address);
        if (!this.isClosed) listeners.onClosed();
      });
      await connection.open(address, listeners.onMessage, attempt);
      return connection;
    });
    openingConnections.set(address, opening);
    opening.then(
      (connection) => {
        openingConnections.delete(address);
        if (this.isClosed) connection.close(createBackendClosedError('redis'));
        if (connection.isClosed) return;
        readyConnections.set(address, connection);
        listeners.onReady();
      },
      (error: unknown) => {
        // A LockConfigError needs no delay: the core does not retry it, and the next request may have a new password.
        if (error instanceof LockConfigError) openingConnections.delete(address);
        else setTimeout(() => openingConnections.delete(address), RECONNECT_DELAY_MS).unref();
      },
    );
    return opening;
  }
}

/**
 * A connection to one server, which closes on its first failure. Automatic reconnects of the client libraries are
 * turned off, because they can resend commands that have timed out, authenticate with an old password, and hang
 * indefinitely.
 *
 * | State   | Fields                | Ends when                                           |
 * | ------- | --------------------- | --------------------------------------------------- |
 * | opening | `client` is undefined | the login succeeds, or the connection closes        |
 * | ready   | `client` is set       | an error, a response timeout or `close` closes it   |
 * | closed  | `closeReason` is set  | never; the pool opens a new connection in its place |
 */
class ServerConnection {
  private client: DriverClient | undefined;
  /** Is aborted when the connection closes, which makes the driver close its sockets. */
  private readonly lifetime = new AbortController();
  private readonly replicaWaiter: ReplicaWaiter;
  private requestsInFlight = 0;
  /** Closes the connection if no response arrives while requests are in flight. */
  private responseTimeout: Timer | undefined;
  /**
   * Why the connection was closed. Requests reject with this error, because the errors of the client library omit the
   * reason.
   */
  private closeReason: Error | undefined;

  constructor(
    private readonly driver: RedisDriver,
    private readonly timeouts: ResponseTimeouts,
    private readonly timeoutMs: number,
    private readonly onClosed: () => void,
  ) {
    this.replicaWaiter = new ReplicaWaiter((command, args) => this.send(command, args), timeoutMs);
  }

  get isClosed(): boolean {
    return this.closeReason !== undefined;
  }

  /** Resolves when the connection is ready, and rejects if it closes before that. */
  open(address: string, onMessage: PoolListeners['onMessage'], attempt: ConnectAttempt): Promise<void> {
    const { signal } = this.lifetime;
    return new Promise((resolve, reject) => {
      onAbort(signal, () => reject(this.closeReason));
      onAbort(attempt.signal, () => this.close(new Error('the attempt to connect was aborted')));
      this.driver.connect(address, { onMessage, onError: this.close }, { ...attempt, signal }).then((client) => {
        this.client = client;
        resolve();
      }, this.close);
    });
  }

  send(command: string, args: CommandArguments, onSent?: OnSent): Promise<unknown> {
    const { client, closeReason } = this;
    if (client === undefined || closeReason !== undefined) {
      return Promise.reject(toNotSentError(closeReason ?? new Error('the connection is not ready')));
    }
    const response = client.send(command, args);
    onSent?.(this.replicaWaiter.track());
    this.requestsInFlight += 1;
    if (this.requestsInFlight === 1) this.restartResponseTimeout();
    return response.then(command.endsWith('subscribe') ? this.onSubscribed : this.onReply, this.onFailure);
  }

  private readonly onReply = (reply?: unknown): unknown => {
    this.requestsInFlight -= 1;
    this.restartResponseTimeout();
    return reply;
  };

  /** A reply may arrive while the socket closes, but a subscription has ended by then. */
  private readonly onSubscribed = (reply: unknown): unknown => {
    this.onReply();
    if (this.isClosed) throw this.closeReason;
    return reply;
  };

  private readonly onFailure = (error: Error): never => {
    // READONLY means that the primary was demoted. Close the connection, so that a new one finds the new primary.
    if (error.message.includes('READONLY')) this.close(error);
    this.onReply();
    throw this.closeReason ?? classifyError(error, this.driver.isCluster);
  };

  readonly close = (reason: Error): void => {
    if (this.isClosed) return;
    this.closeReason = classifyError(reason, this.driver.isCluster);
    this.lifetime.abort();
    this.onClosed();
  };

  private restartResponseTimeout(): void {
    this.timeouts.cancel(this.responseTimeout);
    if (this.requestsInFlight > 0) this.responseTimeout = this.timeouts.start(this.timeoutMs, true, this.onTimeout);
  }

  private readonly onTimeout = (): void => this.close(new Error(`no response within ${this.timeoutMs} ms`));
}
