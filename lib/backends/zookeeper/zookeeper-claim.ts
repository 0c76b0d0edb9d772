import type { BackendClaim, ClaimRequest, ClaimStatus, RenewResult } from '../../core/lock-backend.interface.js';
import { LockLostError } from '../../errors/lock-lost.error.js';
import { countHolders } from '../../core/lock-mode.js';
import { type NodeTerms, ZooKeeperNode } from './zookeeper-node.js';
import { claimPrefix, encode } from './node-names.js';
import { nodesToWatch } from './watch-targets.js';
import type { SessionPool } from './session-pool.js';
import type { UnusedQueues } from './queue-reaper.js';

/** How often a waiter asks if its session has no room for its watches. */
const UNWATCHED_RETRY_MS = 250;

/** What the claims of a backend share. */
export interface ZooKeeperParts {
  /** Path of the node below which all queues are. */
  readonly root: string;
  readonly sessions: SessionPool;
  readonly unusedQueues: UnusedQueues;
  /** By their paths: the claims that are in a queue, or may be. */
  readonly claims: Map<string, ZooKeeperClaim>;
}

/**
 * A claim on ZooKeeper. It has one node at a time. When the session of a waiting claim has ended, it joins the queue
 * again with a node in another session.
 */
export class ZooKeeperClaim implements BackendClaim {
  readonly terms: NodeTerms;
  private notify: (() => void) | undefined;
  private node: ZooKeeperNode | undefined;
  /** Paths of the nodes that it watches: its own, and some ahead of it while it waits. */
  private readonly watched = new Set<string>();
  /** Another client has deleted its node. Until it is withdrawn, the claim does not join again. */
  private isEvicted = false;
  private lastCall: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly request: ClaimRequest,
    private readonly parts: ZooKeeperParts,
  ) {
    const { key, id, maxHolders, owner } = request;
    const queuePath = `${parts.root}/${encode(key)}`;
    this.terms = { id, queuePath, path: `${queuePath}/${claimPrefix(id, maxHolders)}`, owner };
  }

  attempt({ enqueue }: { readonly enqueue: boolean }): Promise<ClaimStatus> {
    return this.inOrder(async () => {
      const node = await this.openNode();
      const place = this.isEvicted ? undefined : await node.join();
      if (place === undefined) {
        this.isEvicted = true;
        throw new LockLostError(this.request.key, 'forced');
      }
      const { name, sequence, queue, ahead } = place;
      const held = ahead < countHolders(queue);
      const { leaseMs } = node.session;
      this.unwatch();
      if (held) return { held, sequence, leaseMs };
      if (!enqueue) {
        await this.leave();
        return { held, ahead, retryAfterMs: leaseMs };
      }
      const watches = [name, ...nodesToWatch(queue, ahead)].map((each) => this.watchNode(node, node.pathOf(each)));
      return { held, ahead, sequence, retryAfterMs: watches.includes(undefined) ? UNWATCHED_RETRY_MS : leaseMs };
    });
  }

  renew(leaseMs: number): Promise<RenewResult> {
    return this.inOrder(async () => {
      const node = this.liveNode();
      if (this.isEvicted) return 'evicted';
      if (node?.path === undefined) return 'lost';
      const { path, session } = node;
      // The lease is that of the session. So with another duration, the claim has to be withdrawn.
      if (leaseMs !== this.request.leaseMs) session.keepFor(leaseMs, this.withdrawAgain);
      await session.confirm();
      // From the first renewal on, the holder learns at once of its eviction, and its node need not be read again. A
      // watch is too costly for a shorter hold.
      const exists =
        this.watchNode(node, path) ?? session.ask(async (client) => (await client.read(path)) !== undefined);
      this.isEvicted = !(await session.inTime(exists));
      return this.isEvicted ? 'evicted' : 'renewed';
    });
  }

  withdraw(): Promise<boolean> {
    return this.inOrder(async () => {
      const { node, parts } = this;
      // The claim was in the queue until this process ended its session.
      const hasClosed = (): boolean => parts.sessions.closed !== undefined;
      try {
        return (await this.leave()) || hasClosed();
      } catch (error) {
        if (hasClosed()) return true;
        // The core may give up, but the node would stay in the queue for as long as the session.
        node?.session.retries.add(this.withdrawAgain);
        throw error;
      }
    });
  }

  watch(notify: () => void): () => void {
    this.notify = notify;
    return () => (this.notify = undefined);
  }

  private readonly askAgain = (): void => this.notify?.();

  private readonly withdrawAgain = (): void => void this.withdraw().catch(() => undefined);

  /** Runs the calls of the claim one after the other. */
  private inOrder<T>(call: () => Promise<T>): Promise<T> {
    const result = this.lastCall.then(call);
    this.lastCall = result.catch(() => undefined);
    return result;
  }

  /** Returns the node, created or not. If its session has ended, returns a new one in another session. */
  private async openNode(): Promise<ZooKeeperNode> {
    const known = this.liveNode();
    if (known !== undefined) return known;
    const { claims, sessions, unusedQueues } = this.parts;
    const session = await sessions.reserve(this.terms.path.length);
    claims.set(this.terms.path, this);
    this.node = new ZooKeeperNode(session, this.terms, unusedQueues.has(this.terms.queuePath));
    return this.node;
  }

  /** Returns the node unless it has ended with its session. */
  private liveNode(): ZooKeeperNode | undefined {
    if (this.node?.session.checkAlive() === false) this.dropNode(this.node);
    return this.node;
  }

  /** Deletes the node. Returns false if it was gone before. */
  private async leave(): Promise<boolean> {
    const node = this.liveNode();
    const deleted = (await node?.delete()) === true;
    if (deleted) this.parts.unusedQueues.add(this.terms.queuePath);
    if (node !== undefined) this.dropNode(node);
    this.isEvicted = false;
    return deleted;
  }

  /** Forgets the node, which does not exist any more. */
  private dropNode({ session }: ZooKeeperNode): void {
    const { claims, sessions } = this.parts;
    this.unwatch();
    this.node = undefined;
    sessions.free(session, this.terms.path.length);
    claims.delete(this.terms.path);
  }

  private watchNode({ session }: ZooKeeperNode, path: string): Promise<boolean> | undefined {
    this.watched.add(path);
    return session.watches.watch(path, this.askAgain);
  }

  private unwatch(): void {
    for (const path of this.watched) this.node?.session.watches.unwatch(path, this.askAgain);
    this.watched.clear();
  }
}
