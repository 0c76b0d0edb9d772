import { type Relay } from '../../../lib/backends/zookeeper/session-dependencies.js';
import { type Ensemble } from './ensemble.js';
import { type Hello, type Request } from './member.js';
import { type DriverEnd, type Way, Wire } from './wire.js';

const RETRY_MS = 50;
const PATIENCE_PER_TIMEOUT = 1 / 3;

/**
 * Behaves as `ZooKeeperRelay` does: tries one server after another, and leaves a server that is silent for too long.
 */
export class SimulatedRelay implements Relay {
  handshakeAt: number;
  private current: Wire | undefined;
  /** When the driver connected. Infinity while it has no connection. */
  private since = Infinity;
  private closed = false;

  constructor(
    private readonly ensemble: Ensemble,
    private readonly way: Way,
    public timeoutMs: number,
    private readonly address: string,
    private next: number,
  ) {
    this.handshakeAt = way.clock.uptime();
  }

  get heardAt(): number {
    return Math.max(this.since, this.current?.heardAt ?? 0);
  }

  async open(): Promise<string> {
    return this.address;
  }

  async close(atOnce: boolean): Promise<void> {
    this.closed = true;
    if (atOnce) this.since = Infinity;
    this.current?.send({ kind: 'close session' });
    this.current?.leave();
  }

  /**
   * Connects the driver to a server. Reports the connection as lost if no server accepts it within a third of the
   * session timeout.
   */
  connect(hello: Hello, driver: DriverEnd): void {
    const { clock } = this.way;
    this.since = clock.now();
    const until = clock.now() + this.patienceMs;
    const lost = (): void => {
      this.since = Infinity;
      driver.lost();
    };
    const attempt = (): void => {
      if (this.closed) return;
      if (clock.now() >= until) return lost();
      const { members } = this.ensemble;
      const member = members[this.next++ % members.length]!;
      this.handshakeAt = clock.uptime();
      let welcome = false;
      const wire: Wire = new Wire(this.way, member, {
        ...driver,
        greeted: (session, timeoutMs) => {
          welcome = true;
          late.cancel();
          this.listen(wire);
          driver.greeted(session, timeoutMs);
        },
        lost: () => {
          late.cancel();
          if (welcome) lost();
          else clock.setTimeout(attempt, RETRY_MS);
        },
      });
      this.current = wire;
      const late = clock.setTimeout(() => wire.lose(), until - clock.now());
      wire.open(hello);
    };
    attempt();
  }

  /** Sends a request of the driver. */
  send(request: Request): void {
    this.current?.send(request);
  }

  private get patienceMs(): number {
    return this.timeoutMs * PATIENCE_PER_TIMEOUT;
  }

  /** Leaves a server that is silent for too long. Sends pings, so that a live server always has something to answer. */
  private listen(wire: Wire): void {
    const { clock } = this.way;
    const look = (): void => {
      if (wire.over) return;
      const silentMs = clock.now() - wire.heardAt;
      if (silentMs >= this.patienceMs) return wire.lose();
      if (silentMs >= this.patienceMs / 2) wire.send({ kind: 'ping' });
      clock.setTimeout(look, this.patienceMs / 2);
    };
    clock.setTimeout(look, this.patienceMs / 2);
  }
}
