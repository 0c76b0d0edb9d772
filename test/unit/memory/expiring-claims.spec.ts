import { describe, expect, it } from '@jest/globals';
import { settled } from '../../support/virtual-clock.js';
import { outcome, World } from '../../support/world.js';

const LEASE = 1_000;

describe('a memory backend whose claims expire', () => {
  it('grants a key to one of two waiters when a pause of the process has ended all leases', async () => {
    const world = new World();
    const options = { backend: world.memory, leaseMs: LEASE, waitMs: Infinity };
    const [one, two, three] = [world.process(options), world.process(options), world.process(options)];
    await one.locks.acquire('a');
    const second = outcome(two.locks.acquire('a'));
    await settled();
    world.clock.stall(1.5 * LEASE);
    const third = outcome(three.locks.acquire('a'));
    await settled();
    expect([second, third].filter(({ value }) => value?.held)).toHaveLength(1);
  });
});
