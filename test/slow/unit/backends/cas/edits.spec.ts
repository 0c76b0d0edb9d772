import { describe, expect, it } from '@jest/globals';
import type { CasStore } from '../../../../../lib/entries/backend.js';
import { ETCD, type Features, MYSQL, POSTGRES, ROUND_TRIP_MS, World } from '../../../../unit/backends/cas/world.js';

const HOLD_MS = 5;
const enqueue = { enqueue: true };

describe('a busy key', () => {
  it('costs two edits for a lock, and passes to the next process within a round trip and a half', async () => {
    const world = new World(POSTGRES);
    const startedAt = world.clock.now();
    const replicas = Array.from({ length: 8 }, async () => {
      const locks = world.createManager();
      for (let turn = 0; turn < 10; turn += 1) await locks.run('k', () => world.sleep(HOLD_MS));
    });
    await world.finish(Promise.all(replicas));
    expect(world.requests.filter((name) => name === 'edit')).toHaveLength(160);
    // A process reads once after it has first subscribed.
    expect(world.requests.filter((name) => name !== 'edit').length).toBeLessThanOrEqual(8);
    expect((world.clock.now() - startedAt) / 80).toBeLessThan(HOLD_MS + 1.5 * ROUND_TRIP_MS);
  });

  it.each<[string, Features]>([
    ['edits and notifications', POSTGRES],
    ['edits', MYSQL],
    ['notifications', ETCD],
    ['neither', []],
  ])('is never left free for long after a burst, on a store with %s', async (_name, features) => {
    const world = new World(features);
    const gapsMs: number[] = [];
    let freeSince = world.clock.now();
    const section = async (): Promise<void> => {
      gapsMs.push(world.clock.now() - freeSince);
      await world.sleep(HOLD_MS);
      freeSince = world.clock.now();
    };
    await world.finish(Promise.all(Array.from({ length: 48 }, () => world.createManager().run('k', section))));
    expect(Math.max(...gapsMs)).toBeLessThan(features.includes('edit') ? 20 : 150);
  });

  it('does not wait for a polling claim that got used to a slow queue', async () => {
    const world = new World(MYSQL);
    const holder = await world.finish(world.createManager().acquire('k'));
    const waiters = Promise.all(Array.from({ length: 30 }, () => world.createManager().run('k', () => undefined)));
    await world.clock.advance(2_000);
    const releasedAt = world.clock.now();
    await world.finish(Promise.all([holder.release(), waiters]));
    expect(world.clock.now() - releasedAt).toBeLessThan(600);
  });

  it('is polled little more often by 128 processes than by 64', async () => {
    const countPolls = async (processCount: number): Promise<number> => {
      const world = new World(MYSQL);
      const holder = await world.finish(world.createManager().acquire('k'));
      const waiters = Array.from({ length: processCount }, () => world.createManager().run('k', () => undefined));
      await world.clock.advance(1_000);
      const before = world.requests.length;
      await world.clock.advance(2_000);
      const count = world.requests.length - before;
      await world.finish(Promise.all([holder.release(), ...waiters]));
      return count;
    };
    expect((await countPolls(128)) / (await countPolls(64))).toBeLessThan(1.35);
  });
});

it('many keys whose joins conflict twice stay in batches, instead of taking turns as single writes', async () => {
  const [world, roundTripMs] = [new World(POSTGRES), 100];
  const connect = (ms: number): CasStore => {
    const writeBatch: CasStore['writeBatch'] = async (writes) => {
      await world.sleep(ms / 2);
      const results = await Promise.all(writes.map((write) => world.store.write(write)));
      return world.sleep(ms / 2).then(() => results);
    };
    return { ...world.connect(ms), writeBatch, maxSingleWrites: 1, maxConcurrentRequests: 3 };
  };
  const [near, far] = [world.createManager(connect(2)), world.createManager(connect(roundTripMs))];
  const keys = Array.from({ length: 40 }, (_, index) => `key ${index}`);
  const locks = await world.finish(Promise.all(keys.map((key) => near.acquire(key))));
  const acquired = Promise.all(keys.map((key) => far.acquire(key)));
  // The first batch has found the keys taken, and the second one is on its way.
  await world.clock.advance(1.2 * roundTripMs);
  const releasedAt = world.clock.now();
  await world.finish(Promise.all([acquired, ...locks.map((lock) => lock.release())]));
  expect((world.clock.now() - releasedAt) / roundTripMs).toBeLessThan(8);
});

describe('a newcomer, while four callers of another process take turns', () => {
  it.each<[string, Features]>([
    ['with notifications', POSTGRES],
    ['without notifications', MYSQL],
  ])(
    'is passed only by those four, and by at most two that arrive during its first request: %s',
    async (_name, features) => {
      const world = new World(features);
      const busy = world.createManager();
      let sections = 0;
      const stop = new AbortController();
      const callers = Array.from({ length: 4 }, async () => {
        while (!stop.signal.aborted) await busy.run('k', () => void (sections += 1));
      });
      const passes: number[] = [];
      for (let round = 0; round < 20; round += 1) {
        await world.clock.advance(10 + round / 7);
        const before = sections;
        passes.push(await world.finish(world.createManager().run('k', () => sections - before)));
      }
      stop.abort();
      await world.finish(Promise.all(callers));
      expect(Math.max(...passes)).toBeLessThanOrEqual(6);
    },
  );
});

describe('a process whose wall clock stands still', () => {
  it('acquires a free key with one request', async () => {
    const world = new World(POSTGRES);
    world.clock.wall = () => 1_800_000_000_000;
    const store = world.connect();
    const { edit } = store;
    store.edit = (request) => world.sleep(100).then(() => edit!(request));
    expect(await world.finish(world.createClaim('only', store, 1_000).attempt(enqueue))).toMatchObject({ held: true });
    expect(world.requests).toEqual(['edit']);
  });
});

describe('the lease of a crashed holder', () => {
  it('ends by the clock of the store, however often other claims join and leave', async () => {
    const world = new World(POSTGRES);
    await world.finish(world.createClaim('crashed', undefined, 1_000).attempt(enqueue));
    for (let round = 0; round < 7; round += 1) {
      const claim = world.createClaim(`visitor ${round}`);
      expect(await world.finish(claim.attempt(enqueue))).toMatchObject({ held: false });
      await world.finish(claim.withdraw());
      await world.clock.advance(300);
    }
    expect(await world.finish(world.createClaim('last').attempt({ enqueue: false }))).toMatchObject({ held: true });
  });
});
