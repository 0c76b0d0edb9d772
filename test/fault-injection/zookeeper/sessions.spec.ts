import { describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { type DriverHandle, createDriverHandle } from '../../../lib/backends/zookeeper/zookeeper.driver.js';
import { LockConfigError, LockManager } from '../../../lib/core/index.js';
import { ZooKeeperBackend } from '../../../lib/entries/zookeeper.js';
import { TestZooKeeper, untilRenewedOrLost } from '../../support/backends/test-zookeeper.js';
import { readOperation, startZooKeeperProxy } from '../../support/proxies/zookeeper-proxy.js';
import { until } from '../../support/time/until.js';

/** A single attempt may have to connect first, which takes long on a busy machine. */
const PATIENT = { backendTimeoutMs: 60_000 };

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
  // The server grants sessions of 20 ticks at most: 8 s. A lease lasts for half of that.
  const zooKeeper = new TestZooKeeper({ tickMs: 400 });

  it.concurrent('are kept alive if the server grants a shorter timeout than requested', async () => {
    const manager = zooKeeper.manager({ sessionTimeoutMs: 600_000 });
    await (await manager.acquire('idle')).release();
    // Without heartbeats, a session grants no lock after 7/16 of its timeout.
    await sleep(3_900);
    const lock = await manager.tryAcquire('idle', PATIENT);
    // These renewals take longer than a lease, and end after the timeout of the session.
    await untilRenewedOrLost(manager, lock!, 5);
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
      { connect: zooKeeper.server.connect, sessionTimeoutMs: 6_000 },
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
    expect(performance.now() - closedAt).toBeGreaterThan(3_000);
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
      expect(inspect(backend, { depth: Infinity, showHidden: true, customInspect: false })).not.toContain('secret');
      expect(JSON.stringify(backend)).not.toContain('secret');
      const mistyped = { connect: 'a:2181,locks:secret@b:2181' };
      expect(() => new ZooKeeperBackend(mistyped)).toThrow('its server 2 does not');
      expect(() => new ZooKeeperBackend(mistyped)).not.toThrow('secret');
      const textual = { connect: zooKeeper.server.connect, sessionTimeoutMs: '5000' as unknown as number };
      expect(() => new ZooKeeperBackend(textual)).toThrow(LockConfigError);
    },
  );
});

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
