import { describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { LockConfigError, LockManager } from '../../../lib/core/index.js';
import { ZooKeeperBackend } from '../../../lib/backends/zookeeper/index.js';
import { type DriverHandle, createDriverHandle } from '../../../lib/backends/zookeeper/zookeeper.driver.js';
import { until } from '../../support/until.js';
import { ZooKeeperProxies } from '../../support/zookeeper-proxies.js';
import { readOperation, startZooKeeperProxy } from '../../support/zookeeper-proxy.js';
import { TestZooKeeper } from '../../support/test-zookeeper.js';

/** A single attempt may have to connect first, which takes long on a busy machine. */
const PATIENT = { backendTimeoutMs: 60_000 };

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
      await proxies.setMode(port, 'resetConnections');
      // The first one may have been answered before the cut.
      let renewals = 0;
      manager.subscribe(({ type }) => void (renewals += Number(type === 'renewed')));
      await until('the lock is renewed twice, or lost', () => renewals >= 2 || lock.signal.aborted);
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

describe('a session on ZooKeeper with a long timeout', () => {
  const zooKeeper = new TestZooKeeper();

  it('keeps its connection although heartbeats are rare', async () => {
    const proxy = await startZooKeeperProxy(zooKeeper.server);
    let handshakeCount = 0;
    proxy.toServer.drop((request) => {
      if (readOperation(request) === undefined) handshakeCount += 1;
      return false;
    });
    const manager = zooKeeper.manager({ connect: `127.0.0.1:${proxy.port}`, sessionTimeoutMs: 600_000 });
    const lock = await manager.acquire('a');
    handshakeCount = 0;
    await sleep(8_000);
    expect(await lock.release()).toBe(true);
    await manager.close();
    proxy.close();
    expect(handshakeCount).toBe(0);
  });
});

describe('sessions on ZooKeeper', () => {
  // The server grants sessions of 20 ticks at most: 4 s.
  const zooKeeper = new TestZooKeeper({ tickMs: 200 });

  it.concurrent('are kept alive if the server grants a shorter timeout than requested', async () => {
    const manager = zooKeeper.manager({ sessionTimeoutMs: 60_000 });
    await (await manager.acquire('idle')).release();
    await sleep(3_900);
    const lock = await manager.tryAcquire('idle', PATIENT);
    await sleep(3_900);
    expect(lock?.held).toBe(true);
    expect(await lock!.release()).toBe(true);
  });

  it.concurrent('are replaced if their driver no longer answers', async () => {
    const states: { silent: boolean }[] = [];
    const openSilenceable = async (): Promise<DriverHandle> => {
      const state = { silent: false };
      states.push(state);
      return silenceable(await createDriverHandle(), state);
    };
    const backend = new ZooKeeperBackend(
      { connect: zooKeeper.server.connect, sessionTimeoutMs: 4_000 },
      { createDriverHandle: openSilenceable },
    );
    const manager = new LockManager({ backend, drainMs: 500, waitMs: 20_000 });
    const lock = await manager.acquire('a');
    states[0]!.silent = true;
    await until('the holder learns of its loss', () => lock.signal.aborted);
    const next = await manager.acquire('a');
    expect(next.fencingToken > lock.fencingToken).toBe(true);
    expect(states).toHaveLength(2);
    expect(await next.release()).toBe(true);
    await manager.close();
  });

  it.concurrent(
    'with auth exclude clients without it, or with another one, from the locks below their root',
    async () => {
      const root = '/guarded/locks';
      const owner = zooKeeper.manager({ root, auth: { user: 'locks', password: 'secret' } });
      const lock = await owner.acquire('a');
      for (const auth of [undefined, { user: 'locks', password: 'wrong' }]) {
        const stranger = zooKeeper.manager({ root, ...(auth && { auth }) });
        for (const key of ['a', 'b']) {
          const error = await stranger.tryAcquire(key, PATIENT).catch((each: unknown) => each);
          expect(error).toBeInstanceOf(LockConfigError);
          expect(String(error)).toMatch(/does not permit access below \/guarded\/locks/);
          expect(String(error)).not.toMatch(/secret|wrong/);
        }
      }
      const friend = zooKeeper.manager({ root, auth: { user: 'locks', password: 'secret' } });
      expect(await friend.tryAcquire('a', PATIENT)).toBeNull();
      expect(await lock.release()).toBe(true);
      await (await friend.acquire('a')).release();
    },
  );

  it.concurrent('last as long as the lock that a closing process leaves to its lease', async () => {
    const manager = zooKeeper.manager({ drainMs: 0 });
    // The other client connects first, because the session of the closed one lasts only for a few seconds.
    const other = zooKeeper.manager();
    await other.run('connects', () => undefined);
    await manager.run('held for long', { minHoldMs: 60_000 }, () => undefined);
    const closedAt = performance.now();
    await manager.close();
    expect(await other.tryAcquire('held for long', PATIENT)).toBeNull();
    await (await other.acquire('held for long')).release();
    expect(performance.now() - closedAt).toBeGreaterThan(1_500);
  });

  it.concurrent('work below a chroot that does not exist yet', async () => {
    const manager = zooKeeper.manager({ connect: `${zooKeeper.server.connect}/some/where`, root: '/locks' });
    const lock = await manager.acquire('a');
    expect(await zooKeeper.server.sendCommand('dump')).toContain('/some/where/locks/a/');
    expect(await lock.release()).toBe(true);
  });

  it.concurrent(
    'do not reveal their password when the backend is printed, or in an error about its options',
    async () => {
      const auth = { user: 'locks', password: 'secret' };
      const backend = new ZooKeeperBackend({ connect: zooKeeper.server.connect, auth });
      expect(inspect(backend, { depth: Infinity, showHidden: true })).not.toContain('secret');
      expect(JSON.stringify(backend)).not.toContain('secret');
      const mistyped = { connect: 'a:2181,locks:secret@b:2181' };
      expect(() => new ZooKeeperBackend(mistyped)).toThrow('its server 2 does not');
      expect(() => new ZooKeeperBackend(mistyped)).not.toThrow('secret');
      const textual = { connect: zooKeeper.server.connect, sessionTimeoutMs: '5000' as unknown as number };
      expect(() => new ZooKeeperBackend(textual)).toThrow(LockConfigError);
    },
  );
});

/** Processes 50 keys at a time, so that a busy machine answers each call in time. */
async function inBatches<T>(keys: readonly string[], each: (key: string) => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  for (let start = 0; start < keys.length; start += 50) {
    results.push(...(await Promise.all(keys.slice(start, start + 50).map(each))));
  }
  return results;
}

/** Returns a driver that accepts all calls, but answers none while `state.silent` is set. */
function silenceable(handle: DriverHandle, state: { readonly silent: boolean }): DriverHandle {
  return new Proxy(handle, {
    get: (driver, name) => {
      const value: unknown = Reflect.get(driver, name);
      if (typeof value !== 'function') return value;
      return (...args: unknown[]): unknown =>
        state.silent && String(name).startsWith('a_') ? 0 : Reflect.apply(value, driver, args);
    },
  });
}
