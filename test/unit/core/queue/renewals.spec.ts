import { describe, expect, it } from '@jest/globals';
import { LockNotAcquiredError } from '../../../../lib/core/index.js';
import {
  getRetainedState,
  NO_RETAINED_STATE,
  TestCluster,
  trackPromise,
} from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';

/** The virtual clock starts at a multiple of `PERIOD`, so the renewals are sent at 1, 2, 3… periods. */
const PERIOD = 1_000;
const LEASE = 3 * PERIOD;

/** Returns a process that holds the key `a`. Each renewal is executed at once, and waits for a call of `answer`. */
async function holdKey() {
  const world = new TestCluster();
  const { locks, network } = world.process({ leaseMs: LEASE });
  const lock = await locks.acquire('a');
  const answers: ((response?: Promise<void>) => void)[] = [];
  network.fault = (call) => (call === 'renew' ? new Promise<void>((resolve) => answers.push(resolve)) : 'none');
  const answer = async (index: number, error?: Error): Promise<void> => {
    answers[index]!(error && Promise.reject(error));
    await flushPromises();
  };
  return { world, clock: world.clock, locks, network, lock, answer };
}

describe('a renewal that fails', () => {
  it('is repeated within 50 ms, and then less and less often', async () => {
    const { clock, network } = await holdKey();
    network.fault = () => 'not sent';
    await clock.advance(PERIOD + 50);
    expect(network.count('renew')).toBe(2);
    // The next delays are 50 to 100, 100 to 200, 200 to 400, and at least 400 ms.
    await clock.advance(700);
    expect(network.count('renew')).toBe(5);
  });

  it('is not repeated for each look at the lock after a jump of the wall clock', async () => {
    const { clock, network, lock } = await holdKey();
    network.fault = () => 'not sent';
    clock.suspend(LEASE);
    for (let looks = 0; looks < 3; looks += 1) {
      expect(lock.held).toBe(false);
      await flushPromises();
    }
    expect(network.count('renew')).toBe(1);
  });
});

describe('a renewal that is answered after a later one', () => {
  it('does not shorten the lease', async () => {
    const { clock, lock, answer } = await holdKey();
    await clock.advance(2 * PERIOD);
    await answer(1);
    const { remainingMs } = lock;
    await answer(0);
    expect(lock.remainingMs).toBe(remainingMs);
  });
});

describe('a release during a renewal', () => {
  it('waits for the latest renewal, even if an earlier one has failed meanwhile', async () => {
    const { clock, network, lock, answer } = await holdKey();
    await clock.advance(2 * PERIOD);
    await answer(0, new Error('connection reset'));
    void lock.release();
    await flushPromises();
    expect(network.count('withdraw')).toBe(0);
    await answer(1);
    expect(network.count('withdraw')).toBe(1);
  });

  it('waits no longer than the lease lasts', async () => {
    const { clock, network, lock } = await holdKey();
    await clock.advance(PERIOD);
    void lock.release();
    await clock.advance(LEASE - PERIOD);
    expect(network.count('withdraw')).toBe(1);
  });

  it('ends the renewals, although that one succeeds', async () => {
    const { clock, locks, network, lock, answer } = await holdKey();
    await clock.advance(PERIOD);
    void lock.release();
    await answer(0);
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
    await clock.advance(LEASE);
    expect(network.calls).toEqual(['attempt', 'renew', 'withdraw']);
  });
});

it('a response to a renewal shows a caller whose last attempt hangs that its key is busy, and the backend up', async () => {
  const { world, clock, locks, network } = await holdKey();
  await world.process().locks.acquire('b');
  const waiter = trackPromise(locks.acquire('b', { waitMs: PERIOD / 2 }));
  await flushPromises();
  network.fault = (call) => (call === 'attempt' ? 'hangs' : 'none');
  await clock.advance(2 * PERIOD);
  expect(waiter.error).toBeInstanceOf(LockNotAcquiredError);
});

describe('a lock whose key the backend grants to another claim of the same process', () => {
  /** Makes the backend forget the lock, and grant the key to a caller that waits behind it. */
  async function contradict({ world, locks }: Awaited<ReturnType<typeof holdKey>>): Promise<void> {
    trackPromise(locks.acquire('a', { leaseMs: 2 * LEASE }));
    await flushPromises();
    await world.dropQueue('a');
    await flushPromises();
  }

  it('is not held, even before its renewal reports the loss', async () => {
    const holder = await holdKey();
    const { lock, answer } = holder;
    await contradict(holder);
    expect([lock.held, lock.remainingMs, lock.signal.aborted]).toEqual([false, 0, false]);
    await answer(0);
    expect(lock.signal.reason).toMatchObject({ reason: 'not-found' });
  });

  it('is not confirmed by a renewal that was sent earlier', async () => {
    const holder = await holdKey();
    const { clock, lock, answer } = holder;
    await clock.advance(PERIOD + 1);
    await contradict(holder);
    await answer(0);
    expect(lock.held).toBe(false);
    await answer(1);
    expect(lock.signal.reason).toMatchObject({ reason: 'not-found' });
  });

  it('is not held either if the caller of that claim has just given up', async () => {
    const { world, locks, network, lock } = await holdKey();
    await world.dropQueue('a');
    network.fault = (call) => (call === 'attempt' ? world.after(10) : 'hangs');
    const abort = new AbortController();
    trackPromise(locks.acquire('a', { leaseMs: 2 * LEASE, signal: abort.signal }));
    await flushPromises();
    abort.abort();
    expect(lock.held).toBe(true);
    await world.clock.advance(10);
    expect(lock.held).toBe(false);
  });

  it('is not reported as released if its release is only sent after the lease, because its renewal hangs', async () => {
    const holder = await holdKey();
    const { clock, lock } = holder;
    await contradict(holder);
    const released = trackPromise(lock.release());
    await clock.advance(LEASE);
    expect(released.value).toBe(false);
  });

  it('leaves no timer behind when all callers have ended', async () => {
    const { world, locks, network, lock } = await holdKey();
    await world.dropQueue('a');
    network.fault = (call) => (call === 'renew' ? world.after(10) : 'none');
    const next = locks.run('a', { leaseMs: 2 * LEASE }, () => 'ran');
    await world.clock.advance(10);
    await lock.release();
    expect(await next).toBe('ran');
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });
});
