import { describe, expect, it } from '@jest/globals';
import { LockManager, LockNotAcquiredError } from '../../../lib/core/index.js';
import { NO_RETAINED_STATE, trackPromise, getRetainedState, TestCluster } from '../../support/backends/test-cluster.js';
import { flushPromises } from '../../support/time/virtual-clock.js';

const LEASE = 1_000;

it('no body starts beside a nested one that outlives its outer call and has lost the lock', async () => {
  const world = new TestCluster();
  const { locks } = world.process({ leaseMs: LEASE });
  let isRunning = false;
  const nested = async (): Promise<void> => {
    isRunning = true;
    await world.after(5_000);
    isRunning = false;
  };
  const outer = trackPromise(locks.run('k', () => void trackPromise(locks.run('k', { reentrant: true }, nested))));
  await flushPromises();
  expect([outer.state, isRunning]).toEqual(['fulfilled', true]);
  await world.dropQueue('k');
  await world.clock.advance(LEASE);
  const next = trackPromise(locks.run('k', () => isRunning));
  await world.clock.advance(20_000);
  expect(next.value).toBe(false);
});

it('a nested lock is not held after the maxHoldMs of the outer one, even before a timer has run', async () => {
  const world = new TestCluster();
  const { locks } = world.process();
  let held: boolean[] = [];
  void trackPromise(
    locks.run('k', { maxHoldMs: 500 }, (outer) =>
      locks.run('k', { reentrant: true }, (inner) => {
        world.clock.stall(600);
        held = [outer.held, inner.held];
      }),
    ),
  );
  await flushPromises();
  expect(held).toEqual([false, false]);
});

it('maxHoldMs of a nested call for several keys does not take the key that its caller holds', async () => {
  const world = new TestCluster();
  const { locks } = world.process();
  let outerHeld: boolean | undefined;
  const call = trackPromise(
    locks.run('a', async (outer) => {
      await locks.run(['a', 'b'], { reentrant: true, maxHoldMs: 100, onLost: 'ignore' }, () => world.after(200));
      outerHeld = outer.held;
    }),
  );
  await world.clock.advance(1_000);
  expect(outerHeld).toBe(true);
  expect(call.state).toBe('fulfilled');
});

it('a caller that waits for an overrunning body after its grant still has its deadline', async () => {
  const world = new TestCluster();
  const { locks, network } = world.process();
  let open = (): void => undefined;
  const gate = new Promise<void>((resolve) => (open = resolve));
  const claim = network.claim.bind(network);
  let claims = 0;
  network.claim = (request) => {
    const made = claim(request);
    if ((claims += 1) > 1) return made;
    return { ...made, attempt: (options) => gate.then(() => made.attempt(options)) };
  };
  const patient = trackPromise(locks.run('k', { waitMs: 8_000 }, () => 'ran'));
  void trackPromise(locks.run('k', { waitMs: 0 }, () => world.after(600_000)));
  await world.clock.advance(100);
  await world.dropQueue('k');
  open();
  await world.clock.advance(60_000);
  expect(patient.state).toBe('rejected');
  expect(patient.error).toBeInstanceOf(LockNotAcquiredError);
});

/** Counts how many bodies run at once. */
function counter(world: TestCluster, forMs: number) {
  let running = 0;
  const counted = { most: 0, body: async () => undefined as void };
  counted.body = async () => {
    counted.most = Math.max(counted.most, (running += 1));
    await world.after(forMs);
    running -= 1;
  };
  return counted;
}

describe('a process does not run two bodies under one exclusive key', () => {
  it('after the backend has lost the claim of the first', async () => {
    const world = new TestCluster();
    const { locks } = world.process();
    const count = counter(world, 1_000);
    const first = trackPromise(locks.run('k', count.body));
    await world.clock.advance(100);
    await world.dropQueue('k');
    const second = trackPromise(locks.run('k', count.body));
    await world.clock.advance(20_000);
    expect(count.most).toBe(1);
    expect(first.error).toMatchObject({ code: 'LOCK_LOST' });
    expect(second.state).toBe('fulfilled');
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });

  it('unless the first has run for maxHoldMs, so that a body which never ends does not block its process', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ leaseMs: 1_000 });
    const hung = trackPromise(locks.run('k', { maxHoldMs: 2_000 }, () => new Promise(() => undefined)));
    await world.clock.advance(100);
    world.clock.stall(1_500);
    await world.clock.advance(200);
    const next = trackPromise(locks.run('k', () => 'ran'));
    await world.clock.advance(100);
    expect(next.state).toBe('pending');
    await world.clock.advance(1_000);
    expect([hung.state, next.value]).toEqual(['pending', 'ran']);
  });
});

it('a caller whose signal aborts while overdue timers ring gets no lock that nobody releases', async () => {
  const world = new TestCluster();
  const { locks } = world.process({ leaseMs: LEASE });
  const abort = new AbortController();
  const a = await locks.acquire('a');
  a.signal.addEventListener('abort', () => abort.abort(new Error('a is lost')));
  world.clock.stall(2 * LEASE);
  const b = await locks.acquire('b');
  const next = trackPromise(locks.acquire('b', { signal: abort.signal }));
  await flushPromises();
  expect(next.error).toMatchObject({ message: 'a is lost' });
  await b.release();
  await world.clock.advance(60_000);
  expect(await world.queueLength('b')).toBe(0);
});

it.each(['later', 'at once'])(
  'no body begins after its signal has aborted, if another listener of it releases the lock, and the backend answers %s',
  async (when) => {
    const world = new TestCluster();
    const locks =
      when === 'later'
        ? world.process().locks
        : new LockManager({ backend: world.memory }, { clock: world.clock, random: world.random });
    const stop = new AbortController();
    const lock = await locks.acquire('k');
    stop.signal.addEventListener('abort', () => void lock.release());
    const next = trackPromise(locks.run('k', { signal: stop.signal }, () => 'ran'));
    await flushPromises();
    stop.abort(new Error('stop'));
    await world.clock.advance(1_000);
    expect(next.value).toBeUndefined();
    expect(next.error).toMatchObject({ message: 'stop' });
    expect(getRetainedState(locks).queues).toBe(0);
  },
);

describe('a body that lost its lock in a pause of the process', () => {
  it.each(['exclusive', 'shared'] as const)(
    'has ended before the next exclusive body of its process starts (%s)',
    async (mode) => {
      const world = new TestCluster();
      const { locks } = world.process({ leaseMs: 1_000 });
      const order: string[] = [];
      const body = (name: string, ms: number) => async (): Promise<void> => {
        order.push(`${name} starts`);
        await world.after(ms);
        order.push(`${name} ends`);
      };
      const first = trackPromise(locks.run('a', { mode }, body('first', 3_000)));
      await flushPromises();
      world.clock.stall(1_500);
      const second = trackPromise(locks.run('a', body('second', 10)));
      await world.clock.advance(100);
      expect(await locks.tryAcquire('a')).toBeNull();
      await world.clock.advance(5_000);
      expect(first.error).toMatchObject({ code: 'LOCK_LOST' });
      expect(second.state).toBe('fulfilled');
      expect(order).toEqual(['first starts', 'first ends', 'second starts', 'second ends']);
    },
  );
});
