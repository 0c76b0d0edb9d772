import { afterAll, beforeAll } from '@jest/globals';
import { type Lock, LockManager, type LockManagerOptions } from '../../../lib/core/index.js';
import { ZooKeeperBackend, type ZooKeeperBackendOptions } from '../../../lib/entries/zookeeper.js';
import {
  startZooKeeperServer,
  type ZooKeeperServer,
  type ZooKeeperServerOptions,
} from '../servers/zookeeper-server.js';
import { until } from '../time/until.js';

type ManagerOptions = Partial<Omit<LockManagerOptions, 'backend'> & ZooKeeperBackendOptions>;

/** Opens a lock manager with a session of its own, as a separate process has. */
export function openManager(connect: string, given: ManagerOptions = {}): LockManager {
  const { sessionTimeoutMs = 10_000, root, auth, ...options } = given;
  const backend = new ZooKeeperBackend({ connect, sessionTimeoutMs, root, auth });
  return new LockManager({ drainMs: 500, waitMs: 30_000, ...options, backend });
}

/** Waits until the manager has made `count` more renewals, or until the lock is lost. */
export async function untilRenewedOrLost(manager: LockManager, lock: Lock, count: number): Promise<void> {
  let renewals = 0;
  manager.subscribe(({ type }) => void (renewals += Number(type === 'renewed')));
  await until(`the lock is renewed ${count} times, or lost`, () => renewals >= count || lock.signal.aborted);
}

/** A server for the tests of the enclosing `describe`. Its managers are closed after the last test. */
export class TestZooKeeper {
  server!: ZooKeeperServer;
  private readonly managers: LockManager[] = [];

  constructor(options: ZooKeeperServerOptions = { config: { maxSessionTimeout: 600_000 } }) {
    beforeAll(async () => {
      this.server = await startZooKeeperServer(options);
    });
    afterAll(async () => {
      await Promise.all(this.managers.map((manager) => manager.close()));
      await this.server.stop();
    });
  }

  manager({ connect = this.server.connect, ...options }: ManagerOptions = {}): LockManager {
    const manager = openManager(connect, options);
    this.managers.push(manager);
    return manager;
  }
}
