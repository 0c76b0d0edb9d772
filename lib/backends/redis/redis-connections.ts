import { LockConfigError } from '../../errors/lock-config.error.js';
import { notSent } from '../../errors/not-sent.error.js';
import { classified } from './redis.errors.js';
import type { Arguments, Client, Driver } from './drivers/redis-driver.interface.js';

/** How long no request tries again to open a connection that could not be opened. */
const PAUSE_MS = 250;

interface Listeners {
  readonly message: (channel: string, message: string) => void;
  readonly ready: () => void;
  /** A connection that was ready has ended. */
  readonly ended: () => void;
}

/** The connections for one purpose, by the addresses of the servers. The first request to a server opens one. */
export class Connections {
  isClosed = false;
  private readonly byAddress = new Map<string, Connection>();

  constructor(
    private readonly driver: Driver,
    private readonly timeoutMs: number,
    private readonly listeners: Listeners,
  ) {}

  /** Makes a request once. If the server is connected, the request is sent before this returns. */
  ask(address: string, command: string, args: Arguments): Promise<unknown> {
    const connection = this.byAddress.get(address);
    if (connection !== undefined) return connection.ask(command, args);
    if (this.isClosed) return Promise.reject(notSent(new Error('the backend is closed')));
    return this.open(address).ask(command, args);
  }

  /** Ends the connections that are ready. The next requests open new ones. */
  replace(): void {
    for (const connection of this.byAddress.values()) {
      if (connection.isReady) connection.end(new Error('the connection is replaced'));
    }
  }

  close(): void {
    this.isClosed = true;
    for (const connection of this.byAddress.values()) connection.end(new Error('the backend is closed'));
  }

  private open(address: string): Connection {
    const ended = (reason: Error, wasReady: boolean): void => {
      // No caller tries again by itself after a LockConfigError, and the next one may have a new password.
      const pauses = !wasReady && !(reason instanceof LockConfigError);
      if (pauses) setTimeout(() => this.byAddress.delete(address), PAUSE_MS).unref();
      else this.byAddress.delete(address);
      if (wasReady && !this.isClosed) this.listeners.ended();
    };
    const connection = new Connection(this.driver, address, this.timeoutMs, { ...this.listeners, ended });
    this.byAddress.set(address, connection);
    return connection;
  }
}

/**
 * A connection that ends with its first failure. A client that connects again by itself may repeat commands for which
 * nobody waits, log in with an old password, and hang meanwhile without an end.
 */
class Connection {
  isReady = false;
  private readonly opened: Promise<unknown>;
  private refuse!: (reason: Error) => void;
  /** undefined until it is connected. */
  private client: Client | undefined;
  /** How many answers are due. */
  private due = 0;
  private silence: NodeJS.Timeout | undefined;
  /** Why it has ended. The errors that the client then gives to its requests do not say that. */
  private reason: Error | undefined;

  constructor(
    private readonly driver: Driver,
    address: string,
    private readonly timeoutMs: number,
    private readonly listeners: Omit<Listeners, 'ended'> & {
      readonly ended: (reason: Error, wasReady: boolean) => void;
    },
  ) {
    this.opened = new Promise((resolve, reject) => {
      this.refuse = reject;
      const { message } = listeners;
      const connected = (client: Client): void => this.logIn(client);
      driver.connect(address, { message, connected, failed: this.end }).then(resolve, this.end);
    });
    this.opened.then(
      () => {
        clearTimeout(this.silence);
        this.isReady = true;
        listeners.ready();
      },
      () => undefined,
    );
  }

  async ask(command: string, args: Arguments): Promise<unknown> {
    if (!this.isReady) await beforeSending(this.opened, this.timeoutMs);
    this.due += 1;
    if (this.due === 1) this.silence = setTimeout(this.giveUp, this.timeoutMs);
    try {
      return await this.client!.send(command, args);
    } catch (error) {
      // A demoted primary refuses writes. The next connection finds the new one.
      if ((error as Error).message.includes('READONLY')) this.end(error as Error);
      throw this.reason ?? classified(error, this.driver.cluster);
    } finally {
      this.due -= 1;
      if (this.due === 0) clearTimeout(this.silence);
      else this.silence!.refresh();
    }
  }

  readonly end = (reason: Error): void => {
    if (this.reason !== undefined) return;
    this.reason = classified(reason, this.driver.cluster);
    const wasReady = this.isReady;
    this.isReady = false;
    this.refuse(this.reason);
    clearTimeout(this.silence);
    this.client?.end();
    this.listeners.ended(this.reason, wasReady);
  };

  /** The client limits the time until it is connected, but not the time to log in. */
  private logIn(client: Client): void {
    this.client = client;
    if (this.reason === undefined) this.silence = setTimeout(this.giveUp, this.timeoutMs).unref();
    else client.end();
  }

  private readonly giveUp = (): void => this.end(new Error(`no answer within ${this.timeoutMs} ms`));
}

/** Waits for what a request needs. Rejects before its caller gives up, because no request must be sent after that. */
export function beforeSending<T>(needed: Promise<T>, timeoutMs: number): Promise<T> {
  return new Promise((resolve, reject) => {
    const fail = (error: Error): void => reject(notSent(error));
    const timer = setTimeout(fail, timeoutMs * 0.9, new Error(`no connection to the server within ${timeoutMs} ms`));
    void needed.then(resolve, fail).finally(() => clearTimeout(timer));
  });
}
