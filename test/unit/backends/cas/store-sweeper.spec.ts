import { describe, expect, it, jest } from '@jest/globals';
import { MemoryStore } from '../../../support/backends/memory.store.js';
import { CasBackend } from '../../../../lib/entries/backend.js';
import { LockManager } from '../../../../lib/core/index.js';
import { VirtualClock } from '../../../support/time/virtual-clock.js';

describe('a store with deleteExpired', () => {
  function setUp(deleteExpired: () => Promise<boolean>) {
    const clock = new VirtualClock();
    const store = Object.assign(new MemoryStore(() => clock.now()), { deleteExpired: jest.fn(deleteExpired) });
    const list = jest.spyOn(store, 'list');
    const locks = new LockManager({ backend: new CasBackend({ store }, { clock }) }, { clock });
    /** Locks a key after the delay, and returns how often the store has been asked to delete. */
    const lockAfter = async (delayMs: number): Promise<number> => {
      await clock.advance(delayMs);
      await Promise.all([locks.run('key', () => undefined), clock.advance(0)]);
      await clock.advance(0);
      return store.deleteExpired.mock.calls.length;
    };
    return { clock, store, list, locks, lockAfter };
  }

  it('is asked at most every 10 s, only while it is in use, and is never read key by key', async () => {
    const { clock, store, list, locks, lockAfter } = setUp(async () => false);
    expect([await lockAfter(0), await lockAfter(10_000), await lockAfter(9_000), await lockAfter(1_000)]).toEqual([
      0, 1, 1, 2,
    ]);
    const reserving = Array.from({ length: 100 }, (_, n) => locks.reserve(`seat:${n}`, { ttlMs: 1_000 }));
    await Promise.all([...reserving, clock.advance(3_600_000)]);
    // The first reservation does not wait for the interval, because the process may end before that.
    expect(store.deleteExpired).toHaveBeenCalledTimes(3);
    expect(list).not.toHaveBeenCalled();
  });

  it('works off a backlog in 16 steps for each request', async () => {
    const { lockAfter } = setUp(async () => true);
    expect([await lockAfter(10_000), await lockAfter(0)]).toEqual([16, 32]);
  });

  it('is asked again after a failure, which no caller notices', async () => {
    const { lockAfter } = setUp(() => Promise.reject(new Error('down')));
    expect([await lockAfter(10_000), await lockAfter(0), await lockAfter(10_000)]).toEqual([1, 1, 2]);
  });
});
