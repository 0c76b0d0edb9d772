import { describe, expect, it } from '@jest/globals';
import { TestCluster, trackPromise } from '../../support/backends/test-cluster.js';

describe('a process that has nothing else to do', () => {
  it('can exit while it holds a lock', async () => {
    const world = new TestCluster();
    await world.process().locks.acquire('a');
    await world.clock.advance(60_000);
    expect(world.clock.keepsProcessAlive).toBe(false);
  });

  it('stays alive while a caller waits without a limit', async () => {
    const world = new TestCluster();
    await world.process().locks.acquire('a');
    trackPromise(world.process().locks.acquire('a', { waitMs: Infinity }));
    await world.clock.advance(60_000);
    expect(world.clock.keepsProcessAlive).toBe(true);
  });

  it('stays alive until a release is answered, but not for its retries', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    const lock = await locks.acquire('a');
    network.fault = () => 'hangs';
    const released = trackPromise(lock.release());
    await world.clock.advance(100);
    expect([released.state, world.clock.keepsProcessAlive]).toEqual(['pending', true]);
    await world.clock.advance(4_900);
    expect([network.count('withdraw'), world.clock.keepsProcessAlive]).toEqual([1, false]);
    await world.clock.advance(100);
    expect([network.count('withdraw'), world.clock.keepsProcessAlive]).toEqual([2, false]);
  });
});
