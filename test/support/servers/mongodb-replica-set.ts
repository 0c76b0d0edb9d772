import { TcpProxy } from '../proxies/tcp-proxy.js';
import { until } from '../time/until.js';
import { findFreePort } from './free-port.js';
import { MongoDbServer, REPLICA_SET_NAME } from './mongodb-server.js';
import { startWithRetry } from './test-server.js';

const DAY_MS = 86_400_000;

/**
 * Starts three members, and waits until one of them is the primary.
 *
 * @param electionTimeoutMs After this time without contact, a primary steps down and a secondary starts an election. By
 * default that never happens, so only `elect` changes the primary.
 */
export async function startMongoReplicaSet(electionTimeoutMs = DAY_MS): Promise<MongoReplicaSet> {
  // The proxies must be able to read the messages between the members.
  const options = { args: ['--networkMessageCompressors=disabled'] };
  const starts = await Promise.allSettled(
    [0, 1, 2].map(() => startWithRetry(async () => new MongoDbServer(await findFreePort(), options))),
  );
  const proxies = new Map<MongoDbServer, TcpProxy>();
  for (const start of starts) {
    if (start.status === 'fulfilled') proxies.set(start.value, await TcpProxy.start(start.value.port));
  }
  const replicaSet = new MongoReplicaSet(proxies);
  try {
    for (const start of starts) if (start.status === 'rejected') throw start.reason;
    await replicaSet.initiate(electionTimeoutMs);
    return replicaSet;
  } catch (error) {
    await replicaSet.stop();
    throw error;
  }
}

/** A replica set whose members know each other by the ports of proxies, so that a test can separate them. */
export class MongoReplicaSet {
  readonly members: readonly MongoDbServer[];
  /** The ports by which the members are known. A client that looks for the primary uses them, too. */
  readonly ports: readonly number[];
  /** URL of the database `test` on whichever member is the primary. More options can be appended with `&`. */
  readonly url: string;

  constructor(private readonly proxies: ReadonlyMap<MongoDbServer, TcpProxy>) {
    this.members = [...proxies.keys()];
    this.ports = [...proxies.values()].map(({ port }) => port);
    this.url = `mongodb://${this.ports.map(getHost).join(',')}/test?replicaSet=${REPLICA_SET_NAME}`;
  }

  async initiate(electionTimeoutMillis: number): Promise<void> {
    const members = this.ports.map((port, _id) => ({ _id, host: getHost(port) }));
    // A new primary does not wait for writes that only another member has, so unconfirmed writes really get lost.
    const settings = { electionTimeoutMillis, heartbeatIntervalMillis: 500, catchUpTimeoutMillis: 0 };
    await this.members[0]!.admin.command({ replSetInitiate: { _id: REPLICA_SET_NAME, members, settings } });
    await this.waitUntilServing();
    await this.elect(this.members);
  }

  /** Waits until a member takes writes, and returns it. All members must be running. */
  findPrimary(): Promise<MongoDbServer> {
    return until('the replica set has a primary', async () => {
      for (const member of this.members) if (await isWritablePrimary(member)) return member;
      return undefined;
    });
  }

  getOthers(member: MongoDbServer): readonly MongoDbServer[] {
    return this.members.filter((other) => other !== member);
  }

  /** Makes one of the candidates the primary, and returns it. A candidate that lacks confirmed writes gets no votes. */
  async elect(candidates: readonly MongoDbServer[]): Promise<MongoDbServer> {
    let attempts = 0;
    let candidate = candidates[0]!;
    let hasWon = false;
    return until('a candidate is elected and takes writes', async () => {
      if (hasWon && (await isWritablePrimary(candidate))) return candidate;
      if (!hasWon) candidate = candidates[attempts++ % candidates.length]!;
      hasWon = false;
      // The command succeeds at once on a member that has already won.
      await candidate.admin.command({ replSetStepUp: 1 });
      hasWon = true;
      return undefined;
    });
  }

  /** Separates the primary from the other members. Clients lose their connections, but can reach all members again. */
  cutOff(primary: MongoDbServer): void {
    const own = this.proxies.get(primary)!;
    // A member calls itself `internalClient` when it connects, and names itself in its heartbeats. Without an answer to
    // those, it does not fetch writes from another member either.
    const isFromMember = (message: Buffer): boolean => message.includes('internalClient');
    const isFromPrimary = (message: Buffer): boolean =>
      message.includes('replSetHeartbeat') && message.includes(`${getHost(own.port)}\0`);
    for (const proxy of this.proxies.values()) if (proxy !== own) proxy.toServer.drop(isFromPrimary);
    // Without a reset, a secondary would wait for seconds before it fetches writes from the new primary.
    own.dropRepliesThenReset(isFromMember, Infinity);
    own.resetConnections();
  }

  /** Ends a `cutOff`. Resets all connections, because some of them wait for the answer to a dropped message. */
  reconnect(): void {
    for (const proxy of this.proxies.values()) {
      proxy.toServer.forward();
      proxy.dropRepliesThenReset(() => false, 0);
      proxy.resetConnections();
    }
  }

  /** Waits until each member is a primary or a secondary. */
  async waitUntilServing(): Promise<void> {
    for (const { admin } of this.members) {
      await until('a member of the replica set serves', async () => {
        const hello = await admin.command({ hello: 1 });
        return hello['isWritablePrimary'] === true || hello['secondary'] === true;
      });
    }
  }

  async stop(): Promise<void> {
    await Promise.all(this.members.map((member) => member.stop()));
    for (const proxy of this.proxies.values()) proxy.close();
  }
}

/** Returns whether the member believes that it is the primary. */
export async function isWritablePrimary({ admin }: MongoDbServer): Promise<boolean> {
  return (await admin.command({ hello: 1 }))['isWritablePrimary'] === true;
}

function getHost(port: number): string {
  return `127.0.0.1:${port}`;
}
