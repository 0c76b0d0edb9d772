import { until } from '../time/until.js';
import { findFreePort } from './free-port.js';
import { type RedisConfig, type RedisServer, startRedisServer } from './redis-server.js';

const HASH_SLOTS = 16_384;
const FAST_REPLICATION: RedisConfig = {
  // A primary waits for 5 s before it starts a diskless synchronization.
  'repl-diskless-sync': 'no',
  // Clients are told of a replica only after it has received something.
  'repl-ping-replica-period': 1,
};

export interface RedisCluster {
  readonly nodes: readonly RedisServer[];
  /** Nodes for `new Cluster(startupNodes)`. */
  readonly startupNodes: { host: string; port: number }[];
  /** Starts a replica of a primary, and waits until all nodes know it. */
  addReplica(primary: RedisServer): Promise<RedisServer>;
  stop(): Promise<void>;
}

/** Starts primaries with equal shares of the hash slots, and without replicas. Needs Redis 7 or later. */
export async function startRedisCluster(size = 3, config = FAST_REPLICATION): Promise<RedisCluster> {
  const started: { server: RedisServer; busPort: number }[] = [];
  const stop = async (): Promise<void> => {
    await Promise.all(started.map(({ server }) => server.stop()));
  };
  try {
    await Promise.all(Array.from({ length: size }, async () => started.push(await startNode(config))));
    await Promise.all(
      started.map(({ server: { admin } }, index) =>
        admin.call('CLUSTER', 'ADDSLOTSRANGE', ...getSlotRange(index, size)),
      ),
    );
    // Nodes with equal epochs raise them at random times, and the epoch that a replica picks for a takeover could then
    // be too small. The other nodes would ignore that takeover.
    await Promise.all(started.map(({ server }, index) => server.admin.call('CLUSTER', 'SET-CONFIG-EPOCH', index + 1)));
    // Every node meets every other node, because the gossip of the nodes would take seconds to introduce them.
    for (const { server } of started) {
      for (const { server: other, busPort } of started) {
        if (other !== server) await server.admin.call('CLUSTER', 'MEET', '127.0.0.1', other.port, busPort);
      }
    }
    // Takes 2 s, because a node does not accept requests for that long after its start.
    await Promise.all(
      started.map(({ server }) => until('a node sees the whole cluster', () => isClusterComplete(server, size))),
    );
  } catch (error) {
    await stop();
    throw error;
  }
  const nodes = started.map(({ server }) => server);
  const addReplica = async (primary: RedisServer): Promise<RedisServer> => {
    const { server: replica, busPort } = await startNode(config);
    const others = started.map(({ server }) => server);
    started.push({ server: replica, busPort });
    for (const { admin } of others) await admin.call('CLUSTER', 'MEET', '127.0.0.1', replica.port, busPort);
    const id = await primary.admin.cluster('MYID');
    await until('the replica knows the primary', () => replica.admin.call('CLUSTER', 'REPLICATE', id));
    for (const server of [replica, ...others]) {
      await until('each node names the replica to clients', async () => {
        const slots = await server.admin.cluster('SLOTS');
        const ports = slots.flatMap(([, , ...members]) => members.map(([, port]) => port));
        return ports.includes(replica.port) && isClusterComplete(server, size);
      });
    }
    return replica;
  };
  return { nodes, startupNodes: nodes.map(({ port }) => ({ host: '127.0.0.1', port })), addReplica, stop };
}

async function startNode(config: RedisConfig): Promise<{ server: RedisServer; busPort: number }> {
  let busPort = 0;
  const server = await startRedisServer({
    config: async () => {
      busPort = await findFreePort();
      return {
        'cluster-enabled': 'yes',
        // By default, it is the client port plus 10000, which may be no valid port.
        'cluster-port': busPort,
        'cluster-announce-ip': '127.0.0.1',
        ...config,
      };
    },
  });
  return { server, busPort };
}

function getSlotRange(index: number, size: number): [first: number, last: number] {
  return [Math.ceil((index * HASH_SLOTS) / size), Math.ceil(((index + 1) * HASH_SLOTS) / size) - 1];
}

async function isClusterComplete({ admin }: RedisServer, size: number): Promise<boolean> {
  const info = String(await admin.cluster('INFO'));
  return ['cluster_state:ok', `cluster_slots_ok:${HASH_SLOTS}`, `cluster_size:${size}`].every((fact) =>
    info.includes(fact),
  );
}
