import type {
  RecordContent,
  RecordStore,
  RecordWriteResult,
  StoredRecord,
} from '../../core/contract/record-store.interface.js';
import type { Clock } from '../../utils/clock.js';
import { decodeNodeName, encodeNodeName } from './node-names.js';
import type { SessionPool } from './session-pool.js';
import { type NodeContent, splitIntoBatches, type ZooKeeperClient } from './zookeeper-client.js';

/** The name of the node that contains the records. No key has this name, because encoded keys contain no comma. */
const RECORDS_NODE = ',records';
/** The number of nodes that `list` requests together. It is small, because attempts have to wait behind them. */
const NODES_PER_BATCH = 50;
/** How often a write is tried if the node keeps changing although the record stays missing. */
const MAX_WRITE_ATTEMPTS = 5;
/** How long a node without a record is kept. Its creator may be about to write to it. */
const EMPTY_NODE_TTL_MS = 60_000;
const SWEEP_INTERVAL_MS = 600_000;
const NODES_PER_SWEEP = 500;

/** The node of a record, as it was read. */
interface RecordNode {
  readonly path: string;
  readonly content: NodeContent;
  /** Undefined if the node has expired, or is still empty. */
  readonly record: StoredRecord | undefined;
  readonly hasExpired: boolean;
}

/**
 * Stores each record in a persistent node, `<root>/,records/<group>/<encoded name>`, so that it outlives the session of
 * its writer. The data of the node is `<ttlMs> <value>`. The version of the record is the id of the transaction that
 * wrote it, which ZooKeeper never uses again.
 *
 * Each read is pipelined behind an empty write to the node `,records`. That write makes the read linearizable, which
 * `sync` would not do on a leader that has just been replaced. It also returns the time of the server, which decides
 * whether a record has expired. Expired nodes are deleted by `list`, and by a sweep that writes start now and then.
 *
 * Limitation: ZooKeeper compares only the number of writes to a node, which restarts when the node is deleted. A
 * change can therefore hit the wrong record if, between the read and the change, other processes delete the node,
 * create it again, and write it equally often. Such a write rejects, so that it never counts as a second winner, but it
 * has already overwritten the other record. A delete that hits the wrong record is not detected.
 */
export class ZooKeeperRecords implements RecordStore {
  private readonly path: string;
  /** The monotonic time from which a write starts the next sweep. */
  private nextSweepAt = -Infinity;
  /** The name after which the next sweep continues. */
  private sweepCursor = '';

  /** @param getSessions Returns the current sessions, which the backend replaces when it is reopened. */
  constructor(
    root: string,
    private readonly getSessions: () => SessionPool,
    private readonly clock: Pick<Clock, 'now'>,
  ) {
    this.path = `${root}/${RECORDS_NODE}`;
  }

  async read(name: string): Promise<StoredRecord | undefined> {
    return (await this.readLatest(name))?.record;
  }

  async write(
    name: string,
    next: RecordContent | undefined,
    expectedVersion: string | undefined,
  ): Promise<RecordWriteResult> {
    for (let attempt = 1; attempt <= MAX_WRITE_ATTEMPTS; attempt += 1) {
      const node = await this.readLatest(name);
      if (node?.record?.version !== expectedVersion) return { ok: false, current: node?.record };
      if (next === undefined) {
        if (node?.record === undefined || (await this.deleteIfUnchanged(node))) return { ok: true, version: undefined };
        continue;
      }
      const data = `${next.ttlMs} ${next.value}`;
      const version = await (node === undefined ? this.create(name, data) : this.updateIfUnchanged(node, data));
      if (version === undefined) continue;
      this.startSweepIfDue();
      return { ok: true, version };
    }
    throw new Error('ZooKeeper did not store a record, because other clients kept changing its node');
  }

  async *list(prefix: string): AsyncIterable<StoredRecord> {
    const groupPath = this.getGroupPath(prefix);
    const [serverTime, group] = await this.requestLatest((client) => client.getChildren(groupPath));
    const names = decodeNames(group?.names).filter((name) => name.startsWith(prefix));
    for (const batch of splitIntoBatches(names, NODES_PER_BATCH)) {
      const records = await Promise.all(batch.map((name) => this.readOrCleanUp(name, serverTime)));
      yield* records.filter((record) => record !== undefined);
    }
  }

  /** Returns the node of a record. The result reflects all changes that were committed before this call. */
  private async readLatest(name: string): Promise<RecordNode | undefined> {
    const path = this.getPath(name);
    const [serverTime, content] = await this.requestLatest((client) => client.read(path));
    return content && parseNode(name, path, content, serverTime);
  }

  /** Returns a record, or deletes its node if it has expired. */
  private async readOrCleanUp(name: string, serverTime: number): Promise<StoredRecord | undefined> {
    const path = this.getPath(name);
    const content = await this.request((client) => client.read(path));
    const node = content && parseNode(name, path, content, serverTime);
    if (node?.hasExpired === true) await this.deleteIfUnchanged(node);
    return node?.record;
  }

  /**
   * Creates an empty node and writes to it, in one round trip. The first write to the node wins, no matter who has
   * created the node. The data is thus stored only after the ACL is set. Returns the version, or undefined if the write
   * did not take effect.
   */
  private async create(name: string, data: string): Promise<string | undefined> {
    const path = this.getPath(name);
    const session = await this.getSessions().reserve();
    await session.verifyRoot();
    const [hasParent, stat] = await session.request((client) =>
      Promise.all([client.create(path), client.write(path, data, 0)]),
    );
    if (stat !== undefined) return String(stat.mzxid);
    if (!hasParent) await this.request((client) => client.createWithAncestors(this.getGroupPath(name)));
    return undefined;
  }

  /** Returns the new version, or undefined if the node has changed since it was read. */
  private async updateIfUnchanged({ path, content }: RecordNode, data: string): Promise<string | undefined> {
    const stat = await this.request((client) => client.write(path, data, content.version));
    if (stat === undefined) return undefined;
    if (stat.czxid !== content.czxid) throw new Error('another client replaced the node of a record during a write');
    return String(stat.mzxid);
  }

  private deleteIfUnchanged({ path, content }: RecordNode): Promise<boolean> {
    return this.request((client) => client.delete(path, content.version));
  }

  private startSweepIfDue(): void {
    if (this.clock.now() < this.nextSweepAt) return;
    this.nextSweepAt = this.clock.now() + SWEEP_INTERVAL_MS;
    // The next sweep deletes the nodes that a failed sweep has left.
    this.sweep().catch(() => undefined);
  }

  /** Reads the next `NODES_PER_SWEEP` nodes one after another, and deletes those that have expired. */
  private async sweep(): Promise<void> {
    const [serverTime, groups] = await this.requestLatest((client) => client.getChildren(this.path));
    let names: readonly string[] = [];
    for (const groupName of groups?.names ?? []) {
      const group = await this.request((client) => client.getChildren(`${this.path}/${groupName}`));
      names = names.concat(decodeNames(group?.names));
    }
    const remaining = names.filter((name) => name > this.sweepCursor).toSorted();
    this.sweepCursor = remaining.length > NODES_PER_SWEEP ? (remaining[NODES_PER_SWEEP - 1] ?? '') : '';
    for (const name of remaining.slice(0, NODES_PER_SWEEP)) await this.readOrCleanUp(name, serverTime);
  }

  /**
   * Sends a read that reflects all committed changes. Also returns the time of the server just before the read, or
   * -Infinity if no record had ever been stored by then.
   */
  private async requestLatest<T>(read: (client: ZooKeeperClient) => Promise<T>): Promise<[serverTime: number, T]> {
    const [stat, result] = await this.request((client) => Promise.all([client.write(this.path, ''), read(client)]));
    return [stat?.mtime.getTime() ?? -Infinity, result];
  }

  private async request<T>(send: (client: ZooKeeperClient) => Promise<T>): Promise<T> {
    return (await this.getSessions().reserve()).request(send);
  }

  private getGroupPath(nameOrPrefix: string): string {
    return `${this.path}/${nameOrPrefix.slice(0, nameOrPrefix.indexOf('/'))}`;
  }

  private getPath(name: string): string {
    return `${this.getGroupPath(name)}/${encodeNodeName(name)}`;
  }
}

function parseNode(name: string, path: string, content: NodeContent, serverTime: number): RecordNode {
  const [, ttlMs = EMPTY_NODE_TTL_MS, value] = /^(\d+) ([^]*)$/.exec(content.data) ?? [];
  // Both times are rounded down to milliseconds, so their difference may be almost 1 ms too high.
  const ageMs = Math.max(0, serverTime - content.mtime.getTime() - 1);
  const hasExpired = ageMs >= Number(ttlMs);
  const record = hasExpired || value === undefined ? undefined : { name, value, version: String(content.mzxid), ageMs };
  return { path, content, record, hasExpired };
}

/** Returns the names of the records in a group. Leaves out the nodes that another application has created. */
function decodeNames(nodeNames: readonly string[] = []): string[] {
  return nodeNames
    .map(decodeNodeName)
    .filter((name) => name !== undefined)
    .filter((name) => /^[a-z]+\//.test(name));
}
