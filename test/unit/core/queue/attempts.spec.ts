import { expect, it } from '@jest/globals';
import { type Lock, LockBackendError, LockManager, LockNotAcquiredError } from '../../../../lib/core/index.js';
import { FaultyNetwork, trackPromise, TestCluster } from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';

const KEYS = ['a', 'b', 'c', 'd', 'e'];
/** A claim that waits asks again after this time, or up to a tenth earlier. */
const RETRY_MS = 5_000;

/** A lock manager whose backend takes two attempts at a time. */
function managerOfTwo(): { readonly world: TestCluster; readonly network: FaultyNetwork; readonly locks: LockManager } {
  const world = new TestCluster();
  const network = Object.assign(new FaultyNetwork(world.memory), { maxConcurrentAttempts: 2 });
  return { world, network, locks: new LockManager({ backend: network }, { clock: world.clock, random: world.random }) };
}

/** Delays the answers to attempts from now on. Returns the number of attempts under way, and the most there were. */
function delayAttempts(world: TestCluster, network: FaultyNetwork, ms: number): { now: number; most: number } {
  const underWay = { now: 0, most: 0 };
  network.fault = (call) => {
    if (call !== 'attempt') return 'none';
    underWay.now += 1;
    underWay.most = Math.max(underWay.most, underWay.now);
    return world.after(ms).then(() => void (underWay.now -= 1));
  };
  return underWay;
}

/** Another process holds all keys. */
function holdAll(world: TestCluster): Promise<Lock[]> {
  const { locks } = world.process();
  return Promise.all(KEYS.map((key) => locks.acquire(key)));
}

it('sends as many first attempts at a time as the backend takes, in order, and releases a lock meanwhile', async () => {
  const { world, network, locks } = managerOfTwo();
  const held = await locks.acquire('held');
  delayAttempts(world, network, 10);
  const order: string[] = [];
  const callers = KEYS.map((key) => locks.run(key, () => void order.push(key)));
  await flushPromises();
  expect(network.count('attempt')).toBe(1 + 2);
  expect(await held.release()).toBe(true);
  await world.clock.advance(10);
  expect(network.count('attempt')).toBe(1 + 4);
  await world.clock.advance(20);
  await Promise.all(callers);
  expect(order).toEqual(KEYS);
});

it('reports that the backend was not asked if a caller got no turn within waitMs, and never asks for it', async () => {
  const { world, network, locks } = managerOfTwo();
  network.fault = () => 'hangs';
  const callers = ['a', 'b', 'c', 'd'].map((key) => trackPromise(locks.acquire(key, { waitMs: 500 })));
  const patient = trackPromise(locks.acquire('e', { waitMs: 60_000 }));
  await world.clock.advance(1_500);
  for (const { error } of callers) expect(error).toBeInstanceOf(LockBackendError);
  expect(network.count('attempt')).toBe(2);
  network.fault = () => 'none';
  await world.clock.advance(30_000);
  // The two attempts have timed out, but still count, because the backend has not ended them.
  expect(network.count('attempt')).toBe(2);
  await world.clock.advance(5_000);
  expect(patient.value?.held).toBe(true);
  expect(await world.queueLength('c')).toBe(0);
  expect(network.count('attempt')).toBe(3);
});

it('reports contention if a caller that was refused before gets no turn for its last attempt', async () => {
  const { world, network, locks } = managerOfTwo();
  await holdAll(world);
  const callers = KEYS.map((key) => trackPromise(locks.acquire(key, { waitMs: 500 })));
  await flushPromises();
  const underWay = delayAttempts(world, network, 800);
  await world.clock.advance(1_600);
  for (const { error } of callers) expect(error).toBeInstanceOf(LockNotAcquiredError);
  expect(underWay.most).toBe(2);
  for (const key of KEYS) expect(await world.queueLength(key)).toBe(1);
});

it('sends the next attempt as soon as the backend has ended an attempt that timed out', async () => {
  const { world, network, locks } = managerOfTwo();
  const underWay = delayAttempts(world, network, 8_000);
  for (const key of KEYS) trackPromise(locks.acquire(key));
  await world.clock.advance(7_999);
  expect(network.count('attempt')).toBe(2);
  await world.clock.advance(1);
  expect([network.count('attempt'), underWay.most]).toEqual([4, 2]);
});

it('limits the attempts of a backend that states no limit to 1,000, and names the overload', async () => {
  const world = new TestCluster();
  const { locks, network } = world.process();
  network.fault = () => 'hangs';
  const callers = Array.from({ length: 1_001 }, (_, index) => trackPromise(locks.acquire(`${index}`, { waitMs: 0 })));
  await world.clock.advance(1_100);
  expect(network.count('attempt')).toBe(1_000);
  expect(callers.at(-1)?.error).toBeInstanceOf(LockBackendError);
  expect(String(callers.at(-1)?.error)).toContain('overloaded');
  expect(String(callers[0]?.error)).not.toContain('overloaded');
});

it('withdraws the claims of all callers that give up together, as many at a time as the backend takes', async () => {
  const { world, network, locks } = managerOfTwo();
  await holdAll(world);
  const abort = new AbortController();
  for (const key of KEYS) trackPromise(locks.acquire(key, { signal: abort.signal }));
  await flushPromises();
  network.fault = () => world.after(10);
  abort.abort();
  await flushPromises();
  expect(network.count('withdraw')).toBe(2);
  await world.clock.advance(20);
  for (const key of KEYS) expect(await world.queueLength(key)).toBe(1);
});

it('needs no turn for a claim that no caller needs', async () => {
  const { world, network, locks } = managerOfTwo();
  await holdAll(world);
  const abort = new AbortController();
  const aborted = trackPromise(locks.acquire('a', { signal: abort.signal, waitMs: 60_000 }));
  await world.clock.advance(RETRY_MS * 0.9 - 1);
  delayAttempts(world, network, 4_500);
  const others = ['x', 'y'].map((key) => trackPromise(locks.acquire(key)));
  await world.clock.advance(RETRY_MS * 0.1 + 1);
  expect(network.count('attempt')).toBe(3);
  abort.abort(new Error('gone'));
  await flushPromises();
  expect(aborted.state).toBe('rejected');
  expect(await world.queueLength('a')).toBe(1);
  await world.clock.advance(4_500);
  for (const { value } of others) expect(value?.held).toBe(true);
  expect(network.count('attempt')).toBe(3);
});
