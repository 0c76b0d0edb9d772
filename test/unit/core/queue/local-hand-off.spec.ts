import { describe, expect, it } from '@jest/globals';
import {
  type ClusterProcess,
  getRetainedState,
  NO_RETAINED_STATE,
  TestCluster,
  trackPromise,
} from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';

/** Starts a call for each name, which holds the key for 10 ms. Returns the names in the order of the grants. */
async function servedInOrder(world: TestCluster, callers: [string, ClusterProcess][]): Promise<string[]> {
  const served: string[] = [];
  for (const [name, { locks }] of callers) {
    void locks.run('a', { waitMs: Infinity }, async () => {
      served.push(name);
      await world.after(10);
    });
    await flushPromises();
  }
  await world.clock.advance(10 * callers.length + 1_000);
  return served;
}

describe('local hand-off', () => {
  it('passes a claim on without a request to the backend, up to maxLocalHandOffs times in a row', async () => {
    const world = new TestCluster();
    const process = world.process({ maxLocalHandOffs: 2 });
    // Three of them take 30 ms, so the count ends the hand-offs, and not the time.
    const callers = Array.from({ length: 6 }, (_, index): [string, ClusterProcess] => [`${index}`, process]);
    expect(await servedInOrder(world, callers)).toEqual(callers.map(([name]) => name));
    expect(process.network.count('attempt')).toBe(2);
    expect(process.network.count('withdraw')).toBe(2);
    const grants = process.events
      .map(({ type }) => type)
      .filter((type) => type === 'acquired' || type === 'handed-off');
    expect(grants).toEqual(['acquired', 'handed-off', 'handed-off', 'acquired', 'handed-off', 'handed-off']);
  });

  it.each([false, true])(
    'serves callers of several processes in order of arrival while a claim is being withdrawn (after a call of tryAcquire: %s)',
    async (isAfterTry) => {
      const world = new TestCluster();
      const [one, two] = [world.process({ maxLocalHandOffs: 0 }), world.process({ maxLocalHandOffs: 0 })];
      const served: string[] = [];
      const run = ({ locks }: ClusterProcess, name: string): void =>
        void locks.run('a', () => world.after(10).then(() => served.push(name)));
      const lock = await one.locks.acquire('a');
      one.network.fault = () => world.after(5);
      void lock.release();
      if (isAfterTry) void one.locks.tryAcquire('a').then((got) => got?.release());
      run(one, 'first');
      await world.clock.advance(3);
      run(two, 'second');
      await world.clock.advance(1_000);
      expect(served).toEqual(['first', 'second']);
    },
  );

  it('passes the sequence of a waiter that gives up to the next waiter of its process', async () => {
    const world = new TestCluster();
    const [one, two, three] = [world.process(), world.process(), world.process()];
    const lock = await one.locks.acquire('a');
    const impatient = trackPromise(two.locks.acquire('a', { waitMs: 100 }));
    const patient = trackPromise(two.locks.acquire('a'));
    await flushPromises();
    const later = trackPromise(three.locks.acquire('a'));
    await world.clock.advance(100);
    expect(impatient.state).toBe('rejected');
    await lock.release();
    await flushPromises();
    expect(patient.state).toBe('fulfilled');
    expect(later.state).toBe('pending');
    expect(two.network.count('withdraw')).toBe(0);
    await patient.value!.release();
    await flushPromises();
    expect([later.state, getRetainedState(two.locks)]).toEqual(['fulfilled', NO_RETAINED_STATE]);
  });

  it('does not pass the claim of a reader that gives up to a writer', async () => {
    const world = new TestCluster();
    const [one, two, three] = [world.process(), world.process(), world.process()];
    const lock = await one.locks.acquire('a');
    const otherReader = three.locks.acquire('a', { mode: 'shared' });
    trackPromise(two.locks.acquire('a', { mode: 'shared', waitMs: 100 }));
    const writer = trackPromise(two.locks.acquire('a'));
    await world.clock.advance(100);
    await lock.release();
    await flushPromises();
    expect([(await otherReader).held, writer.state]).toEqual([true, 'pending']);
  });

  it.each(['exclusive', { limit: 2 }] as const)('lets no caller with the mode %j join a reader', async (mode) => {
    const { locks } = new TestCluster().process();
    await locks.acquire('a', { mode: 'shared' });
    expect(await locks.tryAcquire('a', { mode })).toBeNull();
  });

  it('gives each reader a claim of its own with maxLocalHandOffs: 0', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ maxLocalHandOffs: 0 });
    for (let readers = 0; readers < 2; readers += 1) await locks.acquire('a', { mode: 'shared' });
    expect(await world.queueLength('a')).toBe(2);
  });

  it('passes on no permit of a semaphore, whose token would be below that of a later holder', async () => {
    const world = new TestCluster();
    const { locks } = world.process();
    const mode = { limit: 2 };
    const [first, second] = [await locks.acquire('a', { mode }), await locks.acquire('a', { mode })];
    const third = locks.acquire('a', { mode });
    await first.release();
    await world.clock.advance(10);
    expect((await third).fencingToken).toBeGreaterThan(second.fencingToken);
  });

  it('passes neither an exclusive claim to a reader, nor a claim to a caller with a longer lease', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process();
    const writer = await locks.acquire('a');
    const reader = trackPromise(locks.acquire('a', { mode: 'shared' }));
    await flushPromises();
    const long = trackPromise(locks.acquire('a', { mode: 'shared', leaseMs: 60_000 }));
    await writer.release();
    await flushPromises();
    expect(reader.value?.held).toBe(true);
    expect(long.value?.remainingMs).toBeGreaterThan(50_000);
    expect(network.count('attempt')).toBe(3);
  });
});
