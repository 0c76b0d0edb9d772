import {
  type CloseOptions,
  CONNECT_TIMEOUT_RATIO,
  type Relay,
  RESPONSE_TIMEOUT_RATIO,
} from '../../../lib/backends/zookeeper/session-dependencies.js';
import { type Ensemble } from './ensemble.js';
import { type ConnectRequest, NO_NODE, OK, type Request, type Response } from './member.js';
import { type DriverEnd, type NetworkLink, Wire } from './wire.js';

const RETRY_MS = 50;
const MIN_RESUME_TIMEOUT_MS = 1_000;

/**
 * Behaves as `ZooKeeperRelay` does: tries one server after another, and leaves a server that is silent for too long.
 */
export class SimulatedRelay implements Relay {
  handshakeSentAt: number;
  onNodeDeleted: ((path: string) => void) | undefined;
  private current: Wire | undefined;
  /** When the driver connected. Infinity while it has no connection. */
  private since = Infinity;
  private closed = false;
  private hasConnected = false;
  /**
   * Has an entry for each request in flight: undefined for the driver's, and a callback for the relay's own. The callback
   * gets no response if the connection ends first. Undefined until connected.
   */
  private inFlight: (((response?: Response) => void) | undefined)[] | undefined;

  constructor(
    private readonly ensemble: Ensemble,
    private readonly link: NetworkLink,
    public timeoutMs: number,
    private readonly address: string,
    private next: number,
  ) {
    this.handshakeSentAt = link.clock.uptime();
  }

  get lastReceivedAt(): number {
    return Math.max(this.since, this.current?.heardAt ?? 0);
  }

  async open(): Promise<string> {
    return this.address;
  }

  async close({ immediately, keepsSession }: CloseOptions): Promise<void> {
    this.closed = true;
    if (immediately) this.since = Infinity;
    if (!keepsSession) this.current?.send({ kind: 'close session' });
    this.current?.close();
    this.failRequests();
  }

  /**
   * Connects the driver to a server. Reports the connection as lost if no server accepts it within a third of the
   * session timeout.
   */
  connect(connectRequest: ConnectRequest, driver: DriverEnd): void {
    const { clock } = this.link;
    this.since = clock.now();
    const until = clock.now() + this.timeoutMs * CONNECT_TIMEOUT_RATIO;
    const lost = (): void => {
      this.since = Infinity;
      this.failRequests();
      driver.onLost();
    };
    const attempt = (): void => {
      if (this.closed) return;
      if (clock.now() >= until) return lost();
      const { members } = this.ensemble;
      const member = members[this.next++ % members.length]!;
      this.handshakeSentAt = clock.uptime();
      let welcome = false;
      const wire: Wire = new Wire(this.link, member, {
        ...driver,
        onConnected: (session, timeoutMs) => {
          welcome = true;
          this.hasConnected = true;
          this.inFlight = [];
          late.cancel();
          this.listen(wire);
          driver.onConnected(session, timeoutMs);
        },
        onResponse: (response, zxid) => {
          const onOwnResponse = this.inFlight?.shift();
          if (onOwnResponse === undefined) driver.onResponse(response, zxid);
          else onOwnResponse(response);
        },
        onDeleted: (path) => {
          this.onNodeDeleted?.(path);
          driver.onDeleted(path);
        },
        onLost: () => {
          late.cancel();
          if (welcome) lost();
          else clock.setTimeout(attempt, RETRY_MS);
        },
      });
      this.current = wire;
      const isUrgent = this.hasConnected && members.length > 1;
      const handshakeMs = isUrgent ? MIN_RESUME_TIMEOUT_MS + (clock.now() - this.since) / 4 : Infinity;
      const late = clock.setTimeout(() => wire.lose(), Math.min(handshakeMs, until - clock.now()));
      wire.open(connectRequest);
    };
    attempt();
  }

  /** Sends a request of the driver. */
  send(request: Request): void {
    this.inFlight?.push(undefined);
    this.current?.send(request);
  }

  async sync(): Promise<void> {
    await this.request({ kind: 'sync' });
  }

  exists(path: string): Promise<boolean> {
    return this.request({ kind: 'get', path });
  }

  getAcl(): never {
    throw new Error('the simulation has no authentication');
  }

  private request(request: Request): Promise<boolean> {
    return new Promise((resolve, reject) => {
      if (this.inFlight === undefined) return reject(new Error('no connection to ZooKeeper'));
      this.inFlight.push((response) => {
        if (response?.code === OK || response?.code === NO_NODE) resolve(response.code === OK);
        else reject(new Error('ZooKeeper did not answer'));
      });
      this.current?.send(request);
    });
  }

  private failRequests(): void {
    for (const onOwnResponse of this.inFlight ?? []) onOwnResponse?.();
    this.inFlight = undefined;
  }

  private get readTimeoutMs(): number {
    return this.timeoutMs * RESPONSE_TIMEOUT_RATIO;
  }

  /** Leaves a server that is silent for too long. Sends pings, so that a live server always has something to answer. */
  private listen(wire: Wire): void {
    const { clock } = this.link;
    const check = (): void => {
      if (wire.isClosed) return;
      const silentMs = clock.now() - wire.heardAt;
      if (silentMs >= this.readTimeoutMs) return wire.lose();
      if (silentMs >= this.readTimeoutMs / 2) wire.send({ kind: 'ping' });
      clock.setTimeout(check, this.readTimeoutMs / 2);
    };
    clock.setTimeout(check, this.readTimeoutMs / 2);
  }
}
