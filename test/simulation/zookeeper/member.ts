import { type Stat } from '../../../lib/backends/zookeeper/zookeeper.driver.js';
import { type Ensemble } from './ensemble.js';
import { type Transaction, Tree } from './tree.js';

export const OK = 0;
export const NO_NODE = -101;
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
  | Asked;

/** A request that only the leader can answer. */
export type Asked =
  | { readonly kind: 'create'; readonly path: string; readonly data: string; readonly flags: number }
  | { readonly kind: 'delete'; readonly path: string }
  | { readonly kind: 'sync' | 'close session' };

export interface Answer {
  readonly code: number;
  /** Set in the answer to a ping, for which no caller waits. */
  readonly pong?: true;
  readonly path?: string;
  readonly stat?: Stat | null;
  readonly data?: string;
  readonly names?: readonly string[];
}

/** The first message of a client. */
export interface Hello {
  /** Empty for a new session. */
  readonly session: string;
  readonly timeoutMs: number;
  /** The latest transaction that the client knows. */
  readonly zxid: number;
}

/** The end of a connection at the client. */
export interface ClientEnd {
  /** `session` is undefined if it has expired. */
  greeted(session: string | undefined, timeoutMs: number): void;
  answered(answer: Answer, zxid: number): void;
  deleted(path: string): void;
  hungUp(): void;
}

/** One server: its copy of the nodes, and its clients. */
export class Member {
  tree = new Tree();
  /** Whether it accepts clients. */
  serving = true;
  /** Whether it and the leader reach each other. */
  linked = true;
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
    return this.serving && this.linked && this.deposed === undefined;
  }

  /** Whether it has a heartbeat to report to the leader. */
  get hasHeartbeats(): boolean {
    return this.heartbeats.size > 0;
  }

  /** Accepts a client. Returns undefined if it refuses, and then the client tries another server. */
  accept(hello: Hello, client: ClientEnd): Connection | undefined {
    if (!this.serving || hello.zxid > this.tree.zxid) return undefined;
    const connection = new Connection(this, client);
    this.connections.add(connection);
    connection.greet(hello);
    return connection;
  }

  heard(session: string): void {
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
    for (const each of this.connections) for (const path of gone) each.gone(path);
    if (change.kind !== 'end') return;
    for (const each of this.connections) if (each.session === change.session) each.hangUp();
  }

  /** Applies the committed transactions that it has missed. */
  catchUp(log: readonly Transaction[]): void {
    for (const transaction of log) this.apply(transaction);
  }

  /** Stops the server. Its clients notice at once, or not at all if `silently` is true. */
  stop(silently: boolean): void {
    this.serving = false;
    this.deposed = undefined;
    this.heartbeats.clear();
    for (const each of this.connections) {
      if (silently) this.drop(each);
      else each.hangUp();
    }
  }

  drop(connection: Connection): void {
    connection.closed = true;
    this.connections.delete(connection);
  }
}

interface Pending {
  readonly answer: () => Answer;
  ready: boolean;
}

/** The connection of a client to a server. Requests are answered in the order in which they arrive. */
export class Connection {
  session: string | undefined;
  closed = false;
  private readonly pending: (Pending & { result?: Answer })[] = [];
  private readonly watched = new Set<string>();

  constructor(
    private readonly member: Member,
    private readonly client: ClientEnd,
  ) {}

  greet({ session, timeoutMs }: Hello): void {
    const { member } = this;
    const { ensemble } = member;
    if (member.deposed !== undefined)
      return member.deposed.has(session) ? this.welcome(session, timeoutMs) : this.hangUp();
    const welcome = (known: string | undefined): void => this.welcome(known, ensemble.grant(timeoutMs));
    if (session === '') ensemble.begin(member, this, timeoutMs, welcome);
    else ensemble.takeOver(member, this, session, (known) => welcome(known ? session : undefined));
  }

  receive(request: Request): void {
    if (this.closed || this.session === undefined) return;
    this.member.heard(this.session);
    switch (request.kind) {
      case 'create':
      case 'delete':
      case 'sync':
      case 'close session':
        return this.forward(request);
      default:
        this.pending.push({ ready: true, answer: () => this.read(request) });
        this.pump();
    }
  }

  gone(path: string): void {
    if (this.watched.delete(path)) this.client.deleted(path);
  }

  hangUp(): void {
    this.member.drop(this);
    this.client.hungUp();
  }

  private welcome(session: string | undefined, timeoutMs: number): void {
    if (this.closed) return;
    this.session = session;
    if (session !== undefined) this.member.heard(session);
    this.client.greeted(session, timeoutMs);
    if (session === undefined) this.member.drop(this);
  }

  private forward(asked: Asked): void {
    let result: Answer = { code: OK };
    const pending: Pending = { ready: false, answer: () => result };
    this.pending.push(pending);
    const settle = (answer: Answer): void => {
      result = answer;
      pending.ready = true;
      this.pump();
    };
    // A former leader still confirms a `sync`. It cannot commit changes, so it never answers them.
    if (this.member.deposed !== undefined) {
      if (asked.kind === 'sync') settle({ code: OK });
    } else {
      this.member.ensemble.ask(this.member, this, asked, settle);
    }
  }

  private pump(): void {
    while (!this.closed && this.pending[0]?.ready === true) {
      this.client.answered(this.pending.shift()!.answer(), this.member.tree.zxid);
    }
  }

  private read(request: Exclude<Request, Asked>): Answer {
    const { tree } = this.member;
    if (request.kind === 'ping') return { code: OK, pong: true };
    if (request.kind === 'watch again') {
      for (const path of request.paths) {
        this.watched.add(path);
        if (!tree.has(path)) this.gone(path);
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
