import { type SeededRandom } from '../kernel/seeded-random.js';
import {
  BAD_VERSION,
  type Response,
  type LeaderRequest,
  type Connection,
  EXPIRED,
  Member,
  MOVED,
  NO_NODE,
  NODE_EXISTS,
  NOT_EMPTY,
  OK,
} from './member.js';
import { type Change, getParentPath, MAX_COUNTER, type Transaction, Tree } from './tree.js';

const { floor, max, min } = Math;

/** Time, and the events that are scheduled in it. */
export interface Timeline {
  readonly time: number;
  at(due: number, callback: () => void): () => void;
}

/** Events of the ensemble that clients may notice. */
export type Incident = 'session expired' | 'session moved' | 'empty queue removed';

export interface EnsembleOptions {
  readonly timeline: Timeline;
  readonly rng: SeededRandom;
  readonly tickMs: number;
  /** Longest time of a message between two servers, in milliseconds. */
  readonly hopMs: number;
  readonly collectEveryMs: number;
  readonly onIncident: (incident: Incident) => void;
}

/** A session as the leader knows it. */
interface TrackedSession {
  readonly timeoutMs: number;
  endsAt: number;
  owner: Connection | undefined;
  ending: boolean;
}

interface Proposal {
  readonly transaction: Transaction;
  readonly commitsAt: number;
  readonly cancel: () => void;
}

const SERVERS = 3;
const ANY_VERSION = -1;
const EPHEMERAL = 1;
const SEQUENTIAL = 2;
const CONTAINER = 4;

/** Three servers. One of them is the leader: it orders all changes, and tracks which sessions are alive. */
export class Ensemble {
  readonly members: readonly Member[] = Array.from({ length: SERVERS }, (_, index) => new Member(index, this));
  leader: Member | undefined = this.members[0]!;
  /** Committed transactions. */
  private readonly log: Transaction[] = [];
  /** The nodes after all transactions that are committed or proposed. */
  private proposedTree = new Tree();
  private readonly proposals: Proposal[] = [];
  private readonly tracked = new Map<string, TrackedSession>();
  private epoch = 1;
  private counter = 0;
  private sessions = 0;
  /** Identifies the timers of this leader. Undefined while there are no sessions. */
  private timers: object | undefined;
  private collectedAt = 0;

  constructor(private readonly options: EnsembleOptions) {}

  /** Returns how many claims have a node. */
  countLeftovers(): number {
    return this.proposedTree.ephemerals().length;
  }

  /** Returns the session timeout that the ensemble grants, in milliseconds. */
  negotiateTimeout(timeoutMs: number): number {
    const { tickMs } = this.options;
    return min(max(timeoutMs, 2 * tickMs), 20 * tickMs);
  }

  createSession(member: Member, owner: Connection, timeoutMs: number, onCreated: (session: string) => void): void {
    this.toLeader(member, () => {
      this.sessions += 1;
      const session = `1000${String(this.sessions).padStart(8, '0')}`;
      const granted = this.negotiateTimeout(timeoutMs);
      this.tracked.set(session, { timeoutMs: granted, endsAt: 0, owner, ending: false });
      this.touch(session);
      this.propose({ kind: 'begin', session, timeoutMs: granted }, member, () => onCreated(session));
      this.tick();
    });
  }

  /**
   * Moves a session to the connection on which the client came back. Requests on earlier connections are no longer
   * executed.
   */
  moveSession(member: Member, owner: Connection, session: string, onMoved: (known: boolean) => void): void {
    this.toLeader(member, () => {
      const tracked = this.tracked.get(session);
      const known = tracked !== undefined && !tracked.ending;
      if (known) {
        tracked.owner = owner;
        this.touch(session);
      }
      this.toMember(member, () => onMoved(known));
    });
  }

  submit(member: Member, from: Connection, request: LeaderRequest, settle: (response: Response) => void): void {
    this.toLeader(member, () => this.process(member, from, request, settle));
  }

  /** Sets how many children a node has had, which the test of a real server does in its transaction log. */
  setCounter(path: string, counter: number): void {
    this.propose({ kind: 'set counter', path, counter });
  }

  /** Returns the names of the claims' nodes by the path of their queue. Without a leader, there are none. */
  listQueues(): ReadonlyMap<string, readonly string[]> {
    const { leader, proposedTree } = this;
    const paths = leader === undefined ? [] : proposedTree.ephemerals().map(getParentPath);
    return new Map(paths.map((path) => [path, proposedTree.children(path)]));
  }

  /** Deletes a node, as a client of an operator does. */
  remove(path: string): void {
    this.propose({ kind: 'remove', path });
  }

  /** Extends a session by its timeout from now on, rounded up to the next tick. */
  touch(session: string): void {
    const tracked = this.tracked.get(session);
    if (tracked === undefined || tracked.ending) return;
    const { tickMs, timeline } = this.options;
    tracked.endsAt = (floor((timeline.time + tracked.timeoutMs) / tickMs) + 1) * tickMs;
  }

  /** Removes the leader. After `downMs`, the servers elect another one. The latest proposals may be lost. */
  elect({ downMs, silently, deposedMs }: { downMs: number; silently: boolean; deposedMs: number }): void {
    const { timeline, rng } = this.options;
    const old = this.leader;
    if (old === undefined) return;
    const survive = rng.below(this.proposals.length + 1);
    this.proposals.forEach(({ cancel, transaction }, index) => {
      cancel();
      if (index < survive) this.log.push(transaction);
    });
    this.proposals.length = 0;
    this.leader = undefined;
    this.timers = undefined;
    this.epoch += 1;
    this.counter = 0;
    if (deposedMs > 0) old.deposed = new Set(this.tracked.keys());
    for (const member of this.members) if (member.deposed === undefined) member.stop(silently);
    timeline.at(timeline.time + downMs, () => this.lead(old));
    if (old.deposed !== undefined) {
      timeline.at(timeline.time + downMs + deposedMs, () => {
        old.stop(silently);
        this.join(old);
      });
    }
  }

  /** Stops a follower for a while. */
  stopFollower(member: Member, { downMs, silently }: { downMs: number; silently: boolean }): void {
    if (!this.follows(member)) return;
    const { timeline } = this.options;
    member.stop(silently);
    timeline.at(timeline.time + downMs, () => this.join(member));
  }

  /** Cuts a follower off from the leader. It does not notice for a while, and still answers reads. */
  cutOff(member: Member, forMs: number): void {
    if (!this.follows(member)) return;
    const { timeline } = this.options;
    member.isLinked = false;
    timeline.at(timeline.time + forMs, () => {
      member.stop(false);
      this.join(member);
    });
  }

  /** Delays everything that a server learns from the leader, for a while. */
  delay(member: Member, lagMs: number, forMs: number): void {
    const { timeline } = this.options;
    member.lagMs = lagMs;
    timeline.at(timeline.time + forMs, () => (member.lagMs = 0));
  }

  private follows(member: Member): boolean {
    return this.leader !== undefined && this.leader !== member && member.follows;
  }

  /** Makes a server with all committed transactions the leader. It restarts the timeout of every session. */
  private lead(old: Member): void {
    const { rng } = this.options;
    const leader = rng.oneOf(...this.members.filter((member) => member !== old || old.deposed === undefined));
    this.leader = leader;
    this.proposedTree = new Tree();
    for (const transaction of this.log) this.proposedTree.apply(transaction);
    this.tracked.clear();
    for (const [session, timeoutMs] of this.proposedTree.sessions) {
      this.tracked.set(session, { timeoutMs, endsAt: 0, owner: undefined, ending: false });
      this.touch(session);
    }
    for (const member of this.members) if (member.deposed === undefined) this.join(member);
    this.tick();
  }

  /** Adds a server to the ensemble, with all committed transactions. */
  private join(member: Member): void {
    if (this.leader === undefined) return;
    member.catchUp(this.log);
    member.isServing = true;
    member.isLinked = true;
  }

  private process(
    member: Member,
    from: Connection,
    request: LeaderRequest,
    settle: (response: Response) => void,
  ): void {
    const session = from.session!;
    const tracked = this.tracked.get(session);
    const refused = tracked === undefined || tracked.ending ? EXPIRED : tracked.owner === from ? OK : MOVED;
    if (refused === MOVED) this.options.onIncident('session moved');
    if (refused !== OK) return this.propose({ kind: 'nothing' }, member, () => settle({ code: refused }));
    if (request.kind === 'sync') return this.afterProposals(() => this.toMember(member, () => settle({ code: OK })));
    if (request.kind === 'close session') return this.endSession(session, tracked!);
    const { code, change, path } = this.toChange(request, session);
    const response = { code, ...(path !== undefined && { path }) };
    this.propose(change, member, () =>
      settle(change.kind === 'write' ? { ...response, stat: member.tree.stat(change.path) } : response),
    );
  }

  private toChange(request: LeaderRequest, session: string): { code: number; change: Change; path?: string } {
    const { proposedTree } = this;
    const change: Change = { kind: 'nothing' };
    if (request.kind === 'set' || request.kind === 'delete') {
      const { path, version } = request;
      const stat = proposedTree.stat(path);
      if (stat === null) return { code: NO_NODE, change };
      if (version !== ANY_VERSION && version !== stat.version) return { code: BAD_VERSION, change };
      if (request.kind === 'set')
        return { code: OK, change: { kind: 'write', path, data: request.data, at: this.options.timeline.time } };
      if (stat.numChildren > 0) return { code: NOT_EMPTY, change };
      return { code: OK, change: { kind: 'remove', path } };
    }
    const { path: asGiven, flags, data } = request as LeaderRequest & { readonly kind: 'create' };
    const parent = getParentPath(asGiven);
    if (!proposedTree.has(parent)) return { code: NO_NODE, change };
    const container = flags === CONTAINER;
    const path = !container && (flags & SEQUENTIAL) > 0 ? asGiven + this.getNextNumber(parent) : asGiven;
    if (proposedTree.has(path)) return { code: NODE_EXISTS, change };
    const owner = !container && (flags & EPHEMERAL) > 0 ? session : '0';
    return { code: OK, path, change: { kind: 'make', path, data, owner, container, at: this.options.timeline.time } };
  }

  /**
   * Returns the number that the leader appends to the name of the next child. It counts on from the creations that are
   * not committed yet. So when the stored counter has stopped, children get its maximum or a negative number.
   */
  private getNextNumber(parent: string): string {
    const counter = this.proposedTree.counter(parent);
    const lastPending = this.proposals
      .flatMap(({ transaction: { change } }) => (change.kind === 'make' ? change.path : []))
      .findLast((path) => getParentPath(path) === parent);
    const hasOverflown = counter === MAX_COUNTER && lastPending !== undefined;
    const number = hasOverflown ? (Number(/-?\d{10}$/.exec(lastPending)?.[0]) + 1) | 0 : counter;
    return String(number).padStart(10, '0');
  }

  private endSession(session: string, tracked: TrackedSession): void {
    tracked.ending = true;
    this.propose({ kind: 'end', session });
  }

  /**
   * Proposes a change, which is committed when most servers have stored it. Calls `applied` when `member`, which
   * forwarded the change, has applied it.
   */
  private propose(change: Change, member?: Member, applied?: () => void): void {
    const { timeline, rng, hopMs } = this.options;
    this.counter += 1;
    const transaction = { zxid: this.epoch * 2 ** 32 + this.counter, change };
    this.proposedTree.apply(transaction);
    const commitsAt = max(timeline.time + 2 * rng.fraction() * hopMs, this.proposals.at(-1)?.commitsAt ?? 0);
    const cancel = timeline.at(commitsAt, () => this.commit(transaction, member, applied));
    this.proposals.push({ transaction, commitsAt, cancel });
  }

  private commit(transaction: Transaction, member?: Member, applied?: () => void): void {
    this.proposals.shift();
    this.log.push(transaction);
    const { change } = transaction;
    if (change.kind === 'end') this.tracked.delete(change.session);
    const changes = change.kind !== 'nothing';
    for (const each of this.members) {
      if (!changes && each !== member) continue;
      this.toMember(each, () => {
        each.apply(transaction);
        if (each === member) applied?.();
      });
    }
  }

  private afterProposals(act: () => void): void {
    const { timeline } = this.options;
    const { epoch } = this;
    const last = this.proposals.at(-1);
    if (last === undefined) act();
    else timeline.at(last.commitsAt, () => this.epoch === epoch && act());
  }

  /**
   * Ends expired sessions every tick, and collects heartbeats from the followers every half tick. Stops while there are
   * no sessions.
   */
  private tick(): void {
    if (this.timers !== undefined) return;
    const { timeline, tickMs, rng } = this.options;
    const own = (this.timers = {});
    const again = (due: number, everyMs: number, run: () => void): void => {
      timeline.at(due, () => {
        if (this.timers !== own) return;
        if (this.tracked.size === 0) return void (this.timers = undefined);
        run();
        again(due + everyMs, everyMs, run);
      });
    };
    again((floor(timeline.time / tickMs) + 1) * tickMs, tickMs, () => this.endSessions());
    again(timeline.time + (rng.fraction() * tickMs) / 2, tickMs / 2, () => this.collectHeartbeats());
  }

  private endSessions(): void {
    const { timeline, collectEveryMs, onIncident } = this.options;
    for (const [session, tracked] of this.tracked) {
      if (tracked.ending || tracked.endsAt > timeline.time) continue;
      onIncident('session expired');
      this.endSession(session, tracked);
    }
    if (timeline.time - this.collectedAt < collectEveryMs) return;
    this.collectedAt = timeline.time;
    for (const path of this.proposedTree.emptyContainers()) {
      onIncident('empty queue removed');
      this.propose({ kind: 'remove', path });
    }
  }

  private collectHeartbeats(): void {
    for (const member of this.members) {
      if (member === this.leader || !member.hasHeartbeats) continue;
      this.toMember(member, () => {
        const alive = member.takeHeartbeats();
        this.toLeader(member, () => {
          for (const session of alive) this.touch(session);
        });
      });
    }
  }

  private toLeader(member: Member, arrive: () => void): void {
    member.toLeaderUntil = this.hop(member, 0, member.toLeaderUntil, arrive);
  }

  private toMember(member: Member, arrive: () => void): void {
    member.fromLeaderUntil = this.hop(member, member.lagMs, member.fromLeaderUntil, arrive);
  }

  /** Delivers a message in order, unless there is another leader or none by then. */
  private hop(member: Member, lagMs: number, after: number, arrive: () => void): number {
    const { timeline, rng, hopMs } = this.options;
    const { epoch } = this;
    const takesMs = member === this.leader ? 0 : rng.fraction() * hopMs + lagMs;
    const due = max(after, timeline.time + takesMs);
    const proceed = (): void => {
      if (this.epoch === epoch && this.leader !== undefined && member.follows) arrive();
    };
    if (due > timeline.time) timeline.at(due, proceed);
    else proceed();
    return due;
  }
}
