import { isLockError } from '../../errors/lock.error.js';
import type { ZooKeeperClient } from './zookeeper-client.js';
import { claimData, type Queue, readQueue } from './node-names.js';
import type { Stat } from './zookeeper.driver.js';
import type { ZooKeeperSession } from './zookeeper-session.js';

/** What all nodes of a claim have in common. */
export interface NodeTerms {
  readonly id: string;
  readonly queuePath: string;
  /** Path of the node, without the number that the server appends. */
  readonly path: string;
  readonly owner: string | undefined;
}

/** The place of a node in its queue. */
interface Place {
  readonly name: string;
  readonly sequence: bigint;
  readonly queue: Queue;
  /** How many claims are ahead. */
  readonly ahead: number;
}

/**
 * The node of a claim in one session. A claim that lost its session uses another object for its next node.
 *
 * If the answer to its creation or deletion was lost, it is not known whether the node exists. Then the queue is
 * searched for it before anything else happens.
 */
export class ZooKeeperNode {
  /** Its name with the number. undefined: it does not exist, or that is not known. */
  private createdAs: string | undefined;
  /** Id of the transaction that created it, if known. */
  private createdBy: bigint | undefined;
  /** Whether a request to create or delete it was not answered yet. */
  private mayExist = false;

  /** `expectsQueue`: this process has used the queue lately. Otherwise it is created together with the node. */
  constructor(
    readonly session: ZooKeeperSession,
    private readonly terms: NodeTerms,
    private readonly expectsQueue: boolean,
  ) {}

  /** Path of the node. undefined: it does not exist, or that is not known. */
  get path(): string | undefined {
    return this.createdAs && this.pathOf(this.createdAs);
  }

  /** Returns the path of a node in the queue. */
  pathOf(name: string): string {
    return `${this.terms.queuePath}/${name}`;
  }

  /**
   * Creates the node unless that was done before. Returns its place in the queue. undefined: another client has deleted
   * it.
   */
  async join(): Promise<Place | undefined> {
    await this.search();
    const claims = this.createdAs === undefined ? await this.create(this.expectsQueue) : await this.readQueue();
    const name = this.createdAs;
    // The claim may have another node, of a session that has ended here, but not on the server yet.
    const isOld = (claim: Queue[number]): boolean => claim.id === this.terms.id && claim.name !== name;
    const queue = claims.filter((claim) => !isOld(claim));
    const ahead = queue.findIndex((claim) => claim.name === name);
    if (name === undefined || ahead === -1) return undefined;
    for (const old of claims.filter(isOld)) await this.session.ask((client) => client.delete(this.pathOf(old.name)));
    if (this.createdBy === undefined) {
      const stat = await this.session.ask((client) => client.read(this.pathOf(name)));
      if (stat === undefined) return undefined;
      this.createdBy = BigInt(stat.czxid);
    }
    return { name, sequence: this.createdBy, queue, ahead };
  }

  /** Deletes the node. Returns false if it did not exist. */
  async delete(): Promise<boolean> {
    await this.search();
    const { path } = this;
    if (path === undefined) return false;
    this.createdAs = undefined;
    this.mayExist = true;
    const deleted = await this.session.ask((client) => client.delete(path));
    this.mayExist = false;
    return deleted;
  }

  /**
   * Searches the queue for the node if it is not known whether it exists. A write before that makes all earlier changes
   * visible, because most servers must agree to it: it deletes a node that cannot exist. A `sync` is not enough,
   * because a former leader still answers it.
   */
  private async search(): Promise<void> {
    if (!this.mayExist) return;
    const { session, terms } = this;
    const queue = await this.readQueue((client) => client.delete(terms.path));
    for (const { name } of queue.filter(({ id }) => id === terms.id)) {
      const stat = await session.ask((client) => client.read(this.pathOf(name)));
      if (stat?.ephemeralOwner === session.id) {
        this.createdAs = name;
        this.createdBy = BigInt(stat.czxid);
      }
    }
    this.mayExist = false;
  }

  /**
   * Creates the node and returns the queue after that.
   *
   * The requests are sent together and executed in order, so this takes one round trip. If the queue was expected to
   * exist and does not, it takes a second one, in which the queue is created.
   */
  private async create(expectsQueue: boolean): Promise<Queue> {
    const { session } = this;
    const { queuePath } = this.terms;
    const [before, hasRoot, isCreated, after] = await session.askForLease((client) =>
      Promise.all([
        expectsQueue ? client.read(queuePath) : undefined,
        expectsQueue || client.create(queuePath, { container: true }),
        this.createNode(client),
        client.children(queuePath),
      ]),
    );
    if (isCreated) {
      this.createdBy = after && sequenceFrom(before, after);
      return readQueue(after?.names ?? []);
    }
    if (!hasRoot) await session.ask((client) => client.createRoot());
    return this.create(false);
  }

  /** Returns false if the queue does not exist. */
  private async createNode(client: ZooKeeperClient): Promise<boolean> {
    const { owner, path, queuePath } = this.terms;
    this.mayExist = true;
    try {
      const created = await client.createClaim(path, claimData(this.session.leaseMs, owner));
      this.createdAs = created?.slice(queuePath.length + 1);
      this.mayExist = false;
    } catch (error) {
      // After any other error, it is not known whether the node was created.
      if (isLockError(error)) this.mayExist = false;
      throw error;
    }
    return this.createdAs !== undefined;
  }

  /** Reads the queue after the request `catchUp`, which makes earlier changes visible. */
  private readQueue(
    catchUp: (client: ZooKeeperClient) => Promise<unknown> = (client) => client.sync(),
  ): Promise<Queue> {
    return this.session.askForLease(async (client) => {
      const [, children] = await Promise.all([catchUp(client), client.children(this.terms.queuePath)]);
      return readQueue(children?.names ?? []);
    });
  }
}

/**
 * Returns the sequence of a new claim: the id of the transaction that created its node, which the server does not tell.
 * It is that of the latest change of the queue, if nothing else changed between two readings just before and just after
 * the creation. undefined: something did.
 *
 * `before` is undefined if the queue was created in the same flight.
 */
export function sequenceFrom(before: Stat | undefined, after: Stat): bigint | undefined {
  const isSameQueue = before === undefined || before.czxid === after.czxid;
  // The `cversion` counts the children that were created and those that were deleted.
  const changes = after.cversion - (before?.cversion ?? 0);
  const added = after.numChildren - (before?.numChildren ?? 0);
  return isSameQueue && changes === 1 && added === 1 ? BigInt(after.pzxid) : undefined;
}
