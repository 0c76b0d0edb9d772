import { randomInt } from 'node:crypto';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ZooKeeperSettings } from './zookeeper.options.js';
import { MAX_SILENCE, type Relay, type SessionClock, within } from './session-dependencies.js';

/** Part of the session timeout for which the relay waits for a server. */
const PATIENCE_PER_TIMEOUT = 1 / 3;
const MAX_PATIENCE_MS = 5_000;
const CLOSE_WITHIN_MS = 1_500;
const RETRY_MS = 50;
/** A request of 8 bytes, after its length: any number, and the operation that ends a session, which is -11. */
const CLOSE_SESSION = Buffer.from('000000087ffffffefffffff5', 'hex');

/**
 * Forwards the messages between the driver and one of the servers. The driver connects to this relay, on the loopback
 * interface, and never to a server.
 *
 * In four cases the driver closes its socket without telling the event loop, which goes on watching the file
 * descriptor: its connection is refused at once, is reset while it sends, is silent for long, or ends because it gets
 * other addresses. The next socket of the process has the same descriptor, and then it receives nothing or the process
 * ends. So the relay accepts every connection, and closes it in order before the driver gives it up. For each
 * connection, it resolves the host names again and chooses a server.
 */
export class ZooKeeperRelay implements Relay {
  timeoutMs: number;
  handshakeAt: number;
  heardAt = Infinity;
  private readonly listener = createServer({ allowHalfOpen: true, noDelay: true }, (driver) => void this.serve(driver));
  private driver: Socket | undefined;
  private server: Socket | undefined;
  /** What the driver has sent. undefined once a server has answered. */
  private handshake: Buffer[] | undefined;
  /** The beginning of a request that the driver has not sent completely. */
  private incomplete = Buffer.alloc(0);
  /** Counts the servers that were tried, from a random start, so that clients spread over them. */
  private tries = randomInt(1_000_000);
  private closed = false;

  constructor(
    private readonly settings: ZooKeeperSettings,
    private readonly clock: SessionClock,
  ) {
    this.timeoutMs = settings.sessionTimeoutMs;
    this.handshakeAt = clock.uptime();
  }

  async open(): Promise<string> {
    await once(this.listener.listen(0, '127.0.0.1'), 'listening');
    this.listener.unref();
    const { port } = this.listener.address() as AddressInfo;
    return `127.0.0.1:${port}`;
  }

  /** Ends the session in place of the driver, which would block the event loop until the server has answered. */
  async close(atOnce: boolean): Promise<void> {
    this.closed = true;
    this.listener.close();
    const { driver, server } = this;
    const ends = [driver, server].map((socket) => socket && !socket.destroyed && once(socket, 'close'));
    // In the middle of another request, this one would be a part of that.
    if (server?.writable === true && this.incomplete.length === 0) server.write(CLOSE_SESSION);
    if (atOnce) driver?.destroy();
    else driver?.end();
    await within(this.clock, CLOSE_WITHIN_MS, Promise.allSettled(ends)).catch(() => undefined);
    driver?.destroy();
    server?.destroy();
  }

  private get patienceMs(): number {
    return Math.min(MAX_PATIENCE_MS, this.timeoutMs * PATIENCE_PER_TIMEOUT);
  }

  /** Serves a new connection of the driver. It has one at a time, and expects nothing more on an earlier one. */
  private async serve(driver: Socket): Promise<void> {
    this.driver?.destroy();
    this.server?.destroy();
    this.driver = driver;
    this.handshake = [];
    this.incomplete = Buffer.alloc(0);
    this.heardAt = this.clock.now();
    driver.on('error', () => undefined);
    driver.on('data', (bytes: Buffer) => this.forward(bytes));
    driver.on('end', () => driver.end());
    driver.on('close', () => {
      if (this.driver !== driver) return;
      this.heardAt = Infinity;
      this.server?.destroy();
    });
    const isConnected = await within(this.clock, this.patienceMs, this.findServer(driver)).catch(() => false);
    // The driver reads the end of the connection, and connects again.
    if (!isConnected) driver.end();
  }

  private forward(bytes: Buffer): void {
    this.handshake?.push(bytes);
    this.server?.write(bytes);
    // Each request begins with its length in 4 bytes.
    let rest = Buffer.concat([this.incomplete, bytes]);
    while (rest.length >= 4 && rest.length >= 4 + rest.readUInt32BE()) rest = rest.subarray(4 + rest.readUInt32BE());
    this.incomplete = rest;
  }

  /**
   * Connects the driver to one server after another, until one answers its handshake. Servers that elect a leader close
   * the connection, and the driver would then wait for a third of a timeout. Returns false if the driver has gone.
   */
  private async findServer(driver: Socket): Promise<boolean> {
    const { clock, patienceMs } = this;
    const { servers } = this.settings;
    const isWaiting = (): boolean => driver.writable && !this.closed;
    while (isWaiting()) {
      const { host, port } = servers[this.tries % servers.length]!;
      const round = Math.floor(this.tries / servers.length);
      this.tries += 1;
      const eachMs = patienceMs / servers.length;
      const addresses = await within(clock, eachMs, lookup(host, { all: true })).catch(() => []);
      // A name may have the addresses of several servers. Each round tries the next one.
      const address = addresses[round % addresses.length]?.address;
      if (address !== undefined) {
        const server = connect({ host: address, port, noDelay: true, keepAlive: true });
        // For as long as the socket lives, because an error without a listener would end the process.
        server.on('error', () => undefined);
        const connecting = once(server, 'connect');
        const isConnected = await within(clock, eachMs / addresses.length, connecting).catch(() => false);
        if (isConnected && isWaiting() && (await this.shakeHands(driver, server))) return true;
        server.destroy();
      }
      await sleep(RETRY_MS, undefined, { ref: false });
    }
    return false;
  }

  /** Forwards the messages between the driver and a server. Resolves to whether the server answers the handshake. */
  private shakeHands(driver: Socket, server: Socket): Promise<boolean> {
    const { clock } = this;
    this.server = server;
    this.handshakeAt = clock.uptime();
    for (const bytes of this.handshake ?? []) server.write(bytes);
    return new Promise((resolve) => {
      server.on('data', (bytes: Buffer) => {
        if (clock.now() - this.heardAt < this.timeoutMs * MAX_SILENCE) this.heardAt = clock.now();
        if (driver.writable) driver.write(bytes);
      });
      server.once('data', () => {
        this.handshake = undefined;
        this.watchSilence(server);
        // The driver reads the end of its connection. A reset would be unsafe.
        server.on('close', () => driver.end());
        resolve(true);
      });
      server.on('close', () => resolve(false));
    });
  }

  /** Closes the connection to a server that is silent for too long. The driver then connects again. */
  private watchSilence(server: Socket): void {
    const isSilent = (): boolean => this.clock.now() - this.heardAt >= this.patienceMs;
    const timer = setInterval(() => {
      // After a blocked event loop, messages that have arrived meanwhile are read first.
      if (isSilent()) setImmediate(() => void (isSilent() && server.destroy()));
    }, this.patienceMs / 4);
    timer.unref();
    server.on('close', () => clearInterval(timer));
  }
}
