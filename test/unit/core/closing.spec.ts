import { describe, expect, it } from '@jest/globals';
import { INTERNALS } from '../../../lib/core/api/internals.js';
import { type Lock, LockBackendError, LockLostError } from '../../../lib/core/index.js';
import { onAbort } from '../../../lib/utils/abort.js';
import { flushPromises } from '../../support/virtual-clock.js';
import {
  failOnEndlessLoop,
  type FaultyNetwork,
  NO_RETAINED_STATE,
  trackPromise,
  getRetainedState,
  TestCluster,
} from '../../support/test-cluster.js';

const LEASE = 1_000;
/** After how many microtasks a test closes or drains. A release needs fewer than the last of these to settle. */
const TURNS = Array.from({ length: 30 }, (_, turns) => turns);

/** Records when withdrawals are done, which take 5 ms each, and when the backend is closed. */
function orderOfEnding(world: TestCluster, network: FaultyNetwork): string[] {
  const order: string[] = [];
  network.fault = (call) => (call === 'withdraw' ? world.after(5).then(() => void order.push('withdrawn')) : 'none');
  Object.assign(network, { close: async () => void order.push('backend closed') });
  return order;
}

async function microtasks(count: number): Promise<void> {
  for (let turn = 0; turn < count; turn += 1) await undefined;
}

describe('closing the backend', () => {
  it('waits until the claim of an attempt under way is withdrawn', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    const order = orderOfEnding(world, network);
    const { fault } = network;
    network.fault = (call) => (call === 'attempt' ? world.after(5) : fault(call));
    const got = trackPromise(locks.acquire('a'));
    await flushPromises();
    const closing = trackPromise(locks.close());
    await world.clock.advance(100);
    expect(got.error).toBeInstanceOf(LockBackendError);
    expect(closing.state).toBe('fulfilled');
    expect(order).toEqual(['withdrawn', 'backend closed']);
    expect(await world.queueLength('a')).toBe(0);
  });

  it('waits until a release under way has ended', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    const order = orderOfEnding(world, network);
    const lock = await locks.acquire('a');
    const released = trackPromise(lock.release());
    const closing = trackPromise(locks.close());
    await world.clock.advance(100);
    expect(released.value).toBe(true);
    expect(closing.state).toBe('fulfilled');
    expect(order).toEqual(['withdrawn', 'backend closed']);
  });

  it.each(['the retry of a withdrawal that failed', 'a withdrawal that waits for a renewal'])(
    'waits for %s',
    async (what) => {
      const world = new TestCluster();
      const { locks, network } = world.process({ leaseMs: 1_200 });
      const lock = await locks.acquire('a');
      if (what.startsWith('the retry')) {
        network.fault = () => (network.count('withdraw') === 1 ? 'not sent' : 'none');
      } else {
        network.fault = (call) => (call === 'renew' ? world.after(100) : 'none');
        // The renewal is sent after a third of the lease.
        await world.clock.advance(410);
      }
      void lock.release();
      const closed = trackPromise(locks.close());
      while (closed.state === 'pending') await world.clock.advance(1);
      expect(await world.queueLength('a')).toBe(0);
    },
  );
});

describe('closing a manager', () => {
  it.each([0, 1_000, 10_000, 60_000])(
    'ends within drainMs (%d) and three seconds when the backend never answers',
    async (drainMs) => {
      const world = new TestCluster();
      const [other, { locks, network }] = [world.process(), world.process({ drainMs, leaseMs: 3_600_000 })];
      await other.locks.acquire('b');
      await locks.acquire('by hand');
      const runs = [
        locks.run('a', () => world.after(1_000_000)),
        locks.run('b', { waitMs: 1_000_000 }, () => undefined),
        locks.run('c', { minHoldMs: 1_000_000 }, () => undefined),
      ].map(trackPromise);
      await flushPromises();
      network.fault = () => 'hangs';
      Object.assign(network, { close: () => new Promise(() => undefined) });
      const closing = trackPromise(locks.close());
      await world.clock.advance(drainMs + 3_000);
      expect(closing.state).toBe('fulfilled');
      expect(runs.map(({ state }) => state)).toEqual(['pending', 'rejected', 'fulfilled']);
    },
  );

  it.each([
    { fault: 'not sent', since: 'long ago' },
    { fault: 'not sent', since: 'now' },
    { fault: 'hangs', since: 'long ago' },
    { fault: 'hangs', since: 'now' },
  ] as const)(
    'ends within four seconds when no body runs on and the backend has failed ($fault since $since)',
    async ({ fault, since }) => {
      const world = new TestCluster();
      const [other, { locks, network }] = [world.process(), world.process()];
      await other.locks.acquire('busy');
      await locks.acquire('by hand');
      const untilLost = (lock: Lock): Promise<void> => new Promise((end) => onAbort(lock.signal, () => end()));
      const calls = [
        locks.run('ending', () => world.after(100)),
        locks.runAsLeader('leader', untilLost),
        ...Array.from({ length: 5 }, () => locks.run('busy', () => undefined)),
      ];
      await flushPromises();
      network.fault = () => fault;
      const ends = [...calls, locks.run('new', () => undefined)].map(trackPromise);
      await world.clock.advance(since === 'now' ? 10 : 5_000);
      const closing = trackPromise(locks.close());
      await world.clock.advance(4_000);
      expect(closing.state).toBe('fulfilled');
      await world.clock.advance(10_000);
      expect(ends.filter(({ state }) => state === 'pending')).toEqual([]);
      expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
    },
  );

  it('serves a caller whose answer arrives while the event loop is blocked', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    let answer = (): void => undefined;
    const reply = new Promise<void>((resolve) => (answer = resolve));
    network.fault = (call) => (call === 'attempt' ? reply : 'none');
    const running = trackPromise(locks.run('a', () => 'ran'));
    await flushPromises();
    void locks.close();
    await flushPromises();
    world.clock.stall(1_500);
    // Node rings the timers that are due before it reads the answers.
    await world.clock.advance(0);
    answer();
    await world.clock.advance(100);
    expect(running.value).toBe('ran');
  });

  it('hands no key to a waiter when it takes the locks after drainMs, even if the backend answers at once', async () => {
    const world = new TestCluster();
    const { locks, events } = world.process({ backend: world.memory, maxLocalHandOffs: 0, drainMs: LEASE });
    const mode = 'shared';
    await locks.acquire('a', { mode });
    const waiting = [trackPromise(locks.acquire('a')), trackPromise(locks.acquire('a', { mode }))];
    await flushPromises();
    const before = events.length;
    void locks.close();
    await world.clock.advance(LEASE);
    expect(waiting.map(({ state }) => state)).toEqual(['rejected', 'rejected']);
    expect(events.slice(before).map(({ type }) => type)).toEqual(['acquire-failed', 'acquire-failed', 'lost']);
  });

  it('rejects with the error of the backend if closing the backend fails', async () => {
    const { locks, network } = new TestCluster().process();
    const own = new Error('could not close');
    Object.assign(network, { close: () => Promise.reject(own) });
    await expect(locks.close()).rejects.toBe(own);
  });

  it('lets a body run to its end, at any moment after the lock was handed over to it', async () => {
    for (const turns of TURNS) {
      const world = new TestCluster();
      const { locks } = world.process();
      const holder = await locks.acquire('a');
      const body = async (lock: Lock): Promise<string> => {
        await world.after(10);
        return lock.signal.aborted ? 'interrupted' : 'to its end';
      };
      const running = trackPromise(locks.run('a', body));
      await flushPromises();
      void holder.release();
      await microtasks(turns);
      const closing = trackPromise(locks.close());
      await world.clock.advance(LEASE);
      const ended = { running: { value: 'to its end' }, closing: { state: 'fulfilled' } };
      expect({ turns, running, closing }).toMatchObject({ turns, ...ended });
    }
  });
});

describe('draining a manager', () => {
  it('resolves when the calls have ended that had begun, and serves later ones like any other', async () => {
    const world = new TestCluster();
    const [other, { locks }] = [world.process(), world.process()];
    const holders = [await other.locks.acquire('a'), await other.locks.acquire('b')];
    const begun = [locks.run('a', () => 'one'), locks.run(['a', 'b'], () => 'several')].map(trackPromise);
    await flushPromises();
    const draining = trackPromise(locks.drain());
    const later = trackPromise(locks.run('a', { waitMs: Infinity }, () => world.after(LEASE).then(() => 'later')));
    await flushPromises();
    expect([draining.state, later.state]).toEqual(['pending', 'pending']);
    for (const holder of holders) await holder.release();
    await world.clock.advance(100);
    expect(begun).toMatchObject([{ value: 'one' }, { value: 'several' }]);
    expect(draining.state).toBe('fulfilled');
    await world.clock.advance(LEASE);
    expect(later.value).toBe('later');
  });

  it('resolves although the application goes on calling, and closes after drainMs', async () => {
    const world = new TestCluster();
    const { locks } = world.process();
    const calls: { readonly state: string }[] = [];
    const call = (): void => {
      calls.push(trackPromise(locks.run(`key ${calls.length}`, () => world.after(100))));
      if (calls.length < 1_000) void world.after(50).then(call);
    };
    call();
    const draining = trackPromise(locks.drain());
    await world.clock.advance(200);
    expect(draining.state).toBe('fulfilled');
    const closing = trackPromise(locks.close());
    await world.clock.advance(9_700);
    expect([closing.state, calls.filter(({ state }) => state === 'rejected')]).toEqual(['pending', []]);
    await world.clock.advance(1_000);
    expect(closing.state).toBe('fulfilled');
  });

  it('also waits for the work that it is given, until drainMs is over', async () => {
    const world = new TestCluster();
    const [one, other] = [world.process({ drainMs: LEASE }), world.process({ drainMs: LEASE })];
    const ends = [
      one.locks[INTERNALS].drain(world.after(100)),
      other.locks[INTERNALS].drain(world.after(2 * LEASE)),
    ].map(trackPromise);
    await world.clock.advance(99);
    expect(ends.map(({ state }) => state)).toEqual(['pending', 'pending']);
    await world.clock.advance(1);
    expect(ends.map(({ state }) => state)).toEqual(['fulfilled', 'pending']);
    await world.clock.advance(LEASE);
    expect(ends.map(({ state }) => state)).toEqual(['fulfilled', 'fulfilled']);
  });

  it('gives a caller all of drainMs that comes at the end of the time in which requests may still arrive', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ drainMs: LEASE });
    void locks[INTERNALS].drain(undefined, 500);
    await world.clock.advance(499);
    const late = trackPromise(locks.run('a', () => world.after(LEASE).then(() => 'done')));
    const tooLong = trackPromise(locks.run('b', () => world.after(LEASE + 10)));
    await world.clock.advance(LEASE + 20);
    expect([late.value, tooLong.error]).toEqual(['done', expect.any(LockLostError)]);
  });

  it('does not wait for callers of acquire or for those without a limit, unless a body needs their lock', async () => {
    const world = new TestCluster();
    const [other, { locks }] = [world.process(), world.process()];
    const [holder, inner] = [await other.locks.acquire('a'), await other.locks.acquire('b')];
    const waiting = [
      trackPromise(locks.run('a', { waitMs: Infinity }, () => 'never')),
      trackPromise(locks.acquire('a')),
    ];
    const body = trackPromise(
      locks.run('body', async () => (await locks.acquire('b', { waitMs: Infinity })).release()),
    );
    await flushPromises();
    const closing = trackPromise(locks.close());
    await flushPromises();
    expect([...waiting, body, closing].map(({ state }) => state)).toEqual(Array(4).fill('pending'));
    await inner.release();
    await world.clock.advance(100);
    expect([body.value, closing.state]).toEqual([true, 'fulfilled']);
    for (const { error } of waiting) expect(error).toBeInstanceOf(LockBackendError);
    await holder.release();
  });

  it('hands a key to its own callers first, because they have little time left', async () => {
    const world = new TestCluster();
    const [other, { locks }] = [world.process(), world.process()];
    const order: string[] = [];
    for (const [name, each] of Object.entries({ leaves: locks, stays: other.locks })) {
      for (let n = 0; n < 5; n += 1) void each.run('a', () => world.after(60).then(() => order.push(name)));
    }
    await flushPromises();
    void locks.drain();
    await world.clock.advance(2_000);
    expect(order).toEqual([...Array<string>(5).fill('leaves'), ...Array<string>(5).fill('stays')]);
  });

  it('lets callers of run wait until drainMs is over, as long as the backend answers them', async () => {
    const world = new TestCluster();
    const [other, { locks, network }] = [world.process(), world.process()];
    const holders = [await other.locks.acquire('a'), await other.locks.acquire('b')];
    const [served, unanswered] = ['a', 'b'].map((key) => trackPromise(locks.run(key, () => 'served')));
    await flushPromises();
    const draining = trackPromise(locks.drain());
    await world.clock.advance(8_000);
    await holders[0]!.release();
    await world.clock.advance(100);
    expect([served!.value, unanswered!.state, draining.state]).toEqual(['served', 'pending', 'pending']);
    network.fault = () => 'hangs';
    await world.clock.advance(1_900);
    expect(unanswered!.error).toBeInstanceOf(LockBackendError);
  });

  it('starts no body under a lock that the backend no longer renews', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: 10 * LEASE, drainMs: 60 * LEASE });
    const running = trackPromise(locks.run('a', () => world.after(9 * LEASE)));
    await flushPromises();
    void locks.drain();
    network.fault = () => 'hangs';
    let started = false;
    const next = trackPromise(locks.run('a', { waitMs: 20 * LEASE }, () => void (started = true)));
    await world.clock.advance(40 * LEASE);
    expect(running.state).toBe('fulfilled');
    expect([started, next.error]).toEqual([false, expect.any(LockBackendError)]);
  });

  it('releases the lock after an outage of two seconds', async () => {
    const world = new TestCluster();
    const [other, { locks, network }] = [world.process(), world.process()];
    const running = trackPromise(locks.run('a', () => world.after(100)));
    await flushPromises();
    network.fault = () => 'not sent';
    void locks.close();
    await world.clock.advance(2_000);
    network.fault = () => 'none';
    await world.clock.advance(1_500);
    expect(running.state).toBe('fulfilled');
    expect(await other.locks.tryAcquire('a')).not.toBeNull();
  });

  it('rejects all waiters and takes all locks after drainMs, even if the manager is not closed', async () => {
    const world = new TestCluster();
    const [other, { locks }] = [world.process(), world.process({ drainMs: LEASE })];
    await other.locks.acquire('a');
    const byHand = await locks.acquire('b');
    const waiting = trackPromise(locks.run('a', () => 'never'));
    const running = trackPromise(locks.run('c', (lock) => world.after(2 * LEASE).then(() => lock.assertHeld())));
    await flushPromises();
    const draining = trackPromise(locks.drain());
    await world.clock.advance(LEASE - 1);
    expect([waiting.state, draining.state, byHand.held]).toEqual(['pending', 'pending', true]);
    await world.clock.advance(1);
    expect([waiting.error, draining.state]).toEqual([expect.any(LockBackendError), 'fulfilled']);
    expect(byHand.signal.reason).toMatchObject({ reason: 'closed' });
    await world.clock.advance(LEASE);
    expect(running.error).toMatchObject({ code: 'LOCK_LOST', reason: 'closed' });
  });
});

describe('a call that begins during a drain', () => {
  async function startDraining() {
    const world = new TestCluster();
    const [other, { locks }] = [world.process(), world.process({ drainMs: 10 * LEASE })];
    void locks.drain();
    await world.clock.advance(9 * LEASE);
    return { world, other: other.locks, locks };
  }

  it('keeps its lock for drainMs from its own start', async () => {
    const { world, locks } = await startDraining();
    const calls = [9, 11].map((leases) => trackPromise(locks.run(`key ${leases}`, () => world.after(leases * LEASE))));
    await world.clock.advance(11 * LEASE);
    expect(calls).toMatchObject([{ state: 'fulfilled' }, { error: { code: 'LOCK_LOST', reason: 'closed' } }]);
  });

  it('waits for a busy key for drainMs from its own start', async () => {
    const { world, other, locks } = await startDraining();
    const [first] = await Promise.all([other.acquire('a'), other.acquire('b')]);
    const calls = ['a', 'b'].map((key) => trackPromise(locks.run(key, { waitMs: 100 * LEASE }, () => key)));
    await world.clock.advance(9 * LEASE);
    void first.release();
    await world.clock.advance(2 * LEASE);
    expect(calls).toMatchObject([{ value: 'a' }, { error: expect.any(LockBackendError) }]);
  });

  it('fails within 3 s if the backend is down while the shutdown hooks run', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ drainMs: 60_000 });
    await locks[INTERNALS].waitForRunningCalls();
    network.fault = () => 'hangs';
    await world.clock.advance(100);
    const call = trackPromise(locks.run('a', { waitMs: 60_000 }, () => 'ran'));
    await world.clock.advance(3_000);
    expect(call.error).toBeInstanceOf(LockBackendError);
  });

  it('does not start beside a body that has lost its lock after drainMs', async () => {
    const { world, locks } = await startDraining();
    void trackPromise(locks.run('a', () => world.after(20 * LEASE)));
    await world.clock.advance(11 * LEASE);
    const next = trackPromise(locks.run('a', () => 'ran'));
    await world.clock.advance(LEASE);
    expect(next.state).toBe('pending');
  });
});

describe('closing a manager inside a body', () => {
  it('takes the lock after drainMs if the body waits for the manager to close', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ drainMs: LEASE });
    const running = trackPromise(locks.run('a', () => locks.close()));
    await world.clock.advance(LEASE - 1);
    expect(running.state).toBe('pending');
    await world.clock.advance(1);
    expect(running.error).toMatchObject({ code: 'LOCK_LOST', reason: 'closed' });
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });
});

describe('a lock whose manager closes before minHoldMs is over', () => {
  const MIN_HOLD = 5_000;

  it.each([
    { how: 'granted by a notification long after the attempt', local: false },
    { how: 'handed over by another caller of its process', local: true },
  ])('keeps the key until minHoldMs is over when it was $how', async ({ local }) => {
    const world = new TestCluster();
    const [one, two, three] = [world.process(), world.process(), world.process()];
    const holder = await (local ? two : one).locks.acquire('job', { leaseMs: MIN_HOLD });
    let startedAt = NaN;
    const job = (): void => void (startedAt = world.clock.now());
    const running = trackPromise(two.locks.run('job', { leaseMs: LEASE, minHoldMs: MIN_HOLD }, job));
    await world.clock.advance(0.4 * MIN_HOLD);
    await holder.release();
    const closing = trackPromise(two.locks.close());
    const next = three.locks.acquire('job', { waitMs: Infinity }).then(() => world.clock.now());
    await world.clock.advance(4 * MIN_HOLD);
    expect(running.state).toBe('fulfilled');
    expect(closing.state).toBe('fulfilled');
    expect((await next) - startedAt).toBeGreaterThanOrEqual(MIN_HOLD);
  });
});

it.each([
  { acceptMs: 0, answerMs: 0 },
  { acceptMs: 0, answerMs: 5 },
  { acceptMs: 1_250, answerMs: 0 },
  { acceptMs: 1_250, answerMs: 5 },
])(
  'a close after drain serves a later call without a storm of requests, even if the backend was silent when the drain began (acceptMs: $acceptMs, answers after $answerMs ms)',
  async ({ acceptMs, answerMs }) => {
    const world = new TestCluster();
    const [other, { locks, network }] = [world.process(), world.process()];
    failOnEndlessLoop(world);
    const holder = await other.locks.acquire('k');
    void trackPromise(locks.run('k', () => 'begun'));
    await flushPromises();
    network.fault = () => 'hangs';
    const draining = trackPromise(locks[INTERNALS].drain(undefined, acceptMs));
    await world.clock.advance(1_300);
    expect(draining.state).toBe('fulfilled');
    network.fault = () => (answerMs === 0 ? 'none' : world.after(answerMs));
    const later = trackPromise(locks.run('k', () => 'later'));
    await world.clock.advance(20);
    const before = network.calls.length;
    void trackPromise(locks.close());
    await world.clock.advance(1_000);
    expect(later.error).toBeUndefined();
    expect(network.calls.length - before).toBeLessThan(10);
    await holder.release();
    // The claim whose attempt hangs is withdrawn after 5 s.
    await world.clock.advance(6_000);
    expect(later.value).toBe('later');
  },
);
