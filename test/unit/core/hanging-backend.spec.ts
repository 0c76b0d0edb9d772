import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type ClaimRequest } from '../../../lib/core/contract/lock-backend.interface.js';
import { LockBackendError, type LockManager, LockNotAcquiredError } from '../../../lib/core/index.js';
import { type BackendClaim } from '../../../lib/entries/backend.js';
import { type FaultyNetwork, trackPromise, TestCluster } from '../../support/backends/test-cluster.js';
import { flushPromises } from '../../support/time/virtual-clock.js';

const LEASE = 1_000;
/** How long the core waits for the answer to a call. */
const PATIENCE = 5_000;
/** How much longer than `waitMs` a caller waits for an answer. */
const ANSWER = 1_000;

/** Replaces each claim that the backend creates by a faulty one. */
function spoil(network: FaultyNetwork, spoiled: (claim: BackendClaim, request: ClaimRequest) => BackendClaim): void {
  const claim = network.claim.bind(network);
  network.claim = (request) => spoiled(claim(request), request);
}

function connectionIsClosed(): never {
  throw new Error('connection is closed');
}

describe('a backend that hangs', () => {
  it.each([
    { caller: 'was told to wait', others: 'answers others', error: LockNotAcquiredError },
    { caller: 'was told to wait', others: 'is silent', error: LockBackendError },
    { caller: 'had no answer yet', others: 'answers others', error: LockBackendError },
  ])('causes $error.name if it $others, and the caller $caller', async ({ caller, others, error }) => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    await one.locks.acquire('a');
    const before = await two.locks.acquire('b');
    const after = await two.locks.acquire('c');
    two.network.fault = (call) => (call === 'attempt' && caller === 'had no answer yet' ? 'hangs' : 'none');
    const waiting = trackPromise(two.locks.acquire('a', { waitMs: 2_000 }));
    await world.clock.advance(1_999);
    await before.release();
    two.network.fault = (call) => (call === 'attempt' || others === 'is silent' ? 'hangs' : 'none');
    await world.clock.advance(2);
    void after.release();
    await world.clock.advance(ANSWER - 2);
    expect(waiting.state).toBe('pending');
    await world.clock.advance(1);
    expect(waiting.error).toBeInstanceOf(error);
  });

  it.each([0, 500])(
    'does not keep a released key from a caller with waitMs: %i by hanging at the withdrawal',
    async (waitMs) => {
      const world = new TestCluster();
      const { locks, network } = world.process();
      const lock = await locks.acquire('a');
      network.fault = (call) => (call === 'withdraw' && network.count('withdraw') === 1 ? 'hangs' : 'none');
      void lock.release();
      await flushPromises();
      expect(await world.queueLength('a')).toBe(0);
      const next = trackPromise(locks.tryAcquire('a', { waitMs }));
      await world.clock.advance(ANSWER);
      expect(next.value?.held).toBe(true);
    },
  );
});

describe('the backendTimeoutMs of a lock manager', () => {
  const TRIES: Record<string, (locks: LockManager, options?: { backendTimeoutMs: number }) => Promise<unknown>> = {
    run: (locks, options) => locks.run('a', { waitMs: 0, ...options }, () => undefined),
    acquire: (locks, options) => locks.acquire(['a', 'b'], { waitMs: 0, ...options }),
    tryAcquire: (locks, options) => locks.tryAcquire('a', options),
  };

  describe.each(Object.entries(TRIES))('with a single try of %s', (_, tryOnce) => {
    it('lets the call succeed after a slow response', async () => {
      const world = new TestCluster();
      const { locks, network } = world.process({ backendTimeoutMs: 3_000 });
      network.fault = () => (network.calls.length === 1 ? world.after(1_500) : 'none');
      const call = trackPromise(tryOnce(locks));
      await world.clock.advance(1_500);
      expect(call.state).toBe('fulfilled');
    });

    it.each([
      { ofManager: undefined, ofCall: undefined, expectedMs: 1_000 },
      { ofManager: 3_000, ofCall: undefined, expectedMs: 3_000 },
      { ofManager: 3_000, ofCall: 500, expectedMs: 500 },
    ])('ends the call after $expectedMs ms of an outage', async ({ ofManager, ofCall, expectedMs }) => {
      const world = new TestCluster();
      const { locks, network } = world.process({ backendTimeoutMs: ofManager });
      network.fault = () => 'hangs';
      const call = trackPromise(tryOnce(locks, ofCall === undefined ? undefined : { backendTimeoutMs: ofCall }));
      await world.clock.advance(expectedMs - 1);
      expect(call.state).toBe('pending');
      await world.clock.advance(1);
      expect(call.error).toBeInstanceOf(LockBackendError);
    });
  });

  it('does not change the timeout of a reservation', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ backendTimeoutMs: 30_000 });
    network.fault = () => 'hangs';
    const call = trackPromise(locks.reserve('a', { owner: 'ann', ttlMs: 60_000 }));
    await world.clock.advance(PATIENCE + 100);
    expect(call.error).toBeInstanceOf(LockBackendError);
  });
});

describe('a backend that fails', () => {
  it('causes LockBackendError for a waiter with a short lease, while one with a longer lease goes on waiting', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    network.fault = () => 'not sent';
    const short = trackPromise(locks.acquire('a', { leaseMs: 100, waitMs: Infinity }));
    const long = trackPromise(locks.acquire('a', { leaseMs: 60_000, waitMs: Infinity }));
    await world.clock.advance(2 * PATIENCE);
    expect(short.error).toBeInstanceOf(LockBackendError);
    network.fault = () => 'none';
    await world.clock.advance(1_000);
    expect(long.value?.held).toBe(true);
  });
});

describe('a backend that throws', () => {
  const unhandled: unknown[] = [];
  const collect = (reason: unknown): void => void unhandled.push(reason);
  beforeAll(() => void process.on('unhandledRejection', collect));
  afterAll(() => void process.off('unhandledRejection', collect));

  it('when a claim is renewed is asked again, and causes no unhandled rejection', async () => {
    const world = new TestCluster();
    const { locks, network, events } = world.process({ leaseMs: LEASE });
    let failures = 2;
    spoil(network, (claim) => ({
      ...claim,
      renew: (leaseMs) => ((failures -= 1) >= 0 ? connectionIsClosed() : claim.renew(leaseMs)),
    }));
    const lock = await locks.acquire('a');
    await world.clock.advance(2 * LEASE);
    expect(unhandled).toEqual([]);
    expect(events.filter(({ type }) => type === 'renewal-failed')).toHaveLength(2);
    expect(lock.held).toBe(true);
  });
});

describe('a backend that breaks its contract', () => {
  it('by granting each claim does not keep the event loop busy, and callers of one process still take turns', async () => {
    let attempts = 0;
    const claim = (): BackendClaim => ({
      attempt: () => {
        if ((attempts += 1) > 1_000) throw new Error('more than 1,000 attempts');
        return { held: true, sequence: BigInt(attempts), leaseMs: LEASE };
      },
      renew: () => 'renewed',
      withdraw: () => true,
    });
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: LEASE });
    spoil(network, claim);
    let running = 0;
    const calls = Array.from({ length: 3 }, () =>
      trackPromise(
        locks.run('a', async () => {
          running += 1;
          await world.after(LEASE / 2);
          return running--;
        }),
      ),
    );
    await world.clock.advance(2 * LEASE);
    expect(calls.map(({ value }) => value)).toEqual([1, 1, 1]);
    expect(attempts).toBeLessThan(100);
  });
});
