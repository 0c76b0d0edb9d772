import { describe, expect, it } from '@jest/globals';
import { INTERNALS } from '../../../../lib/core/api/internals.js';
import type { Lock } from '../../../../lib/core/index.js';
import { NotSentError } from '../../../../lib/errors/not-sent.error.js';
import {
  getRetainedState,
  NO_RETAINED_STATE,
  TestCluster,
  trackPromise,
} from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';

const LEASE = 3_000;
const shared = { mode: 'shared' } as const;

function setUp() {
  const world = new TestCluster();
  const { locks, network, events } = world.process({ leaseMs: LEASE, drainMs: 0 });
  const getEventTypes = async (): Promise<string[]> => {
    await flushPromises();
    return events.map(({ type }) => type);
  };
  /** Makes the backend forget the claims on `a`, and waits for the renewal that shows it. */
  const loseKey = async (): Promise<void> => {
    await world.dropQueue('a');
    await world.clock.advance(LEASE / 3);
  };
  return { world, clock: world.clock, locks, network, getEventTypes, loseKey };
}

describe('release', () => {
  it('returns true if the claim is handed to the next caller', async () => {
    const { locks, network } = setUp();
    const first = await locks.acquire('a');
    const second = locks.acquire('a');
    expect([await first.release(), network.count('withdraw')]).toEqual([true, 0]);
    await (await second).release();
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });

  it('returns false for a lost lock, which has no event of a release', async () => {
    const { locks, getEventTypes, loseKey } = setUp();
    const lock = await locks.acquire('a');
    await loseKey();
    expect([await lock.release(), await getEventTypes()]).toEqual([false, ['acquired', 'lost']]);
    expect(lock.signal.reason).toMatchObject({ message: expect.stringContaining('the backend no longer knows it') });
  });

  it('reports a forced release that only the withdrawal shows', async () => {
    const { world, locks, network } = setUp();
    network.notifications = false;
    const lock = await locks.acquire('a');
    const [entry] = await world.memory.inspect('a');
    await world.memory.evict('a', entry!.id);
    expect([await lock.release(), lock.signal.reason]).toMatchObject([false, { reason: 'forced' }]);
  });

  it('is repeated within 50 ms after a failure', async () => {
    const { world, locks, network } = setUp();
    const lock = await locks.acquire('a');
    network.fault = () => (network.count('withdraw') === 1 ? 'not sent' : 'none');
    expect(await lock.release()).toBe(false);
    await world.clock.advance(50);
    expect(await world.queueLength('a')).toBe(0);
  });
});

describe('a reader that shares its claim with another one', () => {
  it('loses only its own lock at maxHoldMs, and no longer keeps the key', async () => {
    const { world, locks } = setUp();
    const [first, second] = [await locks.acquire('a', { ...shared, maxHoldMs: 100 }), await locks.acquire('a', shared)];
    await world.clock.advance(100);
    expect([first.signal.reason, second.held]).toMatchObject([{ reason: 'max-hold' }, true]);
    expect([await second.release(), await world.queueLength('a')]).toEqual([true, 0]);
  });

  it('gets false from release after its maxHoldMs, although the claim is held', async () => {
    const { clock, locks } = setUp();
    const first = await locks.acquire('a', { ...shared, maxHoldMs: 100 });
    await locks.acquire('a', shared);
    await clock.advance(100);
    expect(await first.release()).toBe(false);
  });

  it('gets false from release while the clocks disagree about the lease', async () => {
    const { clock, locks } = setUp();
    const first = await locks.acquire('a', shared);
    await locks.acquire('a', shared);
    clock.suspend(2 * LEASE);
    expect(await first.release()).toBe(false);
  });
});

it('a body whose claim the backend has lost keeps the callers of its process waiting only until maxHoldMs', async () => {
  const { world, clock, locks, loseKey } = setUp();
  trackPromise(locks.run('a', { maxHoldMs: LEASE }, () => world.after(10 * LEASE)));
  await flushPromises();
  await loseKey();
  const next = trackPromise(locks.acquire('a'));
  await clock.advance(LEASE / 2);
  expect(next.state).toBe('pending');
  await clock.advance(LEASE / 2);
  expect(next.state).toBe('fulfilled');
});

describe('a lock with minHoldMs', () => {
  const minHold = { minHoldMs: LEASE / 2 };

  it('gets true from an early release', async () => {
    const { world, locks } = setUp();
    const wasHeld = await locks.run('a', minHold, (lock) => lock.release());
    expect([wasHeld, await world.queueLength('a')]).toEqual([true, 1]);
  });

  it('has freed its key when a longer call returns', async () => {
    const { world, locks } = setUp();
    await locks.run('a', minHold, () => world.clock.advance(minHold.minHoldMs));
    expect(await world.queueLength('a')).toBe(0);
  });

  it('gets false from an early release after a loss', async () => {
    const { locks, loseKey } = setUp();
    const body = (lock: Lock): Promise<boolean> => loseKey().then(() => lock.release());
    expect(await locks.run('a', { ...minHold, onLost: 'ignore' }, body)).toBe(false);
  });

  it('leaves nothing behind if it is lost after its release', async () => {
    const { locks, loseKey } = setUp();
    await locks.run('a', minHold, () => undefined);
    await loseKey();
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });

  it('is not reported as lost by the close, which leaves its key locked', async () => {
    const { locks, getEventTypes } = setUp();
    await locks.run('a', minHold, () => undefined);
    await locks.close();
    expect(await getEventTypes()).toEqual(['acquired', 'released']);
  });

  it('is not reported as lost after its release if its key is an internal one', async () => {
    const { world, locks } = setUp();
    const key = 'nestjs-locked:tick:a';
    const lock = await locks[INTERNALS].run(key, minHold, (held) => held);
    await world.dropQueue(key);
    await world.clock.advance(LEASE / 3);
    expect([lock.signal.aborted, getRetainedState(locks)]).toEqual([false, NO_RETAINED_STATE]);
  });
});

describe('a claim that cannot be in the backend is not withdrawn', () => {
  it('if its attempt was certainly not sent', async () => {
    const { clock, locks, network } = setUp();
    network.fault = () => {
      throw new NotSentError(new Error('no connection'));
    };
    const call = trackPromise(locks.tryAcquire('a'));
    await clock.advance(LEASE);
    expect([call.error, network.count('withdraw')]).toMatchObject([{ code: 'LOCK_BACKEND' }, 0]);
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });

  it('if its single try is refused after its caller has given up', async () => {
    const { world, locks, network } = setUp();
    await world.process().locks.acquire('a');
    network.fault = () => world.after(LEASE / 2);
    const call = trackPromise(locks.tryAcquire('a'));
    await world.clock.advance(LEASE);
    expect([call.state, network.calls]).toEqual(['rejected', ['attempt']]);
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });
});
