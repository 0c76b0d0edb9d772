import { type Clock } from '../../../lib/utils/clock.js';
import {
  type OnSent,
  type RedisTransport,
  type RedisTransportListeners,
} from '../../../lib/backends/redis/redis-transport.interface.js';
import { ReplicaWaiter } from '../../../lib/backends/redis/replica-waiter.js';
import { type Delivery, OrderedChannel } from '../world/network.js';
import { type LaggingStandby } from './lagging-standby.js';
import { type RedisServer, type Subscriber } from './redis-server.js';

/** Transports requests and messages. `open`: whether the server can be reached now. */
export interface NetworkLink {
  readonly open: boolean;
  request<T>(execute: () => Promise<T>, delivery: Delivery): Promise<T>;
  deliver(listener: () => void): void;
}

const RECONNECT_AFTER_MS = 50;
const COMMAND_TIMEOUT_MS = 1_000;

/** What both ends know about one socket. A reconnect begins a new one. */
interface Socket {
  readonly replicaWaiter: ReplicaWaiter;
  /** The replication offset of the socket's last write. */
  offset: number;
  /** A WAIT, which blocks all later commands of the socket. */
  blockedBy: Promise<number> | undefined;
}

/** One connection. When it fails, all pending requests fail with it, and it connects again. */
class Connection {
  order = new OrderedChannel();
  private readonly inFlight = new Set<(error: Error) => void>();
  private readonly waiting = new Set<() => void>();
  private isUp = false;
  private isClosed = false;

  constructor(
    private readonly clock: Clock,
    private readonly link: NetworkLink,
    private readonly onOpened: () => void,
    private readonly onLost: () => void,
  ) {
    this.reconnect(0);
  }

  /** Sends a request. Rejects when the connection fails, or after `COMMAND_TIMEOUT_MS`. */
  async request<T>(execute: (order: OrderedChannel) => Promise<T>, onSent?: () => void): Promise<T> {
    await this.ready();
    const { order } = this;
    onSent?.();
    return this.send(order, () => execute(order));
  }

  /** Sends a request on the socket of `order`, and never on a later one. */
  send<T>(order: OrderedChannel, execute: () => Promise<T>): Promise<T> {
    const { inFlight } = this;
    return new Promise<T>((resolve, reject) => {
      if (order !== this.order) return reject(new Error('connection reset'));
      inFlight.add(reject);
      const silence = this.clock.setTimeout(() => this.fail(order, new Error('no answer')), COMMAND_TIMEOUT_MS);
      this.link
        .request(execute, { order, timeoutMs: 2 * COMMAND_TIMEOUT_MS })
        .then(resolve, (error: Error) => {
          // `NOSCRIPT` is an answer of the server. Any other error ends the connection.
          if (!error.message.startsWith('NOSCRIPT')) this.fail(order, error);
          reject(error);
        })
        .finally(() => {
          silence.cancel();
          inFlight.delete(reject);
        });
    });
  }

  fail(order: OrderedChannel, error: Error): void {
    if (order !== this.order || !this.isUp) return;
    this.order = new OrderedChannel();
    this.isUp = false;
    for (const reject of [...this.inFlight]) reject(error);
    this.inFlight.clear();
    this.onLost();
    this.reconnect(RECONNECT_AFTER_MS);
  }

  close(): void {
    this.fail(this.order, new Error('the backend is closed'));
    this.isClosed = true;
  }

  private ready(): Promise<void> {
    if (this.isUp) return Promise.resolve();
    return new Promise((resolve, reject) => {
      const go = (): void => {
        timeout.cancel();
        this.waiting.delete(go);
        resolve();
      };
      const timeout = this.clock.setTimeout(() => {
        this.waiting.delete(go);
        reject(new Error('no connection'));
      }, COMMAND_TIMEOUT_MS);
      this.waiting.add(go);
    });
  }

  private reconnect(afterMs: number): void {
    if (this.isClosed) return;
    this.clock.setTimeout(() => {
      if (this.isClosed) return;
      if (!this.link.open) return this.reconnect(RECONNECT_AFTER_MS);
      this.isUp = true;
      for (const go of [...this.waiting]) go();
      this.onOpened();
    }, afterMs);
  }
}

/** Behaves towards the backend as the real connections do: it sends no request twice, and reports failures soon. */
export class RedisConnections implements RedisTransport {
  readonly isCluster = false;
  private readonly commands: Connection;
  private readonly messages: Connection;
  private readonly sockets = new WeakMap<OrderedChannel, Socket>();
  private subscriber: Subscriber | undefined;
  /** The channel that was subscribed last, and is the only one. */
  private channel: string | undefined;

  constructor(
    private readonly server: RedisServer,
    clock: Clock,
    private readonly link: NetworkLink,
    private readonly listeners: RedisTransportListeners,
    private readonly standby?: LaggingStandby,
  ) {
    this.commands = new Connection(clock, link, listeners.onCommandConnectionReady, () => undefined);
    this.messages = new Connection(
      clock,
      link,
      () => this.listen(),
      () => this.stopListening(),
    );
  }

  async runScript(keys: readonly string[], args: readonly (string | number)[], onSent?: OnSent): Promise<unknown> {
    try {
      return await this.request(this.commands, () => this.server.runCached(keys, args), onSent);
    } catch (error) {
      if (!(error as Error).message.startsWith('NOSCRIPT')) throw error;
      return this.request(this.commands, () => this.server.run(keys, args), onSent);
    }
  }

  async subscribe(channel: string): Promise<void> {
    this.channel = channel;
    await this.request(this.messages, () => {
      if (this.subscriber !== undefined) this.server.subscribe(channel, this.subscriber);
    });
  }

  reconnectSubscriber(): void {
    this.messages.fail(this.messages.order, new Error('connection replaced'));
  }

  async verifyPermissions(): Promise<void> {}

  async verifyWait(): Promise<void> {}

  async info(): Promise<string[]> {
    return [];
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
  breakConnections(): void {
    for (const each of [this.commands, this.messages]) each.fail(each.order, new Error('connection reset'));
  }

  /** Sends a request to the present primary. The next primary does not execute it. */
  private request<T>(connection: Connection, execute: () => T, onSent?: OnSent): Promise<T> {
    const { server } = this;
    const { generation } = server;
    const executeInTurn = async (order: OrderedChannel): Promise<T> => {
      const socket = this.getSocket(order);
      if (socket.blockedBy !== undefined) await socket.blockedBy;
      if (server.generation !== generation) throw new Error('connection reset');
      const { offset } = server;
      const reply = execute();
      if (server.offset === offset) return reply;
      socket.offset = server.offset;
      this.standby?.onWrite();
      return reply;
    };
    return connection.request(executeInTurn, () => onSent?.(this.getSocket(connection.order).replicaWaiter.track()));
  }

  private getSocket(order: OrderedChannel): Socket {
    const known = this.sockets.get(order);
    if (known !== undefined) return known;
    const wait = (timeoutMs: number): Promise<number> => {
      const count = this.standby?.wait(socket.offset, timeoutMs) ?? Promise.resolve(0);
      return (socket.blockedBy = count.finally(() => (socket.blockedBy = undefined)));
    };
    const replicaWaiter = new ReplicaWaiter(
      (_, [, timeoutMs]) => this.commands.send(order, () => wait(Number(timeoutMs))),
      COMMAND_TIMEOUT_MS,
    );
    const socket: Socket = { replicaWaiter, offset: 0, blockedBy: undefined };
    this.sockets.set(order, socket);
    return socket;
  }

  private listen(): void {
    const subscriber: Subscriber = (channel, message) => {
      this.link.deliver(() => {
        if (this.subscriber === subscriber && this.link.open) this.listeners.onMessage(channel, message);
      });
    };
    this.subscriber = subscriber;
    if (this.channel !== undefined) this.listeners.onUnsubscribed(this.channel);
  }

  private stopListening(): void {
    if (this.subscriber !== undefined) this.server.drop(this.subscriber);
    this.subscriber = undefined;
  }
}
