import { describe, expect, it } from '@jest/globals';
import { INTERNALS } from '../../../../lib/core/api/internals.js';
import { LockManager } from '../../../../lib/core/index.js';
import { MemoryBackend } from '../../../../lib/entries/memory.js';
import { TestCluster, trackPromise } from '../../../support/backends/test-cluster.js';

describe('a shutdown in which the application closes the client of the backend', () => {
  it('first waits for a slow release, and keeps the other locks', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    const [released, kept] = [await locks.acquire('released'), await locks.acquire('kept')];
    network.fault = () => world.after(1_000);
    void released.release();
    await locks.drain();
    const mayClose = trackPromise(locks[INTERNALS].prepareClose());
    await world.clock.advance(999);
    expect(mayClose.state).toBe('pending');
    await world.clock.advance(1);
    expect([mayClose.state, kept.held]).toEqual(['fulfilled', true]);
  });

  it('first shortens the lease of a released lock to the rest of its minHoldMs', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    await locks.run('a', { minHoldMs: 60_000 }, () => undefined);
    await world.clock.advance(50_000);
    await locks[INTERNALS].prepareClose();
    network.fault = () => 'not sent';
    void locks.close();
    await world.clock.advance(9_999);
    expect(await world.queueLength('a')).toBe(1);
    await world.clock.advance(1);
    expect(await world.queueLength('a')).toBe(0);
  });

  it('keeps a permit that is in use, although another permit of its key is only kept by minHoldMs', async () => {
    const { locks } = new TestCluster().process();
    const mode = { limit: 2 };
    await locks.run('a', { mode, minHoldMs: 5_000 }, () => undefined);
    const inUse = await locks.acquire('a', { mode });
    await locks[INTERNALS].prepareClose();
    expect(inUse.held).toBe(true);
  });

  it('does not end minHoldMs early on a backend without leases', async () => {
    const { clock } = new TestCluster();
    const locks = new LockManager({ backend: new MemoryBackend({ clock }) }, { clock });
    await locks.run('a', { minHoldMs: 5_000 }, () => undefined);
    await locks[INTERNALS].prepareClose();
    expect(await locks.tryAcquire('a')).toBeNull();
  });

  it('does not wait for the closed client, and lets the keys expire', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    await locks.acquire('kept');
    network.fault = () => 'not sent';
    const closing = trackPromise(locks.close());
    await world.clock.advance(0);
    expect([closing.state, await world.queueLength('kept')]).toEqual(['fulfilled', 1]);
    await world.clock.advance(10_000);
    expect(await world.queueLength('kept')).toBe(0);
  });
});
