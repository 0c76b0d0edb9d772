import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { type Lock, LockConfigError, LockLostError, type LockManager } from '../../../../lib/core/index.js';
import { FENCE_TIMEOUT_MS } from '../../../../lib/features/transactions/fence-errors.js';
import { FenceGate } from '../../../../lib/features/transactions/fence-gate.js';
import { TestCluster, trackPromise } from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';

let locks: LockManager;
beforeEach(() => {
  locks = new TestCluster().process().locks;
  // The gate uses the timers of the system.
  jest.useFakeTimers({ doNotFake: ['setImmediate', 'nextTick', 'queueMicrotask', 'performance', 'Date'] });
});
afterEach(() => void jest.useRealTimers());

/** Asks the gate to send a statement, which then waits in the database until `settle` is called. */
async function fence(lock: Lock, keys = lock.keys) {
  const statement = { state: 'at the gate', settle: (_error?: Error): void => undefined };
  const call = trackPromise(
    FenceGate.of(lock).run(lock, keys, (needsTimeout) => {
      statement.state = needsTimeout ? 'sent with a timeout' : 'sent';
      return new Promise((resolve, reject) => (statement.settle = (error) => (error ? reject(error) : resolve('ok'))));
    }),
  );
  await flushPromises();
  return Object.assign(statement, { call });
}

/** Returns the statement of a lock that has ended, and that still waits in the database. */
async function leaveStatement(key = 'a'): ReturnType<typeof fence> {
  const lock = await locks.acquire(key);
  const statement = await fence(lock);
  await lock.release();
  return statement;
}

async function advance(ms: number): Promise<void> {
  jest.advanceTimersByTime(ms);
  await flushPromises();
}

describe('the statement of a fence', () => {
  it.each([undefined, new Error('deadlock')])(
    'is sent without a timeout after the previous one has settled (error: %s)',
    async (error) => {
      const previous = await leaveStatement();
      previous.settle(error);
      await flushPromises();
      expect(previous.call).toMatchObject(error ? { error } : { value: 'ok' });
      expect((await fence(await locks.acquire('a'))).state).toBe('sent');
    },
  );

  it('waits for another statement of its lock, for as long as that takes', async () => {
    const lock = await locks.acquire('a');
    const [first, second] = [await fence(lock), await fence(lock)];
    await advance(10 * FENCE_TIMEOUT_MS);
    expect([second.state, second.call.state]).toEqual(['at the gate', 'pending']);
    first.settle();
    await flushPromises();
    expect(second.state).toBe('sent');
  });

  it('is never sent if its lock ends at the gate', async () => {
    const lock = await locks.acquire('a');
    await fence(lock);
    const second = await fence(lock);
    await lock.release();
    await flushPromises();
    expect([second.state, second.call.error]).toEqual(['at the gate', expect.any(LockLostError)]);
  });

  it('stops waiting when the lock of the statement ahead ends', async () => {
    const [earlier, lock] = [await locks.acquire('b'), await locks.acquire('a')];
    await fence(earlier, ['a']);
    const second = await fence(lock);
    await earlier.release();
    await flushPromises();
    expect(second.state).toBe('sent with a timeout');
  });

  it('gets a timeout if one of its keys has the statement of a lock that has ended', async () => {
    await leaveStatement('b');
    expect((await fence(await locks.acquire(['a', 'b']))).state).toBe('sent with a timeout');
  });

  it('is not affected by other keys, or by the same key of another lock manager', async () => {
    await fence(await locks.acquire('a'));
    const others = [await locks.acquire('b'), await new TestCluster().process().locks.acquire('a')];
    for (const lock of others) expect((await fence(lock)).state).toBe('sent');
  });
});

describe('a fence behind two statements whose locks have ended', () => {
  it('takes no third place in the database, and fails after its timeout', async () => {
    await leaveStatement();
    await leaveStatement();
    const third = await fence(await locks.acquire('a'));
    await advance(FENCE_TIMEOUT_MS - 1);
    expect(third.call.state).toBe('pending');
    await advance(1);
    expect([third.state, third.call.error]).toEqual(['at the gate', expect.any(LockConfigError)]);
  });

  it('is sent as soon as one of them has settled', async () => {
    const [first] = [await leaveStatement(), await leaveStatement()];
    const third = await fence(await locks.acquire('a'));
    first.settle();
    await flushPromises();
    expect(third.state).toBe('sent with a timeout');
  });
});
