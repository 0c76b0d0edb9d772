import { type SessionClock } from '../../../lib/backends/zookeeper/session-dependencies.js';
import { type Fault } from '../history.js';
import { type Timeline } from './ensemble.js';
import { type Response, type Connection, type ConnectRequest, type Member, type Request } from './member.js';

/** The fault and the delay of data that is sent on a connection. */
export interface Transmission {
  readonly fault?: Fault | undefined;
  readonly delayMs: number;
}

/** The network between one process and the servers. */
export interface NetworkLink {
  readonly timeline: Timeline;
  readonly clock: SessionClock;
  planRequest(): Transmission;
  /** Returns how many milliseconds a message from this server takes. */
  getResponseDelayMs(member: Member): number;
  /** Returns whether the process can reach this server now. */
  canReach(member: Member): boolean;
  /** Runs `work` now, or when the event loop of the process runs again. */
  whenAwake(work: () => void): void;
}

/** Receives the events of a connection for the driver. */
export interface DriverEnd {
  onConnected(session: string | undefined, timeoutMs: number): void;
  onResponse(response: Response, zxid: number): void;
  onDeleted(path: string): void;
  onLost(): void;
}

/**
 * One connection to one server. Everything arrives in order, until the connection breaks or goes silent without an
 * error.
 */
export class Wire {
  heardAt: number;
  /** Whether the connection has ended, as far as the client knows. */
  isClosed = false;
  private isSilent = false;
  private isBroken = false;
  private server: Connection | undefined;
  private lastRequestArrivesAt = 0;
  private lastResponseArrivesAt = 0;
  private inbox: (() => void)[] = [];

  constructor(
    private readonly link: NetworkLink,
    private readonly member: Member,
    private readonly client: DriverEnd,
  ) {
    this.heardAt = link.clock.now();
  }

  /** Connects to the server, which may refuse. */
  open(connectRequest: ConnectRequest): void {
    const { client } = this;
    this.sendToServer(() => {
      this.server = this.member.accept(connectRequest, {
        onConnected: (session, timeoutMs) => this.sendToClient(() => client.onConnected(session, timeoutMs)),
        onResponse: (response, zxid) => this.sendToClient(() => response.pong ?? client.onResponse(response, zxid)),
        onDeleted: (path) => this.sendToClient(() => client.onDeleted(path)),
        onClosed: () => this.breakConnection(),
      });
      if (this.server === undefined) this.breakConnection();
    });
  }

  send(request: Request): void {
    this.sendToServer(() => this.server?.receive(request));
  }

  /** Closes the connection at the client. Everything that it sent still arrives. */
  close(): void {
    this.isClosed = true;
  }

  lose(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.client.onLost();
  }

  private sendToServer(arrive: () => void): void {
    if (this.isClosed || this.isBroken || this.isCut) return;
    const { timeline } = this.link;
    const { fault, delayMs } = this.link.planRequest();
    if (fault === 'request lost') this.isSilent = true;
    if (fault === 'not sent') this.breakConnection();
    if (fault === 'request lost' || fault === 'not sent') return;
    this.lastRequestArrivesAt = Math.max(this.lastRequestArrivesAt, timeline.time + delayMs);
    timeline.at(this.lastRequestArrivesAt, () => {
      if (fault === 'never answered') this.isSilent = true;
      if (fault === 'reply lost') this.breakConnection();
      arrive();
    });
  }

  private breakConnection(): void {
    this.sendToClient(() => this.lose());
    this.isBroken = true;
  }

  private get isCut(): boolean {
    return (this.isSilent ||= !this.link.canReach(this.member));
  }

  private sendToClient(listener: () => void): void {
    if (this.isCut || this.isBroken) return;
    const { timeline } = this.link;
    this.lastResponseArrivesAt = Math.max(
      this.lastResponseArrivesAt,
      timeline.time + this.link.getResponseDelayMs(this.member),
    );
    timeline.at(this.lastResponseArrivesAt, () => {
      if (this.isSilent || this.isClosed) return;
      this.inbox.push(listener);
      if (this.inbox.length === 1) this.link.whenAwake(() => this.drainInbox());
    });
  }

  private drainInbox(): void {
    const { inbox } = this;
    this.inbox = [];
    this.heardAt = this.link.clock.now();
    for (const listener of inbox) if (!this.isClosed) listener();
  }
}
