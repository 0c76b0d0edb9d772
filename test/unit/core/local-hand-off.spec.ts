import { describe, expect, it } from '@jest/globals';
import { settled } from '../../support/virtual-clock.js';
import { outcome, type Process, World } from '../../support/world.js';

/** Starts a call for each name, which holds the key for 10 ms. Returns the names in the order of the grants. */
async function servedInOrder(world: World, callers: [string, Process][]): Promise<string[]> {
  const served: string[] = [];
  for (const [name, { locks }] of callers) {
    void locks.run('a', { waitMs: Infinity }, async () => {
      served.push(name);
      await world.after(10);
    });
    await settled();
  }
  await world.clock.pass(10 * callers.length + 1_000);
  return served;
}

describe('local hand-off', () => {
  it('passes a claim on without a request to the backend, up to maxLocalHandOffs times in a row', async () => {
    const world = new World();
    const process = world.process({ maxLocalHandOffs: 2 });
    // Three of them take 30 ms, so the count ends the hand-offs, and not the time.
    const callers = Array.from({ length: 6 }, (_, index): [string, Process] => [`${index}`, process]);
    expect(await servedInOrder(world, callers)).toEqual(callers.map(([name]) => name));
    expect(process.network.count('attempt')).toBe(2);
    expect(process.network.count('withdraw')).toBe(2);
    expect(process.events.filter(({ type }) => type === 'handed-off')).toHaveLength(4);
  });

  it.each([false, true])(
    'serves callers of several processes in order of arrival while a claim is being withdrawn (after a call of tryAcquire: %s)',
    async (isAfterTry) => {
      const world = new World();
      const [one, two] = [world.process({ maxLocalHandOffs: 0 }), world.process({ maxLocalHandOffs: 0 })];
      const served: string[] = [];
      const run = ({ locks }: Process, name: string): void =>
        void locks.run('a', () => world.after(10).then(() => served.push(name)));
      const lock = await one.locks.acquire('a');
      one.network.fate = () => world.after(5);
      void lock.release();
      if (isAfterTry) void one.locks.tryAcquire('a').then((got) => got?.release());
      run(one, 'first');
      await world.clock.pass(3);
      run(two, 'second');
      await world.clock.pass(1_000);
      expect(served).toEqual(['first', 'second']);
    },
  );

  it('passes the sequence of a waiter that gives up to the next waiter of its process', async () => {
    const world = new World();
    const [one, two, three] = [world.process(), world.process(), world.process()];
    const lock = await one.locks.acquire('a');
    const impatient = outcome(two.locks.acquire('a', { waitMs: 100 }));
    const patient = outcome(two.locks.acquire('a'));
    await settled();
    const later = outcome(three.locks.acquire('a'));
    await world.clock.pass(100);
    expect(impatient.state).toBe('rejected');
    await lock.release();
    await settled();
    expect(patient.state).toBe('fulfilled');
    expect(later.state).toBe('pending');
    expect(two.network.count('withdraw')).toBe(0);
  });

  it('passes neither an exclusive claim to a reader, nor a claim to a caller with a longer lease', async () => {
    const world = new World();
    const { locks, network } = world.process();
    const writer = await locks.acquire('a');
    const reader = outcome(locks.acquire('a', { mode: 'shared' }));
    await settled();
    const long = outcome(locks.acquire('a', { mode: 'shared', leaseMs: 60_000 }));
    await writer.release();
    await settled();
    expect(reader.value?.held).toBe(true);
    expect(long.value?.remainingMs).toBeGreaterThan(50_000);
    expect(network.count('attempt')).toBe(3);
  });
});
