import { type Clock } from '../../../lib/backends/index.js';
import { type RedisPort, type RedisPortListeners } from '../../../lib/backends/redis/redis-transport.interface.js';
import { type Delivery, Order } from '../world/network.js';
import { type RedisServer, type Subscriber } from './redis-server.js';

/** Transports requests and messages. `open`: whether the server can be reached now. */
export interface Way {
  readonly open: boolean;
  ask<T>(execute: () => Promise<T>, delivery: Delivery): Promise<T>;
  tell(hear: () => void): void;
}

const RECONNECT_AFTER_MS = 50;
const COMMAND_TIMEOUT_MS = 1_000;

/** One connection. When it fails, all pending requests fail with it, and it connects again. */
class Connection {
  order = new Order();
  private readonly underWay = new Set<(error: Error) => void>();
  private readonly waiting = new Set<() => void>();
  private up = false;
  private closed = false;

  constructor(
    private readonly clock: Clock,
    private readonly way: Way,
    private readonly opened: () => void,
    private readonly lost: () => void,
  ) {
    this.reconnect(0);
  }

  /** Sends a request. Rejects when the connection fails, or after `COMMAND_TIMEOUT_MS`. */
  async ask<T>(execute: () => Promise<T>): Promise<T> {
    await this.ready();
    const { order, underWay } = this;
    return new Promise<T>((resolve, reject) => {
      underWay.add(reject);
      const silence = this.clock.setTimeout(() => this.fail(order, new Error('no answer')), COMMAND_TIMEOUT_MS);
      this.way
        .ask(execute, { order, silenceMs: 2 * COMMAND_TIMEOUT_MS })
        .then(resolve, (error: Error) => {
          // `NOSCRIPT` is an answer of the server. Any other error ends the connection.
          if (!error.message.startsWith('NOSCRIPT')) this.fail(order, error);
          reject(error);
        })
        .finally(() => {
          silence.cancel();
          underWay.delete(reject);
        });
    });
  }

  fail(order: Order, error: Error): void {
    if (order !== this.order || !this.up) return;
    this.order = new Order();
    this.up = false;
    for (const reject of [...this.underWay]) reject(error);
    this.underWay.clear();
    this.lost();
    this.reconnect(RECONNECT_AFTER_MS);
  }

  close(): void {
    this.fail(this.order, new Error('the backend is closed'));
    this.closed = true;
  }

  private ready(): Promise<void> {
    if (this.up) return Promise.resolve();
    return new Promise((resolve, reject) => {
      const go = (): void => {
        patience.cancel();
        this.waiting.delete(go);
        resolve();
      };
      const patience = this.clock.setTimeout(() => {
        this.waiting.delete(go);
        reject(new Error('no connection'));
      }, COMMAND_TIMEOUT_MS);
      this.waiting.add(go);
    });
  }

  private reconnect(afterMs: number): void {
    if (this.closed) return;
    this.clock.setTimeout(() => {
      if (this.closed) return;
      if (!this.way.open) return this.reconnect(RECONNECT_AFTER_MS);
      this.up = true;
      for (const go of [...this.waiting]) go();
      this.opened();
    }, afterMs);
  }
}

/** Behaves towards the backend as the real connections do: it sends no request twice, and reports failures soon. */
export class RedisConnections implements RedisPort {
  readonly cluster = false;
  readonly writesAtOnce = true;
  private readonly commands: Connection;
  private readonly messages: Connection;
  private subscriber: Subscriber | undefined;
  /** The channel that was subscribed last, and is the only one. */
  private channel: string | undefined;

  constructor(
    private readonly server: RedisServer,
    private readonly clock: Clock,
    private readonly way: Way,
    private readonly listeners: RedisPortListeners,
  ) {
    this.commands = new Connection(clock, way, listeners.commandsReady, () => undefined);
    this.messages = new Connection(
      clock,
      way,
      () => this.listen(),
      () => this.stopListening(),
    );
  }

  async run(keys: readonly string[], args: readonly (string | number)[]): Promise<unknown> {
    try {
      return await this.ask(this.commands, () => this.server.runCached(keys, args));
    } catch (error) {
      if (!(error as Error).message.startsWith('NOSCRIPT')) throw error;
      return this.ask(this.commands, () => this.server.run(keys, args));
    }
  }

  async subscribe(channel: string): Promise<void> {
    this.channel = channel;
    await this.ask(this.messages, () => {
      if (this.subscriber !== undefined) this.server.subscribe(channel, this.subscriber);
    });
  }

  reconnectMessages(): void {
    this.messages.fail(this.messages.order, new Error('connection replaced'));
  }

  async info(): Promise<string> {
    return '';
  }

  async *scan(match: string): AsyncIterable<string> {
    const [before, prefix] = match.replace(/\\(.)/g, '$1').split('{*}');
    for (const key of this.server.keys()) {
      const name = key.replace(/\{\d+\}/, '{*}');
      if (name.startsWith(`${before}{*}${prefix!.slice(0, -1)}`)) yield key;
    }
  }

  close(): void {
    this.commands.close();
    this.messages.close();
  }

  /** Breaks both connections, because the server or the network has failed. */
  breaks(): void {
    for (const each of [this.commands, this.messages]) each.fail(each.order, new Error('connection reset'));
  }

  /** Sends a request to the present primary. The next primary does not execute it. */
  private ask<T>(connection: Connection, execute: () => T): Promise<T> {
    const { generation } = this.server;
    return connection.ask(async () => {
      if (this.server.generation !== generation) throw new Error('connection reset');
      return execute();
    });
  }

  private listen(): void {
    const subscriber: Subscriber = (channel, message) => {
      this.way.tell(() => {
        if (this.subscriber === subscriber && this.way.open) this.listeners.message(channel, message);
      });
    };
    this.subscriber = subscriber;
    if (this.channel !== undefined) this.listeners.unsubscribed(this.channel);
  }

  private stopListening(): void {
    if (this.subscriber !== undefined) this.server.drop(this.subscriber);
    this.subscriber = undefined;
  }
}
