import { describe, expect, it } from '@jest/globals';
import { TestZooKeeper, untilRenewedOrLost } from '../../support/backends/test-zookeeper.js';
import { ZooKeeperProxies } from '../../support/proxies/zookeeper-proxies.js';
import { until } from '../../support/time/until.js';

describe('sessions on ZooKeeper with many paths', () => {
  const zooKeeper = new TestZooKeeper();

  it('are as many as the nodes need, because the end of one with too many nodes is too large a transaction', async () => {
    const manager = zooKeeper.manager({ sessionTimeoutMs: 30_000, leaseMs: 60_000 });
    // This lock keeps the first session open. Without any lock, the backend would end all its sessions after 5 s.
    const firstLock = await manager.acquire('first');
    // Each byte of such a key takes three bytes in the path.
    const keys = Array.from({ length: 400 }, (_, n) => `${'é'.repeat(500)}${n}`);
    const locks = await inBatches(keys, (key) => manager.acquire(key));
    // The paths have 1.2 MB, and a session may have 0.5 MB.
    expect(await sessions()).toBeGreaterThanOrEqual(2);
    expect(await sessions()).toBeLessThanOrEqual(5);
    await Promise.all(locks.map((lock) => lock.release()));
    await until('the sessions that are no longer needed have ended', async () => (await sessions()) === 1);
    expect(await (await manager.acquire('a')).release()).toBe(true);
    expect(await firstLock.release()).toBe(true);
  });

  it('are as many as the watches need, so that a client can reconnect and keeps its locks', async () => {
    const proxies = new ZooKeeperProxies();
    try {
      const port = await proxies.open(zooKeeper.server.port);
      const holder = zooKeeper.manager({ sessionTimeoutMs: 30_000, maxLocalHandOffs: 0 });
      const manager = zooKeeper.manager({ connect: `127.0.0.1:${port}`, sessionTimeoutMs: 15_000 });
      const lock = await manager.acquire('held');
      // The manager watches 1.5 MB of paths, for callers that have timed out.
      const keys = Array.from({ length: 1_500 }, (_, n) => `${'x'.repeat(950)}${n}`);
      await inBatches(keys, (key) => holder.acquire(key));
      await inBatches(keys, (key) => manager.acquire(key, { waitMs: 100 }).catch(() => undefined));
      // The reset follows a renewal, so that the client has a whole lease to reconnect.
      await untilRenewedOrLost(manager, lock, 1);
      await proxies.setMode(port, 'resetConnections');
      // The first renewal may have been answered before the reset.
      await untilRenewedOrLost(manager, lock, 2);
      expect(lock.held).toBe(true);
      expect(await lock.release()).toBe(true);
      await manager.close();
    } finally {
      await proxies.stop();
    }
  });

  /** Returns the number of open sessions, without the connection of this request. */
  async function sessions(): Promise<number> {
    return (await zooKeeper.server.readMetric('zk_num_alive_connections')) - 1;
  }
});

/** Processes 50 keys at a time, so that a busy machine answers each call in time. */
async function inBatches<T>(keys: readonly string[], each: (key: string) => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  for (let start = 0; start < keys.length; start += 50) {
    results.push(...(await Promise.all(keys.slice(start, start + 50).map(each))));
  }
  return results;
}
