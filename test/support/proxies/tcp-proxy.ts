import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { until } from '../time/until.js';
import { type Protocol, reset, TcpDirection, TcpStream } from './tcp-stream.js';

export type { Protocol } from './tcp-stream.js';

const CHUNKS: Protocol = { findEndOfMessage: ({ length }) => length || undefined, isReply: () => true };

/** A proxy between clients and a server on the loopback interface. A test decides which messages it delivers. */
export class TcpProxy {
  readonly toServer = new TcpDirection();
  readonly toClient = new TcpDirection();
  /** How many connections were accepted, and how many replies were lost. */
  accepted = 0;
  repliesLost = 0;
  private losing = { matches: (_request: Buffer): boolean => false, times: 0 };
  private listener: Server | undefined;
  /** Functions that reset the open connections. */
  private readonly open = new Set<() => void>();
  private listeningOn = 0;

  private constructor(
    /** Port to which new connections are forwarded. */
    public target: number,
    private readonly protocol: Protocol,
  ) {}

  /** Starts a proxy. Without a protocol, each chunk that arrives counts as a message. */
  static async start(target: number, protocol = CHUNKS): Promise<TcpProxy> {
    const proxy = new TcpProxy(target, protocol);
    await proxy.accept();
    return proxy;
  }

  get port(): number {
    return this.listeningOn;
  }

  /** How many connections are open. */
  get connections(): number {
    return this.open.size;
  }

  /** Refuses new connections from now on. Open ones stay. */
  refuse(): void {
    this.listener?.close();
    this.listener = undefined;
  }

  /** Accepts new connections again, on the same port. */
  async accept(): Promise<void> {
    this.listener ??= await until('the port of the proxy is free', async () => {
      const listener = createServer({ allowHalfOpen: true }, (client) => this.join(client));
      await once(listener.listen(this.listeningOn, '127.0.0.1'), 'listening');
      return listener;
    });
    this.listeningOn = (this.listener.address() as AddressInfo).port;
  }

  /** Resets all connections, as when a machine between both sides restarts. Bytes that have not arrived are lost. */
  resetConnections(): void {
    for (const cut of this.open) cut();
  }

  /** Forwards the next `times` requests that match, and resets their connections instead of returning the replies. */
  dropRepliesThenReset(matches: (request: Buffer) => boolean, times = 1): void {
    this.losing = { matches, times };
  }

  close(): void {
    this.refuse();
    this.resetConnections();
  }

  private join(client: Socket): void {
    this.accepted += 1;
    const { protocol } = this;
    const server = connect({ host: '127.0.0.1', port: this.target, allowHalfOpen: true });
    const sockets = [client, server];
    let pendingRequests = 0;
    /** Number of replies up to the one that gets lost. 0: none does. */
    let repliesUntilLoss = 0;
    const there = new TcpStream(this.toServer, client, server, protocol, (request) => {
      pendingRequests += 1;
      if (repliesUntilLoss === 0 && this.losing.times > 0 && this.losing.matches(request)) {
        this.losing.times -= 1;
        repliesUntilLoss = pendingRequests;
      }
      return true;
    });
    const back = new TcpStream(this.toClient, server, client, protocol, (message) => {
      if (!protocol.isReply(message)) return true;
      pendingRequests -= 1;
      if (repliesUntilLoss === 0 || --repliesUntilLoss > 0) return true;
      this.repliesLost += 1;
      cut();
      return false;
    });
    const stop = (): void => [there, back].forEach((stream) => stream.stop());
    const cut = (): void => {
      stop();
      sockets.forEach(reset);
    };
    this.open.add(cut);
    for (const socket of sockets) {
      socket.on('close', () => {
        if (!sockets.every(({ closed }) => closed)) return;
        stop();
        this.open.delete(cut);
      });
    }
  }
}
