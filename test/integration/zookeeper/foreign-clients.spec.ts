import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockHandle } from '../../../lib/core/handles/lock-handle.js';
import { LockConfigError } from '../../../lib/core/index.js';
import { ZooKeeperBackend } from '../../../lib/entries/zookeeper.js';
import { RawZooKeeperClient } from '../../support/backends/raw-zookeeper-client.js';
import { TestZooKeeper } from '../../support/backends/test-zookeeper.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { until } from '../../support/time/until.js';

/** Gives a call that does not wait for a lock enough time for the answer of a slow server. */
const PATIENT = { backendTimeoutMs: 60_000 };

describe('another client on the same ZooKeeper', () => {
  const zooKeeper = new TestZooKeeper();
  let stranger: RawZooKeeperClient;
  beforeEach(async () => {
    stranger = await RawZooKeeperClient.connect(zooKeeper.server.connect);
  });
  afterEach(() => stranger.close());

  it('writes to the node of a holder: the waiter is not granted the lock', async () => {
    const [holder, waiter] = [0, 1].map(() => zooKeeper.manager({ maxLocalHandOffs: 0 }));
    const first = await holder!.acquire('written');
    const second = waiter!.acquire('written');
    let isGranted = false;
    void second.then(() => (isGranted = true));
    await until('the waiter is in the queue', async () => (await holder!.inspect('written')).waiters.length === 1);
    const queue = '/nestjs-locked/written';
    for (let times = 0; times < 3; times += 1) {
      for (const name of await stranger.children(queue)) await stranger.write(`${queue}/${name}`, 'x');
      await sleep(100);
    }
    expect(first.held).toBe(true);
    expect(isGranted).toBe(false);
    expect(await first.release()).toBe(true);
    expect(await (await second).release()).toBe(true);
  });

  it('removes the node of a holder that has no connection: the holder learns of its loss when it has one again', async () => {
    const proxy = await TcpProxy.start(zooKeeper.server.port);
    try {
      const holder = zooKeeper.manager({ connect: `127.0.0.1:${proxy.port}`, sessionTimeoutMs: 20_000 });
      const lock = await holder.acquire('cut off');
      let renewals = 0;
      holder.subscribe(({ type }) => void (renewals += Number(type === 'renewed')));
      // This renews the lock now, so that the test need not wait for a part of the long lease.
      await (lock as LockHandle).renewAndWait();
      await until('the node is watched instead of read', () => renewals >= 1);
      proxy.close();
      const queue = '/nestjs-locked/cut%20off';
      await stranger.remove(`${queue}/${(await stranger.children(queue))[0]}`);
      await proxy.accept();
      await until('the holder learns of its loss', () => lock.signal.aborted);
      expect(lock.signal.reason).toMatchObject({ reason: 'forced' });
      await holder.close();
    } finally {
      proxy.close();
    }
  });

  it('adds nodes with other names to the queue: they do not count as claims', async () => {
    const manager = zooKeeper.manager({ maxLocalHandOffs: 0 });
    const first = await manager.acquire('foreign');
    for (const name of ['%zz,1,0000000001', 'a,0,0000000001', 'a,1', 'notes', '%2e,1,0000000001']) {
      await stranger.create(`/nestjs-locked/foreign/${name}`);
    }
    await first.release();
    const lock = await manager.acquire('foreign');
    expect(await manager.inspect('foreign')).toMatchObject({ holders: [{}], waiters: [] });
    expect(await manager.tryAcquire('foreign', PATIENT)).toBeNull();
    expect(await lock.release()).toBe(true);
  });

  it('can neither read nor change the records of a backend with auth', async () => {
    const options = { connect: zooKeeper.server.connect, root: '/guarded' };
    const owner = new ZooKeeperBackend({ ...options, auth: { user: 'locks', password: 'secret' } });
    const anonymous = new ZooKeeperBackend(options);
    try {
      expect(await owner.records.write('job/a', { value: 'x', ttlMs: 600_000 }, undefined)).toMatchObject({ ok: true });
      const path = '/guarded/,records/job/job%2Fa';
      await expect(stranger.read(path)).rejects.toThrow('(-102)');
      await expect(stranger.write(path, '1 y')).rejects.toThrow('(-102)');
      await expect(stranger.remove(path)).rejects.toThrow('(-102)');
      await expect(anonymous.records.read('job/a')).rejects.toThrow(LockConfigError);
      expect(await owner.records.read('job/a')).toMatchObject({ value: 'x' });
    } finally {
      await Promise.all([owner.close(), anonymous.close()]);
    }
  });

  it('forbids new nodes at the top: the root is still created below a permitted path, and protected by auth', async () => {
    await stranger.create('/app');
    await stranger.setPermissions('/', READ + ADMIN);
    try {
      const auth = { user: 'locks', password: 'secret' };
      const owner = zooKeeper.manager({ connect: `${zooKeeper.server.connect}/app`, root: '/its/locks', auth });
      expect(await (await owner.acquire('a')).release()).toBe(true);
      await expect(stranger.create('/app/its/locks/b')).rejects.toThrow('(-102)');

      const outside = zooKeeper.manager({ root: '/elsewhere' });
      const error = await outside.tryAcquire('a', PATIENT).catch((each: unknown) => each);
      expect(error).toBeInstanceOf(LockConfigError);
      expect(String(error)).toMatch(/does not permit access below \/elsewhere/);
    } finally {
      await stranger.setPermissions('/', 31);
    }
  });
});

const READ = 1;
const ADMIN = 16;
