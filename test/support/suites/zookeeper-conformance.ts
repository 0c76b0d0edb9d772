import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { type LockBackend } from '../../../lib/core/backend.js';
import { describeBackendConformance } from '../../../lib/conformance/index.js';
import { ZooKeeperBackend } from '../../../lib/zookeeper/index.js';
import { ZooKeeperProxies } from '../zookeeper-proxies.js';
import { type ZooKeeperServer } from '../zookeeper-server.js';
import { paced } from '../paced.js';
import { ONE_MODE } from './one-mode.js';

const SESSION_MS = paced(1_600);

/**
 * A server with this property deletes empty queues every 200 ms, so that claims often join one that is being deleted.
 */
export const DELETES_QUEUES_OFTEN = { 'znode.container.checkIntervalMs': 200 };

interface Started {
  readonly servers: readonly ZooKeeperServer[];
  readonly stop: () => Promise<unknown>;
}

/** Runs the conformance suite on the servers that `start` starts. */
export function conformanceOnZooKeeper(name: string, start: () => Promise<Started>): void {
  describe(`zookeeper, ${name}`, () => {
    const ports = new Map<LockBackend, readonly number[]>();
    let proxies: ZooKeeperProxies;
    let started: Started;
    let empty: number;
    beforeAll(async () => {
      proxies = new ZooKeeperProxies();
      started = await start();
      empty = await started.servers[0]!.fact('zk_znode_count');
    });
    afterAll(async () => {
      await proxies.stop();
      await started.stop();
    });

    describeBackendConformance(
      {
        name: `zookeeper, ${name}`,
        connect: async () => {
          const own = await Promise.all(started.servers.map(({ port }) => proxies.open(port)));
          const connect = own.map((port) => `127.0.0.1:${port}`).join(',');
          const backend = new ZooKeeperBackend({ connect, sessionTimeoutMs: SESSION_MS });
          ports.set(backend, own);
          return backend;
        },
        silence: async (backend) => {
          const own = ports.get(backend)!;
          await Promise.all(own.map((port) => proxies.turn(port, 'blackHole')));
          return async () => void (await Promise.all(own.map((port) => proxies.turn(port, 'pass'))));
        },
        // The root node is created once and stays.
        residue: async () => Math.max(0, (await started.servers[0]!.fact('zk_znode_count')) - empty - 1),
        leaseMs: paced(500),
      },
      { it: it.concurrent, only: ONE_MODE },
    );
  });
}
