import type {
  BackendClaim,
  ClaimRequest,
  LockBackend,
  QueueEntry,
} from '../../core/contract/lock-backend.interface.js';
import { countHolders } from '../../core/contract/lock-mode.js';
import type { RecordStore } from '../../core/contract/record-store.interface.js';
import { INSPECT } from '../../utils/hide-from-loggers.js';
import { ResponseTimeouts } from '../../utils/response-timeouts.js';
import { decodeNodeName, encodeNodeName, parseClaimData, parseQueue } from './node-names.js';
import { QueueReaper } from './queue-reaper.js';
import { ServerList } from './server-list.js';
import { type SessionDependencies, systemDependencies } from './session-dependencies.js';
import { getMaxExpiryMs } from './session-lease.js';
import { SessionPool } from './session-pool.js';
import { ZooKeeperClaim, type ZooKeeperContext } from './zookeeper-claim.js';
import { type NodeContent, splitIntoBatches } from './zookeeper-client.js';
import { ZooKeeperRecords } from './zookeeper-records.js';
import { ZooKeeperRelay } from './zookeeper-relay.js';
import type { ZooKeeperSession } from './zookeeper-session.js';
import { createDriverHandle, preloadDriver } from './zookeeper.driver.js';
import { resolveOptions, type ZooKeeperBackendOptions } from './zookeeper.options.js';

/** The maximum number of nodes that are requested together. */
const NODES_PER_BATCH = 500;

/**
 * Stores locks on a ZooKeeper server or ensemble, version 3.5.3 or newer. The queue of a key is a container node, and
 * each claim is an ephemeral child of that node. Acquiring a free lock takes one round trip. A waiter watches the
 * claims that block it, and is notified when one of those claims is removed.
 *
 * Claims live as long as the ZooKeeper session of this process, so `leaseMs` has no effect. The lease of every lock is
 * half of the session timeout, which you set with `sessionTimeoutMs`. A lock whose lease has expired is lost, but keeps
 * its key until it is released or the session expires.
 *
 * Limitation: if ZooKeeper is reinstalled or restored from an old snapshot, fencing tokens restart at lower numbers.
 */
export class ZooKeeperBackend implements LockBackend {
  readonly name = 'zookeeper';
  readonly hasSessions = true;
  readonly leaseOption: string = "sessionTimeoutMs (up to the servers' maxSessionTimeout)";
  /**
   * This many attempts fill the largest request window. Further attempts would only wait for room, and in a busy
   * process they would wait so long that all grants arrive too late.
   */
  readonly maxConcurrentAttempts = 32;
  readonly records: RecordStore;
  private readonly createContext: () => ZooKeeperContext;
  private context: ZooKeeperContext;
  private isClosed = false;

  /**
   * Validates the options. The backend connects when it is first used.
   *
   * @throws LockConfigError if an option is invalid.
   */
  constructor(options: ZooKeeperBackendOptions);
  /** @internal The simulation replaces the clock, the driver and the relay. */
  constructor(options: ZooKeeperBackendOptions, dependencies: Partial<SessionDependencies>);
  constructor(options: ZooKeeperBackendOptions, dependencies: Partial<SessionDependencies> = {}) {
    const settings = resolveOptions(options);
    const timeouts = new ResponseTimeouts(dependencies.clock);
    const servers = new ServerList(settings.servers, timeouts);
    const resolvedDependencies: SessionDependencies = {
      ...systemDependencies,
      timeouts,
      createDriverHandle,
      createRelay: (...args) => new ZooKeeperRelay(...args, servers),
      ...dependencies,
    };
    this.createContext = () => {
      const sessions = new SessionPool(settings, resolvedDependencies, () => queueReaper.flush());
      const queueReaper: QueueReaper = new QueueReaper(sessions, resolvedDependencies);
      return { root: settings.root, clock: resolvedDependencies.clock, sessions, queueReaper, claims: new Map() };
    };
    this.context = this.createContext();
    this.records = new ZooKeeperRecords(settings.root, () => this.context.sessions, resolvedDependencies.clock);
  }

  /** @internal Returns what a logger prints. */
  toJSON(): object {
    return { backend: this.name };
  }

  /** @internal */
  [INSPECT](): object {
    return this.toJSON();
  }

  claim(request: ClaimRequest): BackendClaim {
    const claim = new ZooKeeperClaim(request, this.context);
    // If a claim with the same key, id and `maxHolders` may still be in the queue, return the existing claim instead of
    // the new one.
    return this.context.claims.get(claim.nodeSpec.pathPrefix) ?? claim;
  }

  async inspect(key: string): Promise<readonly QueueEntry[]> {
    const session = await this.context.sessions.reserve();
    const queuePath = this.getQueuePath(key);
    const entries: Omit<QueueEntry, 'held'>[] = [];
    for (const batch of splitIntoBatches(parseQueue(await listChildren(session, queuePath)), NODES_PER_BATCH)) {
      const nodes = await readNodes(
        session,
        queuePath,
        batch.map(({ name }) => name),
      );
      for (const [index, { id, maxHolders }] of batch.entries()) {
        const node = nodes[index];
        if (node === undefined) continue;
        // ZooKeeper does not expose the remaining time of a session, so report an upper bound.
        const { leaseMs = session.leaseMs, ...details } = parseClaimData(node.data);
        const leaseLeftMs = getMaxExpiryMs(leaseMs);
        const since = node.ctime.getTime();
        entries.push({ id, maxHolders, sequence: BigInt(node.czxid), leaseLeftMs, since, ...details });
      }
    }
    const holderCount = countHolders(entries);
    return entries.map((entry, index) => ({ ...entry, held: index < holderCount }));
  }

  async *list({ prefix = '' }: { readonly prefix?: string } = {}): AsyncIterable<string> {
    const { root, sessions } = this.context;
    const session = await sessions.reserve();
    const names = (await listChildren(session, root)).filter(
      (name) => decodeNodeName(name)?.startsWith(prefix) === true,
    );
    for (const batch of splitIntoBatches(names, NODES_PER_BATCH)) {
      // The earlier session may have ended as idle while the caller was processing the previous batch.
      const nodes = await readNodes(await sessions.reserve(), root, batch);
      // Skip empty queues, whose nodes are deleted only after a few seconds.
      yield* batch.filter((_, index) => (nodes[index]?.numChildren ?? 0) > 0).map((name) => decodeNodeName(name)!);
    }
  }

  async evict(key: string, id: string): Promise<boolean> {
    const session = await this.context.sessions.reserve();
    const queuePath = this.getQueuePath(key);
    const claims = parseQueue(await listChildren(session, queuePath)).filter((claim) => claim.id === id);
    const deleted = await session.request((client) =>
      Promise.all(claims.map(({ name }) => client.delete(`${queuePath}/${name}`))),
    );
    return deleted.includes(true);
  }

  loadDriver(): Promise<void> {
    return preloadDriver();
  }

  async close(): Promise<void> {
    this.isClosed = true;
    // Read the context before the first `await`, because `reopen` may replace it meanwhile.
    const { queueReaper, sessions } = this.context;
    await queueReaper.close();
    await sessions.close();
  }

  reopen(): void {
    if (!this.isClosed) return;
    this.context = this.createContext();
    this.isClosed = false;
  }

  private getQueuePath(key: string): string {
    return `${this.context.root}/${encodeNodeName(key)}`;
  }
}

/** Returns the names of a node's children. The result reflects all changes that were committed before this call. */
async function listChildren(session: ZooKeeperSession, path: string): Promise<readonly string[]> {
  const [, children] = await session.request((client) => Promise.all([client.sync(), client.getChildren(path)]));
  return children?.names ?? [];
}

/** Reads children of a node. Each read waits for room in the session's window, so that renewals can go between them. */
function readNodes(
  session: ZooKeeperSession,
  parentPath: string,
  names: readonly string[],
): Promise<(NodeContent | undefined)[]> {
  return Promise.all(names.map((name) => session.request((client) => client.read(`${parentPath}/${name}`))));
}
