// The answers of docs/faq.md about release() and about the limit of a semaphore.
import { describe, expect, it } from '@jest/globals';
import { TestCluster, trackPromise } from '../../support/backends/test-cluster.js';

describe('release() does not throw, and repeats its result', () => {
  it('for a lock that is held', async () => {
    const lock = await new TestCluster().process().locks.acquire('a');
    expect([await lock.release(), await lock.release()]).toEqual([true, true]);
  });

  it.each([
    { fault: 'not sent', outageMs: 0 },
    { fault: 'hangs', outageMs: 0 },
    { fault: 'not sent', outageMs: 2_000 },
    { fault: 'hangs', outageMs: 2_000 },
  ] as const)('after $outageMs ms of an outage ($fault)', async ({ fault, outageMs }) => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: 1_000 });
    const lock = await locks.acquire('a');
    network.fault = () => fault;
    await world.clock.advance(outageMs);
    const releases = trackPromise(Promise.all([lock.release(), lock.release()]));
    await world.clock.advance(60_000);
    expect(releases.value).toEqual([false, false]);
  });
});

describe.each(['one replica', 'two replicas'])('while the limit of a semaphore changes in %s', (replicas) => {
  function start(oldLimit: number, newLimit: number) {
    const world = new TestCluster();
    const oldLocks = world.process().locks;
    const newLocks = replicas === 'one replica' ? oldLocks : world.process().locks;
    return {
      clock: world.clock,
      acquireOld: () => oldLocks.acquire('a', { mode: { limit: oldLimit } }),
      acquireNew: () => newLocks.acquire('a', { mode: { limit: newLimit } }),
    };
  }

  it('a lower limit applies to its calls at once, and interrupts no holder', async () => {
    const { clock, acquireOld, acquireNew } = start(3, 2);
    const [first, second] = [await acquireOld(), await acquireOld()];
    const next = trackPromise(acquireNew());
    const behind = trackPromise(acquireOld());
    await clock.advance(100);
    expect([first.held, second.held, next.value, behind.value]).toEqual([true, true, undefined, undefined]);
    await first.release();
    await clock.advance(100);
    expect([next.value?.held, behind.value]).toEqual([true, undefined]);
  });

  it('a higher limit applies when the calls with the old one have ended', async () => {
    const { clock, acquireOld, acquireNew } = start(2, 4);
    const old = await acquireOld();
    const calls = Array.from({ length: 4 }, () => trackPromise(acquireNew()));
    const countHolders = () => calls.filter(({ value }) => value?.held).length;
    await clock.advance(100);
    expect(countHolders()).toBe(1);
    await old.release();
    await clock.advance(100);
    expect(countHolders()).toBe(4);
  });
});
