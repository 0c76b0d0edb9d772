import { findFreePort } from './free-port.js';
import { type RedisServer, startRedisServer } from './redis-server.js';
import { until } from './until.js';

const HASH_SLOTS = 16_384;

export interface RedisCluster {
  readonly nodes: readonly RedisServer[];
  /** Nodes for `new Cluster(startupNodes)`. */
  readonly startupNodes: { host: string; port: number }[];
  stop(): Promise<void>;
}

/** Starts three primaries with a third of the hash slots each, and without replicas. Needs Redis 7 or later. */
export async function startRedisCluster(): Promise<RedisCluster> {
  const started: { server: RedisServer; busPort: number }[] = [];
  const stop = async (): Promise<void> => {
    await Promise.all(started.map(({ server }) => server.stop()));
  };
  try {
    await Promise.all([1, 2, 3].map(async () => started.push(await startNode())));
    await Promise.all(
      started.map(({ server: { admin } }, index) => admin.call('CLUSTER', 'ADDSLOTSRANGE', ...getSlotRange(index))),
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
      started.map(({ server }) => until('a node sees the whole cluster', () => isClusterComplete(server))),
    );
  } catch (error) {
    await stop();
    throw error;
  }
  const nodes = started.map(({ server }) => server);
  return { nodes, startupNodes: nodes.map(({ port }) => ({ host: '127.0.0.1', port })), stop };
}

async function startNode(): Promise<{ server: RedisServer; busPort: number }> {
  let busPort = 0;
  const server = await startRedisServer({
    config: async () => {
      busPort = await findFreePort();
      return {
        'cluster-enabled': 'yes',
        // By default, it is the client port plus 10000, which may be no valid port.
        'cluster-port': busPort,
        'cluster-announce-ip': '127.0.0.1',
        // Long, so that no node is taken for dead on a busy machine.
        'cluster-node-timeout': 10_000,
      };
    },
  });
  return { server, busPort };
}

function getSlotRange(index: number): [first: number, last: number] {
  return [Math.ceil((index * HASH_SLOTS) / 3), Math.ceil(((index + 1) * HASH_SLOTS) / 3) - 1];
}

async function isClusterComplete({ admin }: RedisServer): Promise<boolean> {
  const info = String(await admin.cluster('INFO'));
  return ['cluster_state:ok', `cluster_slots_ok:${HASH_SLOTS}`, 'cluster_size:3'].every((fact) => info.includes(fact));
}
