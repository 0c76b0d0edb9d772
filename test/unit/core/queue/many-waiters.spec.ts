import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { SharingSet } from '../../../../lib/core/contract/sharing-set.js';
import { LockManager } from '../../../../lib/core/index.js';
import { MemoryBackend } from '../../../../lib/entries/memory.js';
import {
  failOnEndlessLoop,
  NO_RETAINED_STATE,
  trackPromise,
  type ClusterProcess,
  getRetainedState,
  TestCluster,
} from '../../../support/backends/test-cluster.js';

afterEach(() => void jest.restoreAllMocks());

/** Counts from now on how many callers and claims the loops of all lock managers visit. */
function countVisits(): { readonly count: number } {
  const visits = { count: 0 };
  type Member = { readonly maxHolders: number };
  const prototype: Iterable<Member> = SharingSet.prototype;
  const iterate = prototype[Symbol.iterator];
  jest.spyOn(prototype, Symbol.iterator).mockImplementation(function (this: Iterable<Member>) {
    const members = iterate.call(this);
    return {
      next: () => {
        visits.count += 1;
        return members.next();
      },
    };
  });
  return visits;
}

describe('a crowd', () => {
  it('of readers of one process is granted the key together, not one round trip after the other', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    network.fault = () => world.after(5);
    const readers = Array.from({ length: 100 }, () => trackPromise(locks.acquire('a', { mode: 'shared' })));
    await world.clock.advance(10);
    expect(readers.filter(({ state }) => state === 'fulfilled')).toHaveLength(100);
  });

  it('of readers of one process costs the backend one claim, however many join and leave', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    const first = await Promise.all(Array.from({ length: 500 }, () => locks.acquire('a', { mode: 'shared' })));
    const second = await Promise.all(Array.from({ length: 500 }, () => locks.acquire('a', { mode: 'shared' })));
    for (const reader of [...first, ...second]) expect(await reader.release()).toBe(true);
    expect(network.calls).toEqual(['attempt', 'withdraw']);
    expect(getRetainedState(locks)).toEqual(NO_RETAINED_STATE);
  });

  it('of readers that came one by one lets the next one in without a look at each of their claims', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ leaseMs: 600_000 });
    for (let reader = 0; reader < 200; reader += 1) {
      await locks.acquire('a', { mode: 'shared' });
      await world.clock.advance(60);
    }
    const clock = failOnEndlessLoop(world);
    await locks.acquire('a', { mode: 'shared' });
    expect(clock.readings).toBeLessThan(50);
  });

  it.each([{ mode: 'shared' as const }, { mode: { limit: 5_000 } }, { mode: 'exclusive' as const }])(
    'of 3,000 callers behind a writer is served, with $mode',
    async ({ mode }) => {
      const locks = new LockManager({ backend: new MemoryBackend(), waitMs: 600_000 });
      const writer = await locks.acquire('a');
      let served = 0;
      const all = Array.from({ length: 3_000 }, () => locks.run('a', { mode }, () => void (served += 1)));
      await writer.release();
      await Promise.all(all);
      expect(served).toBe(3_000);
      await locks.close();
    },
  );

  it.each([{ mode: 'shared' as const }, { mode: { limit: 5_000 } }])(
    'of 2,000 holders with $mode can lose all its locks at once while a writer waits',
    async ({ mode }) => {
      const world = new TestCluster();
      const { locks, network } = world.process({ leaseMs: 1_000 });
      const held = await Promise.all(Array.from({ length: 2_000 }, () => locks.acquire('a', { mode })));
      let lost = 0;
      for (const { signal } of held) signal.addEventListener('abort', () => (lost += 1));
      const writer = trackPromise(locks.acquire('a'));
      network.fault = (call) => (call === 'renew' ? 'not sent' : 'none');
      world.clock.stall(1_500);
      await world.clock.advance(500);
      expect(lost).toBe(2_000);
      expect(writer.value?.held).toBe(true);
    },
  );

  it('of 2,000 waiters times out without a search of the whole queue for each of them', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ maxWaiters: 2_000 });
    await locks.acquire('a');
    const crowd = Array.from({ length: 2_000 }, () => trackPromise(locks.acquire('a', { waitMs: 1_000 })));
    await world.clock.advance(900);
    const visits = countVisits();
    await world.clock.advance(100);
    expect(crowd.every(({ state }) => state === 'rejected')).toBe(true);
    // Such searches would make two million visits.
    expect(visits.count).toBeLessThan(20_000);
  });

  it('of 2,000 calls of tryAcquire is refused without a search of all callers for each of them', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    await one.locks.acquire('a');
    const visits = countVisits();
    const crowd = await Promise.all(Array.from({ length: 2_000 }, () => two.locks.tryAcquire('a')));
    expect(crowd.every((lock) => lock === null)).toBe(true);
    // Such searches would make two million visits.
    expect(visits.count).toBeLessThan(20_000);
  });

  it('of readers that keep coming does not keep a writer of another process out', async () => {
    const world = new TestCluster();
    const [one, two] = [world.process(), world.process()];
    const stop = new AbortController();
    const read = async (): Promise<void> => {
      while (!stop.signal.aborted) await one.locks.run('a', { mode: 'shared' }, () => world.after(20));
    };
    const reading = Array.from({ length: 5 }, () => read());
    await world.clock.advance(7);
    reading.push(read(), read());
    await world.clock.advance(100);
    const writer = trackPromise(two.locks.acquire('a'));
    await world.clock.advance(100);
    expect(writer.value?.held).toBe(true);
    await writer.value!.release();
    stop.abort();
    await world.clock.advance(200);
    await Promise.all(reading);
  });

  it('of three processes whose bodies take a second has its turns shared out, and no caller is refused', async () => {
    const world = new TestCluster();
    const processes = [1, 2, 3].map(() => world.process());
    const refused: unknown[] = [];
    let done = 0;
    const work = async ({ locks }: ClusterProcess): Promise<void> => {
      while (world.clock.now() < 30_000) {
        await locks
          .run('a', () => world.after(1_000))
          .then(
            () => (done += 1),
            (error: unknown) => refused.push(error),
          );
      }
    };
    const all = processes.flatMap((process) => [1, 2, 3].map(() => work(process)));
    await world.clock.advance(45_000);
    await Promise.all(all);
    expect(refused).toEqual([]);
    expect(done).toBeGreaterThan(25);
  });
});
