import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type Clock } from '../../../../lib/utils/clock.js';
import { isLockError, LockManager } from '../../../../lib/core/index.js';
import {
  type Fault,
  type FaultyNetwork,
  trackPromise,
  type ClusterProcess,
  TestCluster,
} from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';

const LEASE = 1_000;

/** Delays notifications until the returned function is called. */
function delayNotifications(network: FaultyNetwork): () => void {
  const delayed: (() => void)[] = [];
  const claim = network.claim.bind(network);
  network.claim = (request) => {
    const behind = claim(request);
    return { ...behind, watch: (notify) => behind.watch!((status) => delayed.push(() => notify(status))) };
  };
  return () => delayed.splice(0).forEach((deliver) => deliver());
}

describe('a notification that grants a claim', () => {
  it('starts the lease at the last attempt that was answered, not at a later one that failed', async () => {
    const world = new TestCluster();
    const [one, two, three] = [0, 1, 2].map(() => world.process({ leaseMs: LEASE })) as [
      ClusterProcess,
      ClusterProcess,
      ClusterProcess,
    ];
    const first = await one.locks.acquire('a');
    const second = trackPromise(two.locks.acquire('a', { waitMs: Infinity }));
    await flushPromises();
    // From here on requests fail, and notifications still arrive.
    two.network.fault = () => 'not sent';
    await world.clock.advance(LEASE / 2 + 1);
    expect(two.network.count('attempt')).toBeGreaterThan(1);
    await first.release();
    await flushPromises();
    expect(second.value?.held).toBe(true);
    const third = trackPromise(three.locks.acquire('a', { waitMs: Infinity }));
    for (let elapsed = 0; third.state === 'pending' && elapsed < 2 * LEASE; elapsed += 1) {
      expect(second.value?.held && third.value?.held).toBeFalsy();
      await world.clock.advance(1);
    }
    expect(second.value?.held).toBe(false);
    expect(third.value?.held).toBe(true);
  });

  it('is ignored if it is about an earlier stay in the queue', async () => {
    const world = new TestCluster();
    const [one, two, three] = [
      world.process({ leaseMs: LEASE }),
      world.process({ leaseMs: LEASE }),
      world.process({ leaseMs: 10 * LEASE }),
    ];
    const deliverNotifications = delayNotifications(two.network);
    const first = await one.locks.acquire('a');
    const second = trackPromise(two.locks.acquire('a', { waitMs: Infinity }));
    await flushPromises();
    const third = trackPromise(three.locks.acquire('a', { waitMs: Infinity }));
    await flushPromises();
    // The second claim is granted, and its notification is delayed. After a stall of one lease the third is granted.
    await first.release();
    world.clock.stall(LEASE + 1);
    await three.locks.inspect('a');
    await flushPromises();
    expect(third.value?.held).toBe(true);
    // The second claim attempts again and joins the back of the queue. Only then the notification of its grant arrives.
    await world.clock.advance(1);
    expect(two.network.count('attempt')).toBe(2);
    deliverNotifications();
    await flushPromises();
    expect(second.state).toBe('pending');
    expect(third.value?.held).toBe(true);
  });
});

describe('a caller with a limit, beside a body that has lost its lock', () => {
  it('has a lock that is held, although another caller has to wait for that body', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: LEASE });
    const mode = { limit: 2 };
    let end!: () => void;
    const overrun = trackPromise(locks.run('a', { mode }, () => new Promise<void>((resolve) => (end = resolve))));
    await flushPromises();
    network.fault = () => 'not sent';
    await world.clock.advance(LEASE);
    network.fault = () => 'none';
    const first = trackPromise(locks.tryAcquire('a', { mode }).then((lock) => lock?.held));
    const second = trackPromise(locks.acquire('a', { mode }));
    await flushPromises();
    expect([first.value, second.state]).toEqual([true, 'pending']);
    end();
    await world.clock.advance(LEASE);
    expect([overrun.state, second.value?.held]).toEqual(['rejected', true]);
  });
});

describe('a process whose clocks are unreliable', () => {
  it('sees its lease end before another process acquires the key, after a sleep too short to be noticed and on a slow clock', async () => {
    const world = new TestCluster();
    const leaseMs = 10_000;
    const marginMs = 102;
    let sleptMs = 0;
    const slow: Clock = {
      now: () => 0.99 * (world.clock.now() - sleptMs),
      wall: () => 0.99 * world.clock.wall(),
      setTimeout: (ring, delayMs) => world.clock.setTimeout(ring, delayMs),
      setImmediate: (callback) => world.clock.setImmediate(callback),
    };
    const sleeper = new LockManager({ backend: world.memory, leaseMs }, { clock: slow, random: world.random });
    const { locks } = world.process({ leaseMs });
    const lock = await sleeper.acquire('a');
    sleptMs = marginMs - 2;
    world.clock.stall(leaseMs - 1);
    expect(await locks.tryAcquire('a')).toBeNull();
    world.clock.stall(2);
    expect(await locks.tryAcquire('a')).not.toBeNull();
    expect(lock.held).toBe(false);
  });

  it('acquires several keys if the wall clock jumps while the first of them is renewed', async () => {
    const world = new TestCluster();
    const [other, { locks, network }] = [world.process(), world.process({ leaseMs: LEASE })];
    const busy = await other.locks.acquire('b');
    network.fault = (call) => (call === 'renew' ? world.after(20) : 'none');
    const running = trackPromise(locks.run(['a', 'b'], () => 'ran'));
    while (network.count('renew') === 0) await world.clock.advance(1);
    world.clock.suspend(200);
    await busy.release();
    await world.clock.advance(100);
    expect(running.value).toBe('ran');
  });

  it('acquires a key with tryAcquire if its own holder lost the lease in a stall', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: LEASE });
    const lock = await locks.acquire('a');
    world.clock.stall(5 * LEASE);
    const tried = await locks.tryAcquire('a');
    expect(tried?.held).toBe(true);
    expect(lock.held).toBe(false);
    expect(network.count('attempt')).toBe(2);
  });
});

describe('renewals that fail', () => {
  it('do not affect a lock if a later renewal has succeeded', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: LEASE });
    const lock = await locks.acquire('a');
    let fail: () => void = () => undefined;
    const late = new Promise<void>((_, reject) => (fail = () => reject(new Error('late'))));
    network.fault = (call) => (call === 'renew' && network.count('renew') === 1 ? late : 'none');
    await world.clock.advance(0.8 * LEASE);
    expect(network.count('renew')).toBeGreaterThan(1);
    fail();
    await world.clock.advance(10 * LEASE);
    expect(lock.held).toBe(true);
    expect(lock.signal.aborted).toBe(false);
  });
});

describe('a claim that was granted a moment ago', () => {
  /** The first renewal of this lease is due after 40 ms, which is within the time for hand-offs. */
  const leaseMs = 120;
  const troubles: [string, (world: TestCluster, network: FaultyNetwork) => Promise<void> | void][] = [
    ['a renewal is in flight', (world, network) => renewWith('hangs', world, network)],
    ['a renewal has failed', (world, network) => renewWith('not sent', world, network)],
    ['the wall clock has jumped', ({ clock }) => clock.suspend(LEASE)],
  ];

  async function renewWith(fault: Fault, { clock }: TestCluster, network: FaultyNetwork): Promise<void> {
    network.fault = (call) => (call === 'renew' ? fault : 'none');
    await clock.advance(40);
    expect(network.count('renew')).toBe(1);
  }

  it.each(troubles)('is not handed to the next caller if %s', async (_trouble, causeTrouble) => {
    const world = new TestCluster();
    const { locks, network, events } = world.process({ leaseMs });
    const first = await locks.acquire('a');
    const second = trackPromise(locks.acquire('a'));
    await causeTrouble(world, network);
    void first.release();
    await world.clock.advance(2 * leaseMs);
    expect(second.value?.fencingToken).toBeGreaterThan(first.fencingToken);
    expect(events.map(({ type }) => type)).not.toContain('handed-off');
  });

  it.each(troubles)('is not shared with the next reader if %s', async (_trouble, causeTrouble) => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs });
    await locks.acquire('a', { mode: 'shared' });
    await causeTrouble(world, network);
    await locks.acquire('a', { mode: 'shared' });
    expect(await world.queueLength('a')).toBe(2);
  });
});

describe('a lease that ends between two statements', () => {
  const unhandled: unknown[] = [];
  const collect = (reason: unknown): void => void unhandled.push(reason);
  beforeAll(() => void process.on('unhandledRejection', collect));
  afterAll(() => void process.off('unhandledRejection', collect));

  it.each(Array.from({ length: 25 }, (_, reading) => ({ reading })))(
    'causes nothing worse than a LockError, at reading $reading of the clock after the answer',
    async ({ reading }) => {
      const world = new TestCluster();
      let readings = Infinity;
      const clock: Clock = {
        now: () => {
          if ((readings -= 1) === 0) world.clock.stall(LEASE + 1);
          return world.clock.now();
        },
        wall: () => world.clock.wall(),
        setTimeout: (ring, delayMs) => world.clock.setTimeout(ring, delayMs),
        setImmediate: (callback) => world.clock.setImmediate(callback),
      };
      const claim = world.memory.claim.bind(world.memory);
      world.memory.claim = (request) => {
        const behind = claim(request);
        const attempt: typeof behind.attempt = (options) => {
          const status = behind.attempt(options);
          readings = reading + 1;
          return status;
        };
        return { ...behind, attempt };
      };
      const locks = new LockManager(
        { backend: world.memory, leaseMs: LEASE, waitMs: 0 },
        { clock, random: world.random },
      );
      const running = locks
        .run('a', { minHoldMs: LEASE / 2 }, async (lock) => lock.held)
        .catch((error: unknown) => error);
      await world.clock.advance(20 * LEASE);
      const ran = await running;
      expect(ran === true || isLockError(ran)).toBe(true);
      expect(unhandled).toEqual([]);
      await locks.close();
    },
  );

  it('does not keep a caller whose signal aborts waiting for the backend to confirm it', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    network.fault = (call) => (call === 'renew' ? 'hangs' : world.after(10));
    const abort = new AbortController();
    const call = trackPromise(locks.run('a', { signal: abort.signal }, () => 'ran'));
    await flushPromises();
    world.clock.suspend(LEASE);
    await world.clock.advance(10);
    expect([call.state, network.count('renew')]).toEqual(['pending', 1]);
    abort.abort(new Error('gone'));
    await flushPromises();
    expect(call.error).toBe(abort.signal.reason);
  });

  it.each(['a', ['a', 'b']])('lets a call fail if the backend is silent about it: %j', async (keys) => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: 60 * LEASE });
    network.fault = (call) => (call === 'renew' ? 'hangs' : 'none');
    locks.subscribe(({ type, key }) => {
      if (type === 'acquired' && key === [keys].flat().at(-1)) world.clock.suspend(LEASE);
    });
    const call = trackPromise(locks.run(keys, () => 'ran'));
    await world.clock.advance(10_000);
    expect(call.error).toMatchObject({ code: 'LOCK_BACKEND' });
  });
});
