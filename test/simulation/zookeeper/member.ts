import { type Stat } from '../../../lib/backends/zookeeper/zookeeper.driver.js';
import { type Ensemble } from './ensemble.js';
import { type Transaction, Tree } from './tree.js';

export const OK = 0;
export const NO_NODE = -101;
export const BAD_VERSION = -103;
export const NODE_EXISTS = -110;
export const NOT_EMPTY = -111;
export const EXPIRED = -112;
export const MOVED = -118;

/** A request of a client. */
export type Request =
  | { readonly kind: 'ping' }
  | { readonly kind: 'get'; readonly path: string }
  | { readonly kind: 'children'; readonly path: string; readonly watch: boolean }
  | { readonly kind: 'watch again'; readonly paths: readonly string[] }
  | LeaderRequest;

/** A request that only the leader can answer. */
export type LeaderRequest =
  | { readonly kind: 'create'; readonly path: string; readonly data: string; readonly flags: number }
  | { readonly kind: 'set'; readonly path: string; readonly data: string; readonly version: number }
  | { readonly kind: 'delete'; readonly path: string; readonly version: number }
  | { readonly kind: 'sync' | 'close session' };

export interface Response {
  readonly code: number;
  /** Set in the answer to a ping, for which no caller waits. */
  readonly pong?: true;
  readonly path?: string;
  readonly stat?: Stat | null;
  readonly data?: string;
  readonly names?: readonly string[];
}

/** The first message of a client. */
export interface ConnectRequest {
  /** Empty for a new session. */
  readonly session: string;
  readonly timeoutMs: number;
  /** The latest transaction that the client knows. */
  readonly zxid: number;
}

/** The end of a connection at the client. */
export interface ClientEnd {
  /** `session` is undefined if it has expired. */
  onConnected(session: string | undefined, timeoutMs: number): void;
  onResponse(response: Response, zxid: number): void;
  onDeleted(path: string): void;
  onClosed(): void;
}

/** One server: its copy of the nodes, and its clients. */
export class Member {
  tree = new Tree();
  /** Whether it accepts clients. */
  isServing = true;
  /** Whether it and the leader reach each other. */
  isLinked = true;
  /** How many milliseconds later than others it learns of committed transactions. */
  lagMs = 0;
  /** Set on a former leader that does not know yet that it was replaced: the sessions that it knows. */
  deposed: ReadonlySet<string> | undefined;
  /** When the latest message from the leader arrives, and the latest one to the leader. Messages stay in order. */
  fromLeaderUntil = 0;
  toLeaderUntil = 0;
  /** Sessions that sent a request since the latest report to the leader. */
  private heartbeats = new Set<string>();
  private readonly connections = new Set<Connection>();

  constructor(
    readonly index: number,
    readonly ensemble: Ensemble,
  ) {}

  get isLeader(): boolean {
    return this.ensemble.leader === this;
  }

  /** Whether it is the leader or can reach it. */
  get follows(): boolean {
    return this.isServing && this.isLinked && this.deposed === undefined;
  }

  /** Whether it has a heartbeat to report to the leader. */
  get hasHeartbeats(): boolean {
    return this.heartbeats.size > 0;
  }

  /** Accepts a client. Returns undefined if it refuses, and then the client tries another server. */
  accept(connectRequest: ConnectRequest, client: ClientEnd): Connection | undefined {
    if (!this.isServing || connectRequest.zxid > this.tree.zxid) return undefined;
    const connection = new Connection(this, client);
    this.connections.add(connection);
    connection.handshake(connectRequest);
    return connection;
  }

  recordHeartbeat(session: string): void {
    if (this.isLeader) this.ensemble.touch(session);
    else this.heartbeats.add(session);
  }

  takeHeartbeats(): ReadonlySet<string> {
    const { heartbeats } = this;
    this.heartbeats = new Set();
    return heartbeats;
  }

  apply(transaction: Transaction): void {
    if (transaction.zxid <= this.tree.zxid) return;
    const { change } = transaction;
    const gone = this.tree.apply(transaction);
    for (const each of this.connections) for (const path of gone) each.onNodeDeleted(path);
    if (change.kind !== 'end') return;
    for (const each of this.connections) if (each.session === change.session) each.close();
  }

  /** Applies the committed transactions that it has missed. */
  catchUp(log: readonly Transaction[]): void {
    for (const transaction of log) this.apply(transaction);
  }

  /** Stops the server. Its clients notice at once, or not at all if `silently` is true. */
  stop(silently: boolean): void {
    this.isServing = false;
    this.deposed = undefined;
    this.heartbeats.clear();
    for (const each of this.connections) {
      if (silently) this.drop(each);
      else each.close();
    }
  }

  drop(connection: Connection): void {
    connection.isClosed = true;
    this.connections.delete(connection);
  }
}

interface Pending {
  readonly response: () => Response;
  ready: boolean;
}

/** The connection of a client to a server. Requests are answered in the order in which they arrive. */
export class Connection {
  session: string | undefined;
  isClosed = false;
  private readonly pending: (Pending & { result?: Response })[] = [];
  private readonly watched = new Set<string>();

  constructor(
    private readonly member: Member,
    private readonly client: ClientEnd,
  ) {}

  handshake({ session, timeoutMs }: ConnectRequest): void {
    const { member } = this;
    const { ensemble } = member;
    if (member.deposed !== undefined)
      return member.deposed.has(session) ? this.completeHandshake(session, timeoutMs) : this.close();
    const welcome = (known: string | undefined): void =>
      this.completeHandshake(known, ensemble.negotiateTimeout(timeoutMs));
    if (session === '') ensemble.createSession(member, this, timeoutMs, welcome);
    else ensemble.moveSession(member, this, session, (known) => welcome(known ? session : undefined));
  }

  receive(request: Request): void {
    if (this.isClosed || this.session === undefined) return;
    this.member.recordHeartbeat(this.session);
    switch (request.kind) {
      case 'create':
      case 'set':
      case 'delete':
      case 'sync':
      case 'close session':
        return this.forward(request);
      default:
        this.pending.push({ ready: true, response: () => this.read(request) });
        this.flushResponses();
    }
  }

  onNodeDeleted(path: string): void {
    if (this.watched.delete(path)) this.client.onDeleted(path);
  }

  close(): void {
    this.member.drop(this);
    this.client.onClosed();
  }

  private completeHandshake(session: string | undefined, timeoutMs: number): void {
    if (this.isClosed) return;
    this.session = session;
    if (session !== undefined) this.member.recordHeartbeat(session);
    this.client.onConnected(session, timeoutMs);
    if (session === undefined) this.member.drop(this);
  }

  private forward(request: LeaderRequest): void {
    let result: Response = { code: OK };
    const pending: Pending = { ready: false, response: () => result };
    this.pending.push(pending);
    const settle = (response: Response): void => {
      result = response;
      pending.ready = true;
      this.flushResponses();
    };
    // A former leader still confirms a `sync`. It cannot commit changes, so it never answers them.
    if (this.member.deposed !== undefined) {
      if (request.kind === 'sync') settle({ code: OK });
    } else {
      this.member.ensemble.submit(this.member, this, request, settle);
    }
  }

  private flushResponses(): void {
    while (!this.isClosed && this.pending[0]?.ready === true) {
      this.client.onResponse(this.pending.shift()!.response(), this.member.tree.zxid);
    }
  }

  private read(request: Exclude<Request, LeaderRequest>): Response {
    const { tree } = this.member;
    if (request.kind === 'ping') return { code: OK, pong: true };
    if (request.kind === 'watch again') {
      for (const path of request.paths) {
        this.watched.add(path);
        if (!tree.has(path)) this.onNodeDeleted(path);
      }
      return { code: OK };
    }
    const { path } = request;
    const stat = tree.stat(path);
    if (stat === null) return { code: NO_NODE, stat };
    if (request.kind === 'children' && request.watch) this.watched.add(path);
    if (request.kind === 'children') return { code: OK, stat, names: tree.children(path) };
    return { code: OK, stat, data: tree.data(path) };
  }
}
