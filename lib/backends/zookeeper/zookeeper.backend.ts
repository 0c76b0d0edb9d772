import type {
  BackendClaim,
  ClaimRequest,
  LockBackend,
  QueueEntry,
  StoredReport,
} from '../../core/lock-backend.interface.js';
import type { Clock } from '../../core/clock.js';
import { countHolders } from '../../core/lock-mode.js';
import { ReportAges } from '../../diagnostics/report-ages.js';
import { ZooKeeperClaim, type ZooKeeperParts } from './zookeeper-claim.js';
import { flights } from './zookeeper-client.js';
import { openDriver } from './zookeeper.driver.js';
import { readOptions, type ZooKeeperBackendOptions } from './zookeeper.options.js';
import { type SessionDependencies, systemTime } from './session-dependencies.js';
import { claimPrefix, decode, encode, readClaimData, readQueue } from './node-names.js';
import { ZooKeeperRelay } from './zookeeper-relay.js';
import { SessionPool } from './session-pool.js';
import type { ZooKeeperSession } from './zookeeper-session.js';
import { UnusedQueues } from './queue-reaper.js';

/** How many nodes are read in one flight. */
const NODES_PER_FLIGHT = 500;
/** The node with the reports of processes. It is no queue, because the encoded name of a key has no comma. */
const REPORTS = ',reports';

/**
 * Stores locks on a ZooKeeper server or ensemble, version 3.5.3 or newer. The queue of a key is a container node, and a
 * claim is an ephemeral node in it. A free lock costs one round trip. A waiter watches the claims that keep it from the
 * lock, and is notified when one of them leaves.
 *
 * Claims live as long as the session of this process. So `leaseMs` has no effect: the lease of each lock is half of the
 * session timeout. Choose `sessionTimeoutMs` instead.
 *
 * What it cannot promise: if ZooKeeper is set up anew or restored from an old snapshot, fencing tokens begin again with
 * smaller numbers.
 */
export class ZooKeeperBackend implements LockBackend {
  readonly name = 'zookeeper';
  /**
   * The driver reads one answer in each turn of the event loop, so renewals and releases wait behind all requests that
   * were sent before. More attempts at a time are not faster.
   */
  readonly maxConcurrentAttempts = 100;
  private readonly parts: ZooKeeperParts;
  private readonly clock: Clock;
  private readonly reportAges = new ReportAges();

  /**
   * Connects when the first lock is acquired. `dependencies` are for tests and simulations.
   *
   * @throws LockConfigError if an option is wrong.
   */
  constructor(options: ZooKeeperBackendOptions, dependencies: Partial<SessionDependencies> = {}) {
    const settings = readOptions(options);
    const allPorts: SessionDependencies = {
      ...systemTime,
      openDriver,
      makeRelay: (...terms) => new ZooKeeperRelay(...terms),
      ...dependencies,
    };
    this.clock = allPorts.clock;
    const sessions = new SessionPool(settings, allPorts);
    const unusedQueues = new UnusedQueues(sessions, allPorts.clock);
    this.parts = { root: settings.root, sessions, unusedQueues, claims: new Map() };
  }

  claim(request: ClaimRequest): BackendClaim {
    const claim = new ZooKeeperClaim(request, this.parts);
    // A second claim with the same id is the first one while that is in the queue.
    return this.parts.claims.get(claim.terms.path) ?? claim;
  }

  async inspect(key: string): Promise<readonly QueueEntry[]> {
    const session = await this.parts.sessions.reserve();
    const queuePath = this.pathOf(key);
    const entries: Omit<QueueEntry, 'held'>[] = [];
    for (const flight of flights(readQueue(await childrenOf(session, queuePath)), NODES_PER_FLIGHT)) {
      const nodes = await session.ask((client) =>
        Promise.all(flight.map(({ name }) => client.read(`${queuePath}/${name}`))),
      );
      for (const [index, { id, maxHolders }] of flight.entries()) {
        const node = nodes[index];
        if (node === undefined) continue;
        // ZooKeeper does not tell how much of a session is left. This is how much there is after a heartbeat.
        const { leaseMs: leaseLeftMs = session.leaseMs, ...owner } = readClaimData(node.data);
        const since = node.ctime.getTime();
        entries.push({ id, maxHolders, sequence: BigInt(node.czxid), leaseLeftMs, since, ...owner });
      }
    }
    const holders = countHolders(entries);
    return entries.map((entry, index) => ({ ...entry, held: index < holders }));
  }

  async *list({ prefix = '' }: { readonly prefix?: string } = {}): AsyncIterable<string> {
    const { root, sessions } = this.parts;
    const session = await sessions.reserve();
    const names = (await childrenOf(session, root)).filter((name) => decode(name)?.startsWith(prefix) === true);
    for (const flight of flights(names, NODES_PER_FLIGHT)) {
      const nodes = await session.ask((client) => Promise.all(flight.map((name) => client.read(`${root}/${name}`))));
      // An empty queue stays for some seconds.
      yield* flight.filter((_, index) => (nodes[index]?.numChildren ?? 0) > 0).map((name) => decode(name)!);
    }
  }

  async evict(key: string, id: string): Promise<boolean> {
    const session = await this.parts.sessions.reserve();
    const queuePath = this.pathOf(key);
    const claims = readQueue(await childrenOf(session, queuePath)).filter((claim) => claim.id === id);
    const deleted = await session.ask((client) =>
      Promise.all(claims.map(({ name }) => client.delete(`${queuePath}/${name}`))),
    );
    return deleted.includes(true);
  }

  /**
   * Each report is a new ephemeral node, so it ends with its process. The previous one stays until the next report,
   * because another process may be about to read it.
   */
  async writeReport(id: string, report: string | undefined): Promise<void> {
    const { root, sessions } = this.parts;
    const path = `${root}/${REPORTS}`;
    const session = await sessions.reserve();
    const [hasRoot, , , children] = await session.ask((client) =>
      Promise.all([
        report === undefined || client.create(path, { container: true }),
        report === undefined || client.createClaim(`${path}/${claimPrefix(id, Infinity)}`, report),
        client.sync(),
        client.children(path),
      ]),
    );
    if (!hasRoot) {
      await session.ask((client) => client.createRoot());
      return this.writeReport(id, report);
    }
    const own = readQueue(children?.names ?? []).filter((node) => node.id === id);
    const outdated = report === undefined ? own : own.slice(0, -2);
    await session.ask((client) => Promise.all(outdated.map(({ name }) => client.delete(`${path}/${name}`))));
    // The server refuses that while other processes have reports.
    if (report === undefined) await session.ask((client) => client.delete(path));
  }

  async readReports(): Promise<readonly StoredReport[]> {
    const { root, sessions } = this.parts;
    const path = `${root}/${REPORTS}`;
    const session = await sessions.reserve();
    const latest = new Map(readQueue(await childrenOf(session, path)).map(({ id, name }) => [id, name]));
    const names = [...latest.values()];
    const nodes = await session.ask((client) => Promise.all(names.map((name) => client.read(`${path}/${name}`))));
    const ages = this.reportAges.of(names, this.clock.now());
    return nodes.flatMap((node, index) => (node === undefined ? [] : [{ report: node.data, ageMs: ages[index]! }]));
  }

  async close(): Promise<void> {
    await this.parts.unusedQueues.close();
    await this.parts.sessions.close();
  }

  private pathOf(key: string): string {
    return `${this.parts.root}/${encode(key)}`;
  }
}

/** Returns the names of a node's children, after all changes that were committed before this call. */
async function childrenOf(session: ZooKeeperSession, path: string): Promise<readonly string[]> {
  const [, children] = await session.ask((client) => Promise.all([client.sync(), client.children(path)]));
  return children?.names ?? [];
}
