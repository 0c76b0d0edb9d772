import { randomInt } from 'node:crypto';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ZooKeeperSettings } from './zookeeper.options.js';
import { MAX_IDLE_RATIO, type Relay, type SessionClock, waitWithTimeout } from './session-dependencies.js';

/** The fraction of the session timeout for which the relay waits for a server to connect or to send data. */
const SERVER_TIMEOUT_RATIO = 1 / 3;
const MAX_SERVER_TIMEOUT_MS = 5_000;
const CLOSE_TIMEOUT_MS = 1_500;
const RETRY_DELAY_MS = 50;
/** The request that ends a session: its length (8), an arbitrary request id, and the opcode -11, in 4 bytes each. */
const CLOSE_SESSION_REQUEST = Buffer.from('000000087ffffffefffffff5', 'hex');

/**
 * A TCP proxy between the driver and one of the ZooKeeper servers. The driver connects to this relay on the loopback
 * interface, and never directly to a server.
 *
 * The relay works around a bug in the driver. In four cases, the driver closes its socket without unregistering the
 * file descriptor from the event loop: the connection is refused immediately, the connection is reset during a write,
 * the connection is idle for too long, or the server addresses change. The next socket of the process reuses the
 * descriptor, and then that socket receives no data or the process crashes.
 *
 * The relay therefore accepts every connection, and closes it gracefully before any of these cases can occur. For each
 * connection, the relay resolves the host names again and chooses a server.
 */
export class ZooKeeperRelay implements Relay {
  timeoutMs: number;
  handshakeSentAt: number;
  lastReceivedAt = Infinity;
  private readonly listener = createServer(
    { allowHalfOpen: true, noDelay: true },
    (driver) => void this.handleConnection(driver),
  );
  private driverSocket: Socket | undefined;
  private serverSocket: Socket | undefined;
  /**
   * The data that the driver has sent so far. It is replayed to each server that the relay tries. Undefined once a
   * server has responded.
   */
  private handshakeChunks: Buffer[] | undefined;
  /** The first bytes of a request that the driver has not finished sending. */
  private partialRequest = Buffer.alloc(0);
  /** Selects the next server to try. It starts at a random value, so that clients are spread over the servers. */
  private serverCursor = randomInt(1_000_000);
  private isClosed = false;

  constructor(
    private readonly settings: ZooKeeperSettings,
    private readonly clock: SessionClock,
  ) {
    this.timeoutMs = settings.sessionTimeoutMs;
    this.handshakeSentAt = clock.uptime();
  }

  async open(): Promise<string> {
    await once(this.listener.listen(0, '127.0.0.1'), 'listening');
    this.listener.unref();
    const { port } = this.listener.address() as AddressInfo;
    return `127.0.0.1:${port}`;
  }

  /**
   * Ends the session on behalf of the driver, because the driver's `close` blocks the event loop until the server
   * responds.
   */
  async close(immediately: boolean): Promise<void> {
    this.isClosed = true;
    this.listener.close();
    const { driverSocket, serverSocket } = this;
    const closeEvents = [driverSocket, serverSocket].map(
      (socket) => socket && !socket.destroyed && once(socket, 'close'),
    );
    // Do not send `CLOSE_SESSION_REQUEST` in the middle of another request, because the server would read the bytes as
    // part of that request.
    if (serverSocket?.writable === true && this.partialRequest.length === 0) serverSocket.write(CLOSE_SESSION_REQUEST);
    if (immediately) driverSocket?.destroy();
    else driverSocket?.end();
    await waitWithTimeout(this.clock, CLOSE_TIMEOUT_MS, Promise.allSettled(closeEvents)).catch(() => undefined);
    driverSocket?.destroy();
    serverSocket?.destroy();
  }

  /** How long the relay tries to connect to a server, and how long it waits for data from a connected server. */
  private get serverTimeoutMs(): number {
    return Math.min(MAX_SERVER_TIMEOUT_MS, this.timeoutMs * SERVER_TIMEOUT_RATIO);
  }

  /**
   * Handles a new connection from the driver. The driver uses only one connection at a time, so this method closes the
   * previous connection.
   */
  private async handleConnection(driver: Socket): Promise<void> {
    this.driverSocket?.destroy();
    this.serverSocket?.destroy();
    this.driverSocket = driver;
    this.handshakeChunks = [];
    this.partialRequest = Buffer.alloc(0);
    this.lastReceivedAt = this.clock.now();
    driver.on('error', () => undefined);
    driver.on('data', (bytes: Buffer) => this.forwardToServer(bytes));
    driver.on('end', () => driver.end());
    driver.on('close', () => {
      if (this.driverSocket !== driver) return;
      this.lastReceivedAt = Infinity;
      this.serverSocket?.destroy();
    });
    const isConnected = await waitWithTimeout(this.clock, this.serverTimeoutMs, this.connectToAnyServer(driver)).catch(
      () => false,
    );
    // Closing the connection makes the driver reconnect.
    if (!isConnected) driver.end();
  }

  private forwardToServer(bytes: Buffer): void {
    this.handshakeChunks?.push(bytes);
    this.serverSocket?.write(bytes);
    // Track where the last complete request ends. Each request has a 4-byte length prefix.
    let rest = Buffer.concat([this.partialRequest, bytes]);
    while (rest.length >= 4 && rest.length >= 4 + rest.readUInt32BE()) rest = rest.subarray(4 + rest.readUInt32BE());
    this.partialRequest = rest;
  }

  /**
   * Tries the servers in turn until one responds to the driver's handshake. The relay retries by itself, because
   * servers close connections during a leader election, and the driver would then wait for a third of the session
   * timeout. Returns false if the driver has disconnected or the relay was closed.
   */
  private async connectToAnyServer(driver: Socket): Promise<boolean> {
    const { clock, serverTimeoutMs } = this;
    const { servers } = this.settings;
    const isDriverWaiting = (): boolean => driver.writable && !this.isClosed;
    while (isDriverWaiting()) {
      const { host, port } = servers[this.serverCursor % servers.length]!;
      const round = Math.floor(this.serverCursor / servers.length);
      this.serverCursor += 1;
      const perServerMs = serverTimeoutMs / servers.length;
      const addresses = await waitWithTimeout(clock, perServerMs, lookup(host, { all: true })).catch(() => []);
      // A host name may resolve to several servers. Each round through the host names tries the next address.
      const address = addresses[round % addresses.length]?.address;
      if (address !== undefined) {
        const server = connect({ host: address, port, noDelay: true, keepAlive: true });
        // This listener is never removed, because an `error` event without a listener would crash the process.
        server.on('error', () => undefined);
        const connecting = once(server, 'connect');
        const isConnected = await waitWithTimeout(clock, perServerMs / addresses.length, connecting).catch(() => false);
        if (isConnected && isDriverWaiting() && (await this.performHandshake(driver, server))) return true;
        server.destroy();
      }
      await sleep(RETRY_DELAY_MS, undefined, { ref: false });
    }
    return false;
  }

  /**
   * Sends the driver's handshake to a server, and starts forwarding the server's data to the driver. Resolves to
   * whether the server responded.
   */
  private performHandshake(driver: Socket, server: Socket): Promise<boolean> {
    const { clock } = this;
    this.serverSocket = server;
    this.handshakeSentAt = clock.uptime();
    for (const bytes of this.handshakeChunks ?? []) server.write(bytes);
    return new Promise((resolve) => {
      server.on('data', (bytes: Buffer) => {
        if (clock.now() - this.lastReceivedAt < this.timeoutMs * MAX_IDLE_RATIO) this.lastReceivedAt = clock.now();
        if (driver.writable) driver.write(bytes);
      });
      server.once('data', () => {
        this.handshakeChunks = undefined;
        this.startIdleTimer(server);
        // Close the driver's connection gracefully, because a reset could trigger the driver bug that the class comment
        // describes.
        server.on('close', () => driver.end());
        resolve(true);
      });
      server.on('close', () => resolve(false));
    });
  }

  /** Closes the connection to a server that sends nothing for `serverTimeoutMs`, which makes the driver reconnect. */
  private startIdleTimer(server: Socket): void {
    const isIdle = (): boolean => this.clock.now() - this.lastReceivedAt >= this.serverTimeoutMs;
    const timer = setInterval(() => {
      // Check again after pending I/O, because data may have arrived while the event loop was blocked.
      if (isIdle()) setImmediate(() => void (isIdle() && server.destroy()));
    }, this.serverTimeoutMs / 4);
    timer.unref();
    server.on('close', () => clearInterval(timer));
  }
}
