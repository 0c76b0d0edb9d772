import { describe, expect, it } from '@jest/globals';
import { trackPromise, TestCluster } from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';

const LEASE = 1_000;

describe('a memory backend whose claims expire', () => {
  it('grants a key to one of two waiters when a pause of the process has ended all leases', async () => {
    const world = new TestCluster();
    const options = { backend: world.memory, leaseMs: LEASE, waitMs: Infinity };
    const [one, two, three] = [world.process(options), world.process(options), world.process(options)];
    await one.locks.acquire('a');
    const second = trackPromise(two.locks.acquire('a'));
    await flushPromises();
    world.clock.stall(1.5 * LEASE);
    const third = trackPromise(three.locks.acquire('a'));
    await flushPromises();
    expect([second, third].filter(({ value }) => value?.held)).toHaveLength(1);
  });
});
