import { describe, expect, it } from '@jest/globals';
import { INTERNALS } from '../../../../lib/core/api/internals.js';
import { type Lock, LockLostError, LockManager, type RunOptions } from '../../../../lib/core/index.js';
import type { LockBackend } from '../../../../lib/entries/backend.js';
import {
  FaultyNetwork,
  getRetainedState,
  NO_RETAINED_STATE,
  TestCluster,
  trackPromise,
} from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';

const LEASE = 1_000;

/** Returns a process whose renewals reach the backend, although it gets no responses. So only it sees the lease end. */
function setUp({ hasSessions = false, acceptsLateRenewals = false } = {}) {
  const world = new TestCluster();
  const { locks, network, events } = world.process({ leaseMs: LEASE, drainMs: 0 });
  network.hasSessions = hasSessions;
  network.acceptsLateRenewals = acceptsLateRenewals;
  const other = world.process({ leaseMs: LEASE, waitMs: Infinity }).locks;
  const startBody = async (options: RunOptions = {}) => {
    const [started, ended] = [createDeferred<Lock>(), createDeferred<void>()];
    const call = trackPromise(
      locks.run('a', options, (lock) => {
        started.resolve(lock);
        return ended.promise;
      }),
    );
    const lock = await started.promise;
    return { lock, call, end: ended.resolve };
  };
  const expireLease = async (lock: Lock): Promise<void> => {
    network.fault = (call) => (call === 'renew' ? 'reply lost' : 'none');
    await world.clock.advance(LEASE);
    network.fault = () => 'none';
    expect(lock.signal.reason).toMatchObject({ reason: 'lease-expired' });
  };
  const dropQueue = (): Promise<void> => world.dropQueue('a');
  return { clock: world.clock, locks, network, events, other, startBody, expireLease, dropQueue };
}

function createDeferred<T>(): { promise: Promise<T>; resolve: (value: T) => void } {
  let resolve!: (value: T) => void;
  return { promise: new Promise<T>((done) => (resolve = done)), resolve };
}

describe.each([{ hasSessions: false }, { hasSessions: true }, { acceptsLateRenewals: true }])(
  'a lease that has ended only in the view of its process (%j)',
  (kind) => {
    it('leaves the key with the body until the body ends', async () => {
      const { clock, locks, other, startBody, expireLease } = setUp(kind);
      const { lock, call, end } = await startBody();
      const next = trackPromise(other.acquire('a'));
      await expireLease(lock);
      await clock.advance(LEASE / 2);
      expect([next.state, lock.held]).toEqual(['pending', false]);
      end();
      await clock.advance(0);
      expect(next.state).toBe('fulfilled');
      expect(call.error).toBeInstanceOf(LockLostError);
      expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
    });

    it('leaves the key with a lock from acquire() until its release', async () => {
      const { clock, locks, other, expireLease } = setUp(kind);
      const lock = await locks.acquire('a');
      await expireLease(lock);
      const [next, local] = [trackPromise(other.acquire('a')), trackPromise(locks.tryAcquire('a'))];
      await clock.advance(LEASE / 2);
      expect([next.state, local.value]).toEqual(['pending', null]);
      expect(await lock.release()).toBe(false);
      await clock.advance(0);
      expect(next.state).toBe('fulfilled');
      expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
    });

    it('ends the call only when the key is free', async () => {
      const { clock, network, startBody, expireLease } = setUp(kind);
      const { lock, call, end } = await startBody();
      await expireLease(lock);
      const response = createDeferred<void>();
      network.fault = (request) => (request === 'withdraw' ? response.promise : 'none');
      end();
      await clock.advance(10);
      expect(call.state).toBe('pending');
      response.resolve();
      await clock.advance(0);
      expect(call.state).toBe('rejected');
    });

    it('leaves a shared key until its last reader ends', async () => {
      const { clock, locks, other, startBody, expireLease } = setUp(kind);
      const { lock, end } = await startBody({ mode: 'shared' });
      const second = await locks.acquire('a', { mode: 'shared' });
      const next = trackPromise(other.acquire('a'));
      await expireLease(lock);
      end();
      await clock.advance(LEASE / 2);
      expect(next.state).toBe('pending');
      await second.release();
      await clock.advance(0);
      expect(next.state).toBe('fulfilled');
    });

    it('makes release return false for each of its readers', async () => {
      const { locks, expireLease } = setUp(kind);
      const readers = [await locks.acquire('a', { mode: 'shared' }), await locks.acquire('a', { mode: 'shared' })];
      await expireLease(readers[0]!);
      for (const reader of readers) expect(await reader.release()).toBe(false);
    });

    it('frees a key that only minHoldMs keeps locked', async () => {
      const { clock, locks, network, other } = setUp(kind);
      await locks.run('a', { minHoldMs: LEASE }, () => undefined);
      network.fault = (call) => (call === 'renew' ? 'reply lost' : 'none');
      await clock.advance(LEASE - 1);
      expect(await other.tryAcquire('a')).not.toBeNull();
    });

    it('leaves nothing behind if a listener of the loss releases the lock at once', async () => {
      const { locks, expireLease } = setUp(kind);
      const lock = await locks.acquire('a');
      lock[INTERNALS].onEnd(() => void lock.release());
      await expireLease(lock);
      expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
    });

    it('hands the key on at maxHoldMs', async () => {
      const { clock, other, startBody, expireLease } = setUp(kind);
      const { lock } = await startBody({ maxHoldMs: 1.25 * LEASE });
      const next = trackPromise(other.acquire('a'));
      await expireLease(lock);
      await clock.advance(0.25 * LEASE - 1);
      expect(next.state).toBe('pending');
      await clock.advance(1);
      expect(next.state).toBe('fulfilled');
    });

    it('hands the key on at a forced release', async () => {
      const { other, startBody, expireLease } = setUp(kind);
      await expireLease((await startBody()).lock);
      await other.forceRelease('a', { claim: (await other.inspect('a')).holders[0]!.claim });
      expect(await other.tryAcquire('a')).not.toBeNull();
    });

    it('leaves the key with the body at the close', async () => {
      const { clock, locks, network, other, startBody, expireLease } = setUp(kind);
      await expireLease((await startBody()).lock);
      const closed = trackPromise(locks.close());
      await clock.advance(10);
      expect([closed.state, network.count('withdraw')]).toEqual(['fulfilled', 0]);
      expect(await other.tryAcquire('a')).toBeNull();
    });

    it('sends nothing to the closed backend if the body ends after the close', async () => {
      const { clock, locks, network, startBody, expireLease } = setUp(kind);
      const { lock, call, end } = await startBody();
      await expireLease(lock);
      await Promise.all([locks.close(), clock.advance(10)]);
      end();
      await clock.advance(0);
      expect([call.error, network.count('withdraw')]).toEqual([expect.any(LockLostError), 0]);
    });

    it('sends no withdrawal if the close is the first to notice it', async () => {
      const { clock, locks, network, startBody } = setUp(kind);
      await startBody();
      clock.stall(LEASE - 1);
      const closed = trackPromise(locks.close());
      await clock.advance(10);
      expect([closed.state, network.count('withdraw')]).toEqual(['fulfilled', 0]);
    });
  },
);

describe('a lapsed claim on a backend that accepts late renewals', () => {
  const kind = { acceptsLateRenewals: true };

  it.each(['none', 'reply lost'] as const)('keeps the key for as long as the body runs (fault: %s)', async (fault) => {
    const { clock, locks, network, other, startBody, expireLease } = setUp(kind);
    const { lock, call, end } = await startBody();
    const next = trackPromise(other.acquire('a'));
    await expireLease(lock);
    network.fault = (request) => (request === 'renew' ? fault : 'none');
    await clock.advance(20 * LEASE);
    expect([next.state, lock.held]).toEqual(['pending', false]);
    end();
    await clock.advance(0);
    expect([next.state, call.error]).toEqual(['fulfilled', expect.any(LockLostError)]);
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });

  it('is renewed at once, because the backend may be about to let it expire', async () => {
    const { clock, other, startBody } = setUp(kind);
    const { lock } = await startBody();
    clock.stall(LEASE - 2);
    await clock.advance(5 * LEASE);
    expect([lock.held, await other.tryAcquire('a')]).toEqual([false, null]);
  });

  it('is reported as kept once, and never as renewed', async () => {
    const { clock, locks, events, startBody, expireLease } = setUp(kind);
    const keptKeys: string[] = [];
    locks[INTERNALS].addObserver({ onKeptAfterLoss: (key) => keptKeys.push(key) });
    await expireLease((await startBody()).lock);
    await clock.advance(5 * LEASE);
    expect(keptKeys).toEqual(['a']);
    expect(events.map(({ type }) => type)).not.toContain('renewed');
  });

  it('is no longer renewed when the backend has lost it', async () => {
    const { clock, network, startBody, expireLease, dropQueue } = setUp(kind);
    await expireLease((await startBody()).lock);
    await dropQueue();
    const renewals = network.count('renew');
    await clock.advance(5 * LEASE);
    expect([network.count('renew'), network.count('attempt')]).toEqual([renewals + 1, 1]);
  });

  it('is no longer renewed after the close', async () => {
    const { clock, locks, other, startBody, expireLease } = setUp(kind);
    await expireLease((await startBody()).lock);
    await Promise.all([locks.close(), clock.advance(2 * LEASE)]);
    expect(await other.tryAcquire('a')).not.toBeNull();
  });

  it('is no longer renewed when only a lock from acquire() still shares it', async () => {
    const { clock, locks, other, startBody, expireLease } = setUp(kind);
    const { lock, end } = await startBody({ mode: 'shared' });
    await locks.acquire('a', { mode: 'shared' });
    await expireLease(lock);
    end();
    await clock.advance(2 * LEASE);
    expect(await other.tryAcquire('a')).not.toBeNull();
  });
});

describe('a lapsed claim on a backend that has only the required members', () => {
  it('is left to expire, although its body still runs', async () => {
    const { clock, memory, random } = new TestCluster();
    const network = new FaultyNetwork(memory);
    const backend: LockBackend = {
      name: 'plain',
      claim: (request) => {
        const { attempt, renew, withdraw } = network.claim(request);
        return { attempt, renew, withdraw };
      },
      records: memory.records,
      inspect: (key) => memory.inspect(key),
      list: () => memory.list(),
      evict: (key, id) => memory.evict(key, id),
    };
    const locks = new LockManager({ backend, leaseMs: LEASE }, { clock, random });
    const ended = createDeferred<void>();
    const call = trackPromise(locks.run('a', () => ended.promise));
    await flushPromises();
    clock.stall(LEASE - 1);
    await clock.advance(5 * LEASE);
    expect([network.calls, await memory.inspect('a')]).toEqual([['attempt'], []]);
    ended.resolve();
    await flushPromises();
    expect(call.error).toMatchObject({ reason: 'lease-expired' });
  });
});

describe('a renewal that is answered after the end of the lease', () => {
  it('withdraws nothing, even if the backend reports the claim as lost', async () => {
    const { clock, network, startBody, dropQueue } = setUp();
    const { lock } = await startBody();
    const response = createDeferred<void>();
    network.fault = (call) => (call === 'renew' ? response.promise : 'none');
    await dropQueue();
    await clock.advance(LEASE / 2);
    clock.stall(LEASE);
    response.resolve();
    await flushPromises();
    expect(lock.signal.reason).toMatchObject({ reason: 'lease-expired' });
    expect(network.count('withdraw')).toBe(0);
  });
});

describe('a lost lock that nobody releases', () => {
  it('gets an expiry at the close if it would live as long as a session, which may stay open', async () => {
    const { locks, network, expireLease } = setUp({ hasSessions: true });
    await expireLease(await locks.acquire('a'));
    network.calls.length = 0;
    await locks.close();
    expect(network.calls).toEqual(['renew']);
  });

  it.each([{}, { acceptsLateRenewals: true }])('is no longer renewed, and leaves nothing behind (%j)', async (kind) => {
    const { clock, locks, network, expireLease } = setUp(kind);
    await expireLease(await locks.acquire('a'));
    const renewals = network.count('renew');
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
    await clock.advance(2 * LEASE);
    expect([network.count('renew'), network.count('withdraw')]).toEqual([renewals, 0]);
    expect(await locks.tryAcquire('a')).not.toBeNull();
  });

  it('keeps its key while its session lives, and blocks no local caller after that', async () => {
    const { clock, locks, other, expireLease } = setUp({ hasSessions: true });
    await expireLease(await locks.acquire('a'));
    await clock.advance(100 * LEASE);
    expect([await other.tryAcquire('a'), await locks.tryAcquire('a')]).toEqual([null, null]);
    // The backend ends the session during this pause.
    clock.stall(2 * LEASE);
    await clock.advance(LEASE);
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
    expect(await locks.tryAcquire('a')).not.toBeNull();
  });
});
