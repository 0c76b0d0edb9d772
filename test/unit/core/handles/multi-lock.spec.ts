import { describe, expect, it, jest } from '@jest/globals';
import { LockConfigError, type LockManager, LockNotAcquiredError } from '../../../../lib/core/index.js';
import {
  type ClusterProcess,
  getRetainedState,
  NO_RETAINED_STATE,
  trackPromise,
  TestCluster,
} from '../../../support/backends/test-cluster.js';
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
    // The call then keeps its first key.
    jest.spyOn(network, 'inspect').mockRejectedValue(new Error('connection reset'));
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

  it('is not held after the lease of its last key, even before a timer has run', async () => {
    const world = new TestCluster();
    const [{ locks, network }, other] = [world.process({ leaseMs: 9_000 }), world.process().locks];
    const blocker = await other.acquire('b');
    const call = locks.acquire(['a', 'b']);
    await world.clock.advance(900);
    await blocker.release();
    const lock = await call;
    // Only the first renewal succeeds, which is that of the key a.
    network.fault = (request) => (request === 'renew' && network.count('renew') > 1 ? 'not sent' : 'none');
    await world.clock.advance(3_500);
    world.clock.stall(5_600);
    expect(lock.held).toBe(false);
    expect([await other.tryAcquire('a'), (await other.tryAcquire('b'))?.held]).toEqual([null, true]);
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

  it('does not wait for the withdrawals after a refusal once its signal aborts', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    await one.locks.acquire('b');
    two.network.fault = (call) => (call === 'withdraw' ? 'hangs' : 'none');
    const abort = new AbortController();
    const call = trackPromise(two.locks.acquire(['a', 'b'], { signal: abort.signal, waitMs: 0 }));
    await flushPromises();
    abort.abort();
    await flushPromises();
    expect(call.error).toBeInstanceOf(LockNotAcquiredError);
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

describe('a call for several keys that waits for one of them', () => {
  /** Lets other processes hold a key in turns. Returns a function that ends that. */
  function keepBusy(world: TestCluster, key: string, holdMs: number, processCount = 2): () => void {
    const stop = new AbortController();
    for (let count = 0; count < processCount; count += 1) {
      const { locks } = world.process({ waitMs: Infinity });
      void (async () => {
        while (!stop.signal.aborted) await locks.run(key, () => world.after(holdMs));
      })();
    }
    return () => stop.abort();
  }

  const countAcquisitions = ({ events }: ClusterProcess, key: string): number =>
    events.filter((event) => event.type === 'acquired' && event.key === key).length;

  it.each(['another', 'the same'])(
    'frees the others during a long hold in %s process, and keeps its place',
    async (where) => {
      const world = new TestCluster();
      const { locks } = world.process();
      const payout = await (where === 'another' ? world.process().locks : locks).acquire('c');
      const transfer = trackPromise(locks.acquire(['a', 'b', 'c', 'd']));
      await world.clock.advance(100);
      const later = trackPromise(world.process().locks.acquire('c'));
      await world.clock.advance(500);
      expect([await world.queueLength('a'), await world.queueLength('b')]).toEqual([0, 0]);
      await payout.release();
      await world.clock.advance(1);
      expect([transfer.value?.held, transfer.value?.keys, later.state]).toEqual([
        true,
        ['a', 'b', 'c', 'd'],
        'pending',
      ]);
      expect(await world.process().locks.tryAcquire('a')).toBeNull();
      await transfer.value?.release();
      expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
    },
  );

  it('keeps the others in a deep queue of short calls, which it rarely looks at', async () => {
    const world = new TestCluster();
    const stop = keepBusy(world, 'b', 50, 100);
    await world.clock.advance(10);
    const process = world.process();
    const inspect = jest.spyOn(process.network, 'inspect');
    const transfer = trackPromise(process.locks.acquire(['a', 'b']));
    await world.clock.advance(6_000);
    stop();
    expect([transfer.value?.waitedMs, countAcquisitions(process, 'a')]).toEqual([4_990, 1]);
    expect(inspect.mock.calls.length).toBeLessThan(10);
  });

  it('gives up the awaited key if an earlier one is busy by then, and reports no failure', async () => {
    const world = new TestCluster();
    const [other, process] = [world.process(), world.process()];
    const payout = await other.locks.acquire('b');
    const transfer = trackPromise(process.locks.acquire(['a', 'b']));
    await world.clock.advance(1_000);
    const deposit = await other.locks.acquire('a');
    await payout.release();
    await world.clock.advance(1);
    expect([transfer.state, await world.queueLength('b')]).toEqual(['pending', 0]);
    await deposit.release();
    await world.clock.advance(1);
    expect(transfer.value?.held).toBe(true);
    expect(process.events.filter(({ type }) => type === 'acquire-failed' || type === 'aborted')).toEqual([]);
  });

  it.each([
    ['can be overtaken by a later call for the same keys', ['a', 'b'], false],
    ['differs from a call for one key, which keeps its order', ['b'], true],
  ])('%s', async (_, keys, isInOrder) => {
    const world = new TestCluster();
    const { locks } = world.process();
    const payout = await locks.acquire('b');
    const calls = [0, 1, 2, 3, 4, 5, 6, 7];
    const started: number[] = [];
    for (const call of calls) {
      void locks.run(keys, () => {
        started.push(call);
        return world.after(100);
      });
      await world.clock.advance(300);
      if (call === 4) await payout.release();
    }
    await world.clock.advance(10_000);
    expect([started.toSorted(), started.join() === calls.join()]).toEqual([calls, isInOrder]);
  });

  it('outlasts a failure of the backend while it takes the others again', async () => {
    const world = new TestCluster();
    const payout = await world.process().locks.acquire('b');
    const { locks, network } = world.process();
    const transfer = trackPromise(locks.acquire(['a', 'b']));
    await world.clock.advance(1_000);
    network.fault = (call) => (call === 'attempt' ? 'not sent' : 'none');
    await payout.release();
    await world.clock.advance(3_000);
    network.fault = () => 'none';
    await world.clock.advance(3_000);
    expect(transfer.value?.held).toBe(true);
  });

  it('fails once when waitMs is over after a back-off', async () => {
    const world = new TestCluster();
    await world.process().locks.acquire('b');
    const { locks, events } = world.process();
    const transfer = trackPromise(locks.acquire(['a', 'b'], { waitMs: 1_000 }));
    await world.clock.advance(1_000);
    expect(transfer.error).toMatchObject({ code: 'LOCK_NOT_ACQUIRED', key: 'b', waitedMs: 1_000 });
    expect(events.map(({ type }) => type)).toEqual(['acquired', 'queued', 'released', 'acquire-failed']);
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });

  it.each([
    [5, 5, 1],
    [1_000, 5, 1],
    [5, 1_000, 2],
    [1_000, 1_000, 2],
  ])('gets keys that are always busy, for %i and %i ms, in %i turns', async (firstMs, secondMs, turns) => {
    const world = new TestCluster();
    const stops = [keepBusy(world, 'a', firstMs), keepBusy(world, 'b', secondMs)];
    await world.clock.advance(1);
    const process = world.process();
    const transfer = trackPromise(process.locks.run(['a', 'b'], () => countAcquisitions(process, 'a')));
    await world.clock.advance(9_000);
    for (const stop of stops) stop();
    expect(transfer).toEqual({ state: 'fulfilled', value: turns });
  });

  it('keeps the others if it has used half of its waitMs for them', async () => {
    const world = new TestCluster();
    const other = world.process().locks;
    const [deposit] = [await other.acquire('a'), await other.acquire('b')];
    trackPromise(world.process().locks.acquire(['a', 'b']));
    await world.clock.advance(10_000);
    await deposit.release();
    await world.clock.advance(5_000);
    expect(await world.queueLength('a')).toBe(1);
  });

  it('does not delay a key for each of the calls that want it', async () => {
    const world = new TestCluster();
    await world.process().locks.acquire('shop');
    const { locks } = world.process();
    for (let count = 0; count < 30; count += 1) trackPromise(locks.acquire(['a', 'shop']));
    const unrelated = trackPromise(locks.acquire(['a', 'b']));
    await world.clock.advance(500);
    expect(unrelated.state).toBe('fulfilled');
  });

  it.each<[string, (locks: LockManager, work: (ms: number) => Promise<void>) => Promise<unknown>]>([
    [
      'one long reader among short ones',
      (locks, work) =>
        Promise.all([100, 300, 500, 700, 5_000].map((ms) => locks.run('b', { mode: 'shared' }, () => work(ms)))),
    ],
    [
      'a reservation with many short runs',
      async (locks, work) => {
        await locks.reserve('b', { owner: 'ann', ttlMs: 60_000 });
        for (let run = 0; run < 50; run += 1)
          await locks.runWithReservation({ key: 'b', owner: 'ann' }, () => work(100));
      },
    ],
  ])('frees the others behind %s', async (_name, occupy) => {
    const world = new TestCluster();
    void occupy(world.process({ maxLocalHandOffs: 0 }).locks, (ms) => world.after(ms));
    await world.clock.advance(1);
    trackPromise(world.process().locks.acquire(['a', 'b']));
    await world.clock.advance(500);
    expect(await world.queueLength('a')).toBe(0);
  });

  it('leaves the key of an outer call held, and does not block its other nested calls', async () => {
    const world = new TestCluster();
    const [other, { locks }] = [world.process(), world.process()];
    const payout = await other.locks.acquire('c');
    const outer = trackPromise(
      locks.run('b', async (lock) => {
        const nest = (keys: string[]) => locks.run(keys, { reentrant: true }, () => lock.held);
        return Promise.all([nest(['a', 'b', 'c']), nest(['a', 'b']).finally(() => payout.release())]);
      }),
    );
    await world.clock.advance(1_000);
    expect(outer.value).toEqual([true, true]);
  });

  it('frees the ordinary keys of runWithReservation, whose key stays reserved', async () => {
    const world = new TestCluster();
    const [other, { locks }] = [world.process(), world.process()];
    await locks.reserve('a', { owner: 'ann', ttlMs: 60_000 });
    const payout = await other.locks.acquire('c');
    const run = trackPromise(
      locks.runWithReservation(
        { key: 'a', owner: 'ann' },
        { additionalKeys: ['b', 'c'], waitMs: 5_000 },
        ({ keys }) => keys,
      ),
    );
    await world.clock.advance(1_000);
    expect([await other.locks.tryAcquire('a'), await world.queueLength('b')]).toEqual([null, 0]);
    await payout.release();
    await world.clock.advance(1);
    expect(run.value).toEqual(['a', 'b', 'c']);
  });
});
