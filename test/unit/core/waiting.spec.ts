import { describe, expect, it } from '@jest/globals';
import { LockBackendError, LockConfigError } from '../../../lib/core/index.js';
import { type LockBackend } from '../../../lib/entries/backend.js';
import {
  FaultyNetwork,
  NO_RETAINED_STATE,
  trackPromise,
  getRetainedState,
  TestCluster,
} from '../../support/backends/test-cluster.js';
import { flushPromises } from '../../support/time/virtual-clock.js';

const LEASE = 1_000;

describe('acquiring a lock', () => {
  it('sends a last attempt when waitMs is over, because the notification may be lost', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    two.network.notifications = false;
    const lock = await one.locks.acquire('a');
    const waiting = two.locks.acquire('a', { waitMs: 200 });
    await world.clock.advance(150);
    await lock.release();
    await world.clock.advance(50);
    expect((await waiting).held).toBe(true);
  });

  it('counts the lease from the last attempt, and renews it at once if that attempt was long ago', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process({ leaseMs: LEASE }), world.process({ leaseMs: LEASE })];
    const lock = await one.locks.acquire('a');
    const waiting = two.locks.acquire('a');
    await world.clock.advance(0.4 * LEASE);
    await lock.release();
    const next = await waiting;
    expect(next.remainingMs).toBeLessThan(0.6 * LEASE);
    await world.clock.advance(1);
    expect(two.network.calls).toEqual(['attempt', 'renew']);
    expect(next.remainingMs).toBeGreaterThan(0.9 * LEASE);
  });

  it('sends one request for tryAcquire, and none when this process holds the key', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    await one.locks.acquire('a');
    expect(await two.locks.tryAcquire('a')).toBeNull();
    expect(await one.locks.tryAcquire('a')).toBeNull();
    expect(two.network.calls).toEqual(['attempt']);
    expect(one.network.calls).toEqual(['attempt']);
    expect(await world.queueLength('a')).toBe(1);
  });

  it('grants all concurrent calls of tryAcquire that can share the key', async () => {
    const { locks } = new TestCluster().process();
    const tries = ['shared', 'shared', 'exclusive', 'shared'] as const;
    const got = await Promise.all(tries.map((mode) => locks.tryAcquire('a', { mode })));
    expect(got.map((lock) => lock !== null)).toEqual([true, true, false, true]);
  });

  it.each(['at once', 'with a promise'])(
    'succeeds if the backend notifies as soon as it is told to watch (and answers %s)',
    async (how) => {
      const world = new TestCluster();
      const backend: LockBackend = how === 'at once' ? world.memory : new FaultyNetwork(world.memory);
      const claim = backend.claim.bind(backend);
      backend.claim = (request) => {
        const behind = claim(request);
        const watch: typeof behind.watch = (notify) => {
          const end = behind.watch!(notify);
          notify();
          return end;
        };
        return { ...behind, watch };
      };
      const { locks } = world.process({ backend });
      const running = trackPromise(locks.run('a', () => 'ran'));
      await world.clock.advance(100);
      expect(running.value).toBe('ran');
      expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
    },
  );

  it('rejects at once when maxWaiters callers already wait for the key', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ maxWaiters: 2 });
    await locks.acquire('a');
    const waiting = [trackPromise(locks.acquire('a')), trackPromise(locks.acquire('a'))];
    await expect(locks.acquire('a')).rejects.toThrow(/maxWaiters \(2\)/);
    await expect(locks.acquire('b')).resolves.toMatchObject({ held: true });
    expect(waiting.map(({ state }) => state)).toEqual(['pending', 'pending']);
  });

  it('works with the signal of a polyfill, which is no EventTarget', async () => {
    const { locks } = new TestCluster().process();
    const ignore = (): void => undefined;
    const signal = { aborted: false, throwIfAborted: ignore, addEventListener: ignore, removeEventListener: ignore };
    expect(await locks.run('a', { signal: signal as unknown as AbortSignal }, () => 'ran')).toBe('ran');
    expect(await locks.run('a', () => 'ran')).toBe('ran');
  });

  it('succeeds for a reader beside others, even if a writer is refused after the waitMs of the reader', async () => {
    const world = new TestCluster();
    const [other, { locks, network }] = [world.process(), world.process()];
    await other.locks.acquire('a', { mode: 'shared' });
    network.fault = () => world.after(20);
    const writer = trackPromise(locks.tryAcquire('a'));
    const readers = [20_000, 10].map((waitMs) => trackPromise(locks.acquire('a', { mode: 'shared', waitMs })));
    await world.clock.advance(50);
    expect(writer.value).toBeNull();
    expect(readers.map(({ value }) => value?.held)).toEqual([true, true]);
  });

  it('is not delayed by calls of tryAcquire in the same process', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    for (const { network } of [one, two]) network.fault = () => world.after(3);
    let turns = 0;
    const ends = world.clock.now() + 1_000;
    const takeTurns = async (): Promise<void> => {
      while (world.clock.now() < ends) await two.locks.run('a', () => world.after(100)).then(() => (turns += 1));
    };
    const tryAgain = async (): Promise<void> => {
      for (; world.clock.now() < ends; await world.after(2)) {
        void trackPromise(one.locks.tryAcquire('a').then((lock) => lock?.release()));
      }
    };
    for (const work of [takeTurns, takeTurns, tryAgain]) void work();
    await world.clock.advance(210);
    const before = turns;
    const waiter = trackPromise(one.locks.run('a', () => turns - before));
    await world.clock.advance(5_000);
    expect(waiter.value).toBeLessThanOrEqual(4);
  });

  it('does not fail because the event loop was blocked while the backend answered', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    let answer: (() => void) | undefined;
    network.fault = () => new Promise((resolve) => (answer = resolve));
    const got = trackPromise(locks.tryAcquire('a'));
    await flushPromises();
    world.clock.stall(1_400);
    // Node rings the timers that are due before it reads the answers.
    await world.clock.advance(1);
    answer!();
    await flushPromises();
    expect(got.value).toMatchObject({ held: true });
  });
});

describe('tryAcquire while a claim of its process is being withdrawn', () => {
  it.each([{ mode: { limit: 3 } }, { mode: 'shared' as const }])(
    'succeeds if it can share the key with another caller of its process ($mode)',
    async ({ mode }) => {
      const world = new TestCluster();
      const { locks, network } = world.process();
      await locks.acquire('a', { mode });
      // A shared claim takes more callers only for a short time. So the second caller has a claim of its own.
      await world.clock.advance(100);
      const second = await locks.acquire('a', { mode });
      await world.clock.advance(100);
      network.fault = () => world.after(5);
      void second.release();
      const trying = trackPromise(locks.tryAcquire('a', { mode }));
      await world.clock.advance(1_000);
      expect(trying.value?.held).toBe(true);
    },
  );

  it('asks again if an attempt fails', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    const lock = await locks.acquire('a');
    network.fault = () => world.after(5);
    void lock.release();
    const tries = [1, 2].map(() => trackPromise(locks.tryAcquire('a', { mode: 'shared' })));
    await world.clock.advance(4);
    network.fault = () => 'reply lost';
    await world.clock.advance(200);
    network.fault = () => 'none';
    await world.clock.advance(1_000);
    expect(tries.map(({ value }) => value?.held)).toEqual([true, true]);
  });
});

describe('when the outcome of a call is not known', () => {
  it.each([
    { what: 'the reply of a single try is lost', fault: 'reply lost', blockedMs: 0 },
    { what: 'there is no connection yet', fault: 'not sent', blockedMs: 0 },
    { what: 'a blocked event loop let the first call fail', fault: 'reply lost', blockedMs: 20_000 },
  ] as const)('a single try asks again if $what', async ({ fault, blockedMs }) => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    network.fault = (call) => (call === 'attempt' && network.count(call) <= 3 ? fault : 'none');
    const trying = trackPromise(locks.tryAcquire('a'));
    world.clock.stall(blockedMs);
    await world.clock.advance(900);
    expect(trying.value?.held).toBe(true);
    expect(await world.queueLength('a')).toBe(1);
  });

  it.each([{ backendTimeoutMs: undefined }, { backendTimeoutMs: 30_000 }])(
    'a single try without an answer rejects after $backendTimeoutMs ms or 1 s, and withdraws the claim that it may have left',
    async ({ backendTimeoutMs = 1_000 }) => {
      const world = new TestCluster();
      const { locks, network } = world.process();
      network.fault = (call) => (call === 'attempt' ? 'reply lost' : 'none');
      const trying = trackPromise(locks.tryAcquire('a', backendTimeoutMs === 1_000 ? {} : { backendTimeoutMs }));
      await world.clock.advance(backendTimeoutMs - 1);
      expect(trying.state).toBe('pending');
      await world.clock.advance(1);
      expect(trying.error).toBeInstanceOf(LockBackendError);
      expect(trying.error).toMatchObject({ code: 'LOCK_BACKEND', key: 'a', cause: new Error('connection reset') });
      await world.clock.advance(1_000);
      expect(await world.queueLength('a')).toBe(0);
    },
  );

  it('all waiters are rejected, whatever their waitMs, when the backend fails for a lease and for at least 5 s', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: LEASE });
    network.fault = () => 'not sent';
    const waiting = [1, 2, 3].map(() => trackPromise(locks.acquire('a', { waitMs: Infinity })));
    await world.clock.advance(4_900);
    expect(waiting.map(({ state }) => state)).toEqual(['pending', 'pending', 'pending']);
    await world.clock.advance(1_500);
    for (const { error } of waiting) expect(error).toBeInstanceOf(LockBackendError);
    expect(new Set(waiting.map(({ error }) => error)).size).toBe(3);
  });

  it.each([LEASE - 5, 4_900, 5_100])(
    'an answer that is read after the end of the lease, because of a pause of %i ms, does not count, and the attempt is repeated',
    async (pauseMs) => {
      const world = new TestCluster();
      const { locks, network } = world.process({ leaseMs: LEASE });
      let answer: () => void = () => undefined;
      const late = new Promise<void>((resolve) => (answer = resolve));
      network.fault = () => (network.calls.length === 1 ? late : 'none');
      const waiting = trackPromise(locks.acquire('a', { waitMs: 20_000 }));
      await flushPromises();
      world.clock.stall(pauseMs);
      answer();
      await world.clock.advance(100);
      expect(waiting.value?.held).toBe(true);
      expect(network.count('attempt')).toBe(2);
      expect(waiting.value?.remainingMs).toBeGreaterThan(LEASE / 2);
    },
  );

  it('a LockError of the backend is final, and the attempt is not repeated', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    network.fault = () => {
      throw new LockConfigError('the password is wrong');
    };
    await expect(locks.acquire('a')).rejects.toThrow(LockConfigError);
    expect(network.count('attempt')).toBe(1);
  });
});

describe('a waiter with a retryAfterMs longer than its lease', () => {
  it('goes on waiting when its next attempt fails', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process({ waitMs: 60_000 })] as const;
    const claim = two.network.claim.bind(two.network);
    two.network.claim = (request) => {
      const behind = claim(request);
      return {
        ...behind,
        attempt: async (options) => {
          const status = await behind.attempt(options);
          return status.held ? status : { ...status, retryAfterMs: 12_000 };
        },
      };
    };
    two.network.notifications = false;
    const first = await one.locks.acquire('a');
    const second = trackPromise(two.locks.acquire('a'));
    await flushPromises();
    two.network.fault = () => (two.network.count('attempt') === 2 ? 'not sent' : 'none');
    await world.clock.advance(12_001);
    expect([two.network.count('attempt') >= 2, second.state]).toEqual([true, 'pending']);
    await first.release();
    await world.clock.advance(13_000);
    expect(second.value?.held).toBe(true);
  });
});

describe('waitMs', () => {
  it.each([0, 1, 20])('of %i ms returns a lock or null, even if the backend needs 30 ms to answer', async (waitMs) => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    network.fault = () => world.after(30);
    const tries = [1, 2, 3].map(() => trackPromise(locks.tryAcquire('a', { waitMs })));
    await world.clock.advance(200);
    expect(tries.map(({ state }) => state)).toEqual(['fulfilled', 'fulfilled', 'fulfilled']);
    expect(tries.filter(({ value }) => value !== null)).toHaveLength(1);
  });
});
