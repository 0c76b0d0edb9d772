import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type ClaimRequest } from '../../../lib/core/lock-backend.interface.js';
import { type BackendClaim } from '../../../lib/backends/index.js';
import { LockBackendError, LockNotAcquiredError } from '../../../lib/core/index.js';
import { settled } from '../../support/virtual-clock.js';
import { type Network, outcome, World } from '../../support/world.js';

const LEASE = 1_000;
/** How long the core waits for the answer to a call. */
const PATIENCE = 5_000;
/** How much longer than `waitMs` a caller waits for an answer. */
const ANSWER = 1_000;

/** Replaces each claim that the backend creates by a faulty one. */
function spoil(network: Network, spoiled: (claim: BackendClaim, request: ClaimRequest) => BackendClaim): void {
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
    const world = new World();
    const [one, two] = [world.process(), world.process()];
    await one.locks.acquire('a');
    const before = await two.locks.acquire('b');
    const after = await two.locks.acquire('c');
    two.network.fate = (call) => (call === 'attempt' && caller === 'had no answer yet' ? 'hangs' : 'answered');
    const waiting = outcome(two.locks.acquire('a', { waitMs: 2_000 }));
    await world.clock.pass(1_999);
    await before.release();
    two.network.fate = (call) => (call === 'attempt' || others === 'is silent' ? 'hangs' : 'answered');
    await world.clock.pass(2);
    void after.release();
    await world.clock.pass(ANSWER - 2);
    expect(waiting.state).toBe('pending');
    await world.clock.pass(1);
    expect(waiting.error).toBeInstanceOf(error);
  });

  it.each([0, 500])(
    'does not keep a released key from a caller with waitMs: %i by hanging at the withdrawal',
    async (waitMs) => {
      const world = new World();
      const { locks, network } = world.process();
      const lock = await locks.acquire('a');
      network.fate = (call) => (call === 'withdraw' && network.count('withdraw') === 1 ? 'hangs' : 'answered');
      void lock.release();
      await settled();
      expect(await world.queueLength('a')).toBe(0);
      const next = outcome(locks.tryAcquire('a', { waitMs }));
      await world.clock.pass(ANSWER);
      expect(next.value?.held).toBe(true);
    },
  );

  it('delays the result of a body by 5 s for the last renewal and by 5 s for the release', async () => {
    const world = new World();
    const { locks, network } = world.process({ leaseMs: 60_000 });
    const body = async (): Promise<string> => {
      network.fate = () => 'hangs';
      await world.after(21_000);
      return 'value';
    };
    const running = outcome(locks.run('a', body));
    await world.clock.pass(21_000 + 2 * PATIENCE - 1);
    expect(running.state).toBe('pending');
    await world.clock.pass(1);
    expect(running.value).toBe('value');
  });
});

describe('a backend that fails', () => {
  it('causes LockBackendError for a waiter with a short lease, while one with a longer lease goes on waiting', async () => {
    const world = new World();
    const { locks, network } = world.process();
    network.fate = () => 'not sent';
    const short = outcome(locks.acquire('a', { leaseMs: 100, waitMs: Infinity }));
    const long = outcome(locks.acquire('a', { leaseMs: 60_000, waitMs: Infinity }));
    await world.clock.pass(2 * PATIENCE);
    expect(short.error).toBeInstanceOf(LockBackendError);
    network.fate = () => 'answered';
    await world.clock.pass(1_000);
    expect(long.value?.held).toBe(true);
  });
});

describe('a backend that throws', () => {
  const unhandled: unknown[] = [];
  const collect = (reason: unknown): void => void unhandled.push(reason);
  beforeAll(() => void process.on('unhandledRejection', collect));
  afterAll(() => void process.off('unhandledRejection', collect));

  it('when a claim is renewed is asked again, and causes no unhandled rejection', async () => {
    const world = new World();
    const { locks, network, events } = world.process({ leaseMs: LEASE });
    let failures = 2;
    spoil(network, (claim) => ({
      ...claim,
      renew: (leaseMs) => ((failures -= 1) >= 0 ? connectionIsClosed() : claim.renew(leaseMs)),
    }));
    const lock = await locks.acquire('a');
    await world.clock.pass(2 * LEASE);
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
    const world = new World();
    const { locks, network } = world.process({ leaseMs: LEASE });
    spoil(network, claim);
    let running = 0;
    const calls = Array.from({ length: 3 }, () =>
      outcome(
        locks.run('a', async () => {
          running += 1;
          await world.after(LEASE / 2);
          return running--;
        }),
      ),
    );
    await world.clock.pass(2 * LEASE);
    expect(calls.map(({ value }) => value)).toEqual([1, 1, 1]);
    expect(attempts).toBeLessThan(100);
  });
});
