import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { type LockBackend } from '../../../lib/core/contract/lock-backend.interface.js';
import { ZooKeeperBackend } from '../../../lib/entries/zookeeper.js';
import { RawZooKeeperClient } from '../backends/raw-zookeeper-client.js';
import { getConformanceProcessArgs } from '../conformance/conformance-process-args.js';
import { describeFullConformance } from '../conformance/describe-full-conformance.js';
import type { FullSelection } from '../conformance/full-fixture.interface.js';
import { ZooKeeperProxies } from '../proxies/zookeeper-proxies.js';
import { startZooKeeperEnsemble } from '../servers/zookeeper-ensemble.js';
import {
  startZooKeeperServer,
  type ZooKeeperServer,
  type ZooKeeperServerOptions,
} from '../servers/zookeeper-server.js';

/** The session timeout of a client is the lease that its case needs, within these limits. */
const SESSION_MS = { shortest: 1_600, longest: 20_000 };

/** The options of the servers for the suite. */
const CONFORMANCE_SERVER = {
  // No case restarts a server, so a write need not wait for the disk.
  config: { maxSessionTimeout: SESSION_MS.longest, forceSync: 'no' },
  properties: {
    // The server deletes empty queues every 200 ms, so that claims often join one that is being deleted.
    'znode.container.checkIntervalMs': 200,
    // By default, the server would need half a minute for the 5,000 empty queues that a load case leaves.
    'znode.container.maxPerMinute': 1_000_000,
    // A session may end after it has created a queue and before it has joined it.
    'znode.container.maxNeverUsedIntervalMs': 5_000,
  },
} satisfies ZooKeeperServerOptions;

export interface ZooKeeperTopology {
  readonly servers: readonly ZooKeeperServer[];
  readonly stop: () => Promise<unknown>;
}

export async function startSingleServer(): Promise<ZooKeeperTopology> {
  const server = await startZooKeeperServer(CONFORMANCE_SERVER);
  return { servers: [server], stop: () => server.stop() };
}

export async function startEnsemble(): Promise<ZooKeeperTopology> {
  // A busy machine must not cause an election.
  const config = { ...CONFORMANCE_SERVER.config, syncLimit: 50 };
  const ensemble = await startZooKeeperEnsemble({ ...CONFORMANCE_SERVER, config });
  return { servers: ensemble.servers, stop: () => ensemble.stop() };
}

/** Counts the queues below the root node. Each claim is in a queue. */
async function countQueues(server: ZooKeeperServer): Promise<number> {
  const client = await RawZooKeeperClient.connect(server.connect);
  try {
    const hasRoot = (await client.children('/')).includes('nestjs-locked');
    return hasRoot ? (await client.children('/nestjs-locked')).filter((name) => name !== ',records').length : 0;
  } finally {
    await client.close();
  }
}

/** Runs the cases of a selection on the servers that `start` starts. */
export function describeZooKeeperConformance(
  name: string,
  start: () => Promise<ZooKeeperTopology>,
  selection: FullSelection,
): void {
  describe(`zookeeper, ${name}`, () => {
    const ports = new Map<LockBackend, readonly number[]>();
    let proxies: ZooKeeperProxies;
    let started: ZooKeeperTopology;
    beforeAll(async () => {
      proxies = new ZooKeeperProxies();
      started = await start();
    });
    afterAll(async () => {
      // A lock manager stops waiting for its backend after a while, so a session may still be closing.
      await Promise.all([...ports.keys()].map((backend) => backend.close!()));
      await proxies.stop();
      await started.stop();
    });

    describeFullConformance(
      {
        name: `zookeeper, ${name}`,
        connect: async ({ leaseMs }) => {
          const sessionTimeoutMs = Math.min(Math.max(leaseMs, SESSION_MS.shortest), SESSION_MS.longest);
          // The suite silences only clients whose session is to expire, so the others need no proxy.
          const needsProxy = sessionTimeoutMs === SESSION_MS.shortest;
          const own = await Promise.all(
            started.servers.map(async ({ port }) => (needsProxy ? proxies.open(port) : port)),
          );
          const connect = own.map((port) => `127.0.0.1:${port}`).join(',');
          const backend = new ZooKeeperBackend({ connect, sessionTimeoutMs });
          ports.set(backend, own);
          return backend;
        },
        getChildProcessArgs: () =>
          getConformanceProcessArgs({
            kind: 'zookeeper',
            ports: started.servers.map(({ port }) => port),
            sessionTimeoutMs: SESSION_MS.longest,
          }),
        maxSliceMs: 250,
        partition: async (backend) => {
          const own = ports.get(backend)!;
          await Promise.all(own.map((port) => proxies.setMode(port, 'blackHole')));
          return async () => void (await Promise.all(own.map((port) => proxies.setMode(port, 'forward'))));
        },
        countLeftovers: () => countQueues(started.servers[0]!),
        skip: [{ test: 'reservations', reason: 'ZooKeeper has no reservations' }],
      },
      { it: it.concurrent, ...selection },
    );
  });
}
