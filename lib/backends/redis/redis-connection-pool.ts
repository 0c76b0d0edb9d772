import { LockConfigError } from '../../errors/lock-config.error.js';
import { toNotSentError } from '../../errors/not-sent.error.js';
import { classifyError } from './redis.errors.js';
import type { CommandArguments, DriverClient, RedisDriver } from './drivers/redis-driver.interface.js';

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
  private readonly connectionsByAddress = new Map<string, ServerConnection>();

  constructor(
    private readonly driver: RedisDriver,
    private readonly timeoutMs: number,
    private readonly listeners: PoolListeners,
  ) {}

  /**
   * Sends a command, without retries. If the connection is ready, the command is passed to the client library
   * synchronously.
   */
  send(address: string, command: string, args: CommandArguments): Promise<unknown> {
    const connection = this.connectionsByAddress.get(address);
    if (connection !== undefined) return connection.send(command, args);
    if (this.isClosed) return Promise.reject(toNotSentError(new Error('the backend is closed')));
    return this.open(address).send(command, args);
  }

  /** Closes the connections that are ready. The next requests open new ones. */
  resetReadyConnections(): void {
    for (const connection of this.connectionsByAddress.values()) {
      if (connection.isReady) connection.close(new Error('the connection is replaced'));
    }
  }

  close(): void {
    this.isClosed = true;
    for (const connection of this.connectionsByAddress.values()) connection.close(new Error('the backend is closed'));
  }

  private open(address: string): ServerConnection {
    const onClosed = (reason: Error, wasReady: boolean): void => {
      // A LockConfigError needs no delay: the core does not retry it, and the next request may have a new password.
      const shouldDelayReconnect = !wasReady && !(reason instanceof LockConfigError);
      if (shouldDelayReconnect) setTimeout(() => this.connectionsByAddress.delete(address), RECONNECT_DELAY_MS).unref();
      else this.connectionsByAddress.delete(address);
      if (wasReady && !this.isClosed) this.listeners.onClosed();
    };
    const connection = new ServerConnection(this.driver, address, this.timeoutMs, { ...this.listeners, onClosed });
    this.connectionsByAddress.set(address, connection);
    return connection;
  }
}

/**
 * A connection to one server, which closes on its first failure. Automatic reconnects of the client libraries are
 * turned off, because they can resend commands that have timed out, authenticate with an old password, and hang
 * indefinitely.
 *
 * | State          | Fields                | Ends when                                            |
 * | -------------- | --------------------- | ---------------------------------------------------- |
 * | connecting     | `client` is undefined | the socket connects, or the connection closes        |
 * | authenticating | `client` is set       | the login succeeds, or the connection closes         |
 * | ready          | `isReady` is true     | an error, a response timeout or `close` closes it    |
 * | closed         | `closeReason` is set  | never; the pool opens a new connection in its place  |
 */
class ServerConnection {
  isReady = false;
  /** Resolves when the connection is ready, and rejects if it closes before that. */
  private readonly opened: Promise<unknown>;
  private rejectOpened!: (reason: Error) => void;
  /** Undefined until the socket is connected. */
  private client: DriverClient | undefined;
  private requestsInFlight = 0;
  /** Closes the connection if the login takes too long, or if no response arrives while requests are in flight. */
  private responseTimer: NodeJS.Timeout | undefined;
  /**
   * Why the connection was closed. Requests reject with this error, because the errors of the client library omit the
   * reason.
   */
  private closeReason: Error | undefined;

  constructor(
    private readonly driver: RedisDriver,
    address: string,
    private readonly timeoutMs: number,
    private readonly listeners: Omit<PoolListeners, 'onClosed'> & {
      readonly onClosed: (reason: Error, wasReady: boolean) => void;
    },
  ) {
    this.opened = new Promise((resolve, reject) => {
      this.rejectOpened = reject;
      const { onMessage } = listeners;
      const onConnected = (client: DriverClient): void => this.onConnected(client);
      driver.connect(address, { onMessage, onConnected, onError: this.close }).then(resolve, this.close);
    });
    this.opened.then(
      () => {
        clearTimeout(this.responseTimer);
        this.isReady = true;
        listeners.onReady();
      },
      () => undefined,
    );
  }

  async send(command: string, args: CommandArguments): Promise<unknown> {
    if (!this.isReady) await waitBeforeSending(this.opened, this.timeoutMs);
    this.requestsInFlight += 1;
    if (this.requestsInFlight === 1) this.responseTimer = setTimeout(this.onTimeout, this.timeoutMs);
    try {
      return await this.client!.send(command, args);
    } catch (error) {
      // READONLY means that the primary was demoted. Close the connection, so that a new connection finds the new
      // primary.
      if ((error as Error).message.includes('READONLY')) this.close(error as Error);
      throw this.closeReason ?? classifyError(error, this.driver.isCluster);
    } finally {
      this.requestsInFlight -= 1;
      if (this.requestsInFlight === 0) clearTimeout(this.responseTimer);
      else this.responseTimer!.refresh();
    }
  }

  readonly close = (reason: Error): void => {
    if (this.closeReason !== undefined) return;
    this.closeReason = classifyError(reason, this.driver.isCluster);
    const wasReady = this.isReady;
    this.isReady = false;
    this.rejectOpened(this.closeReason);
    clearTimeout(this.responseTimer);
    this.client?.disconnect();
    this.listeners.onClosed(this.closeReason, wasReady);
  };

  /** Starts the timeout for the login. The client library has a timeout only for connecting the socket. */
  private onConnected(client: DriverClient): void {
    this.client = client;
    if (this.closeReason === undefined) this.responseTimer = setTimeout(this.onTimeout, this.timeoutMs).unref();
    else client.disconnect();
  }

  private readonly onTimeout = (): void => this.close(new Error(`no response within ${this.timeoutMs} ms`));
}

/**
 * Waits for a prerequisite of a request, such as a connection. Gives up after 90 % of `timeoutMs`, so that a request is
 * never sent after its caller has timed out.
 *
 * @throws NotSentError if the prerequisite fails or takes too long. If the prerequisite fails with a `LockError`, that
 * error is thrown instead.
 */
export function waitBeforeSending<T>(prerequisite: Promise<T>, timeoutMs: number): Promise<T> {
  return new Promise((resolve, reject) => {
    const fail = (error: Error): void => reject(toNotSentError(error));
    const timer = setTimeout(fail, timeoutMs * 0.9, new Error(`no connection to the server within ${timeoutMs} ms`));
    void prerequisite.then(resolve, fail).finally(() => clearTimeout(timer));
  });
}
