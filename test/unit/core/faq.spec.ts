// The answers of docs/faq.md that need no Nest. test/e2e/faq.spec.ts has the others.
import { describe, expect, it } from '@jest/globals';
import type { LockLostError } from '../../../lib/core/index.js';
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

it('a call takes one place of a semaphore, even if its list repeats the key', async () => {
  const { locks } = new TestCluster().process();
  const options = { mode: { limit: 2 } };
  await locks.acquire(['a', 'a'], options);
  expect([(await locks.tryAcquire('a', options))?.held, await locks.tryAcquire('a', options)]).toEqual([true, null]);
});

it('one signal cancels all waiting and later calls that have it, and no holder', async () => {
  const world = new TestCluster();
  const { locks } = world.process();
  const abort = new AbortController();
  const work = () => world.after(100).then(() => 'ran');
  const calls = Promise.allSettled([1, 2, 3].map(() => locks.run('a', { signal: abort.signal }, work)));
  await world.clock.advance(50);
  abort.abort('canceled');
  await world.clock.advance(500);
  expect(await calls).toMatchObject([{ value: 'ran' }, { reason: 'canceled' }, { reason: 'canceled' }]);
  await expect(locks.run('free', { signal: abort.signal }, work)).rejects.toBe('canceled');
});

it.each([
  [10_000, 'lease-expired'],
  [600_000, 'ran'],
])('a lock with a lease of %i ms ends as "%s" after a breakpoint of a minute', async (leaseMs, outcome) => {
  const world = new TestCluster();
  const call = world.process({ leaseMs }).locks.run('a', () => (world.clock.stall(60_000), 'ran'));
  expect(await call.catch(({ reason }: LockLostError) => reason)).toBe(outcome);
});

it('inspect() names the operation of an earlier call after a hand-off within the process', async () => {
  const { locks } = new TestCluster().process();
  const first = await locks.acquire('a', { operation: 'first' });
  const second = locks.acquire('a', { operation: 'second' });
  await Promise.all([first.release(), second]);
  expect((await locks.inspect('a')).holders).toMatchObject([{ process: { operation: 'first' } }]);
});

it('waitMs does not end a call for many free keys, but a signal does', async () => {
  const world = new TestCluster();
  const { locks, network } = world.process();
  network.fault = () => world.after(10);
  const keys = Array.from({ length: 500 }, (_, index) => `key ${index}`);
  const call = trackPromise(locks.run(keys, { waitMs: 100 }, () => 'ran'));
  await world.clock.advance(4_900);
  expect(call.state).toBe('pending');
  await world.clock.advance(1_000);
  expect(call.value).toBe('ran');

  const abort = new AbortController();
  const canceled = trackPromise(locks.run(keys, { signal: abort.signal }, () => 'ran'));
  await world.clock.advance(100);
  abort.abort('canceled');
  await world.clock.advance(100);
  expect(canceled.error).toBe('canceled');
});
