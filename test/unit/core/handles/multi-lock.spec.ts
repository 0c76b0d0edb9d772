import { describe, expect, it } from '@jest/globals';
import { LockConfigError, LockNotAcquiredError } from '../../../../lib/core/index.js';
import { trackPromise, TestCluster } from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';

describe('a lock of several keys', () => {
  it('has its keys sorted, each once, with a fencing token for each', async () => {
    const world = new TestCluster();
    const { locks, events } = world.process();
    const lock = await locks.acquire(['b', 'a', 'b', 'c']);
    expect(lock.keys).toEqual(['a', 'b', 'c']);
    expect(lock.held).toBe(true);
    expect(lock.fencingTokens.get('b')! < lock.fencingTokens.get('c')!).toBe(true);
    expect(() => lock.fencingToken).toThrow(LockConfigError);
    expect(await lock.release()).toBe(true);
    const released = events.filter(({ type }) => type === 'released').map(({ key }) => key);
    expect(released).toEqual(['a', 'b', 'c']);
    expect(lock.held).toBe(false);
  });

  it('has one waitMs for all keys, and releases the granted keys if another is not granted', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    const a = await one.locks.acquire('a');
    await one.locks.acquire('b');
    const waiting = trackPromise(two.locks.acquire(['a', 'b'], { waitMs: 1_000 }));
    await world.clock.advance(600);
    await a.release();
    await world.clock.advance(399);
    expect(waiting.state).toBe('pending');
    await world.clock.advance(1);
    expect(waiting.error).toBeInstanceOf(LockNotAcquiredError);
    expect(waiting.error).toMatchObject({ key: 'b', waitedMs: 1_000 });
    await flushPromises();
    expect(await world.queueLength('a')).toBe(0);
    expect(await two.locks.tryAcquire(['b', 'a'])).toBeNull();
    expect(await world.queueLength('a')).toBe(0);
  });

  it('is not given to the caller if its last key and the loss of another one are answered together', async () => {
    const world = new TestCluster();
    const holder = await world.process().locks.acquire('b');
    const { locks, network } = world.process({ leaseMs: 1_000 });
    network.notifications = false;
    const acquiring = trackPromise(locks.acquire(['a', 'b'], { waitMs: 60_000 }));
    await world.clock.advance(10);
    await world.dropQueue('a');
    await holder.release();
    let answer: () => void = () => undefined;
    const together = new Promise<void>((resolve) => (answer = resolve));
    const before = network.calls.length;
    network.fault = () => together;
    while (network.calls.length < before + 2) await world.clock.advance(1);
    expect(network.calls.slice(before).toSorted()).toEqual(['attempt', 'renew']);
    network.fault = () => 'none';
    answer();
    await flushPromises();
    expect(acquiring.error).toMatchObject({ key: 'a', cause: { reason: 'not-found' } });
  });

  it('is lost when one of its keys is lost', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ leaseMs: 1_000 });
    const lock = await locks.acquire(['a', 'b']);
    const { signal } = lock;
    await world.dropQueue('b');
    await world.clock.advance(500);
    expect(signal.aborted).toBe(true);
    expect(signal.reason).toMatchObject({ key: 'b', reason: 'not-found' });
    expect(lock.held).toBe(false);
    expect(await lock.release()).toBe(false);
    expect(await world.queueLength('a')).toBe(0);
  });

  it('reports a loss that only its release finds, as the lock of one key does', async () => {
    const world = new TestCluster();
    const { locks } = world.process();
    const running = locks.run(['a', 'b'], () => world.dropQueue('a'));
    await expect(running).rejects.toMatchObject({ code: 'LOCK_LOST', key: 'a' });
  });

  it('keeps all its keys for minHoldMs from when the last was granted', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    const busy = await two.locks.acquire('b');
    const job = trackPromise(one.locks.run(['a', 'b'], { minHoldMs: 1_000 }, () => undefined));
    await world.clock.advance(1_500);
    await busy.release();
    await world.clock.advance(900);
    expect(job.state).toBe('fulfilled');
    expect([await two.locks.tryAcquire('a'), await two.locks.tryAcquire('b')]).toEqual([null, null]);
    await world.clock.advance(100);
    expect([await world.queueLength('a'), await world.queueLength('b')]).toEqual([0, 0]);
  });
});

describe('a caller of several keys that waits for the rest of them', () => {
  it('is refused only when the backend has confirmed the release of the keys that it had', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    await one.locks.acquire('b');
    two.network.fault = (call) => (call === 'withdraw' ? world.after(50) : 'none');
    const call = trackPromise(two.locks.acquire(['a', 'b'], { waitMs: 0 }));
    await world.clock.advance(49);
    expect(call.state).toBe('pending');
    await world.clock.advance(1);
    expect(call.error).toMatchObject({ code: 'LOCK_NOT_ACQUIRED', key: 'b' });
  });

  it('is rejected at once after an abort, however long the withdrawals take', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    await one.locks.acquire('c');
    const abort = new AbortController();
    const got = trackPromise(two.locks.acquire(['a', 'b', 'c'], { signal: abort.signal, waitMs: Infinity }));
    await flushPromises();
    two.network.fault = (call) => (call === 'withdraw' ? 'hangs' : 'none');
    abort.abort('no');
    await flushPromises();
    expect(got.error).toBe('no');
    expect(two.network.count('withdraw')).toBe(3);
  });

  it('is rejected with the last key if a granted one was lost meanwhile', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process({ leaseMs: 1_000 })];
    const holder = await one.locks.acquire('b');
    const got = trackPromise(two.locks.acquire(['a', 'b'], { waitMs: Infinity }));
    await flushPromises();
    await world.dropQueue('a');
    await world.clock.advance(500);
    await holder.release();
    await world.clock.advance(10);
    // Not LockLostError, which says that the work may have been done.
    expect(got.error).toMatchObject({ code: 'LOCK_BACKEND', key: 'a', cause: { reason: 'not-found' } });
    expect(await world.queueLength('b')).toBe(0);
  });

  it('is told that it was forced to give up, whether its claim was granted or waited', async () => {
    for (const forced of ['a', 'b']) {
      const world = new TestCluster();
      const [one, two] = [world.process(), world.process()];
      const holder = await one.locks.acquire('b');
      const got = trackPromise(two.locks.run(['a', 'b'], () => 'ran'));
      await flushPromises();
      const { holders, waiters } = await one.locks.inspect(forced);
      await one.locks.forceRelease(forced, (waiters[0] ?? holders[0])!);
      await holder.release();
      await world.clock.advance(10);
      expect(got.error).toMatchObject({ code: 'LOCK_NOT_ACQUIRED', key: forced, reason: 'forced' });
    }
  });

  it('does not keep the granted keys for minHoldMs if its body never ran', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    await one.locks.acquire('b');
    let ran = false;
    const running = two.locks.run(['a', 'b'], { minHoldMs: 60_000, waitMs: 0 }, () => void (ran = true));
    await expect(running).rejects.toBeInstanceOf(LockNotAcquiredError);
    await flushPromises();
    expect(ran).toBe(false);
    expect(await world.queueLength('a')).toBe(0);
  });
});

describe('maxHoldMs of several keys', () => {
  it('starts when all of them are held', async () => {
    const world = new TestCluster();
    const { locks } = world.process();
    const busy = await locks.acquire('b');
    const running = trackPromise(
      locks.run(['a', 'b'], { maxHoldMs: 500, onLost: 'ignore' }, async (lock) => {
        await world.after(499);
        const held = lock.held;
        await world.after(2);
        return [held, lock.held];
      }),
    );
    await world.clock.advance(1_000);
    await busy.release();
    await world.clock.advance(1_000);
    expect(running.value).toEqual([true, false]);
  });
});
