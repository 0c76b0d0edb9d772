import { describe, expect, it } from '@jest/globals';
import { MAX_EDITED_LINES } from '../../../../../lib/backends/cas/create-edit.js';
import type { LockManager } from '../../../../../lib/core/index.js';
import { type Features, MYSQL, POSTGRES, ROUND_TRIP_MS, World } from '../../../../unit/backends/cas/world.js';

const HOLD_MS = 50;

/** Lets callers take a permit again and again. Returns an object that counts their permits. */
function startCallers(world: World, locks: LockManager, count: number, limit: number): { permits: number } {
  const counts = { permits: 0 };
  const work = (): Promise<void> => {
    counts.permits += 1;
    return world.sleep(HOLD_MS * (0.5 + world.random.fraction()));
  };
  const repeat = async (): Promise<void> => {
    await world.sleep(HOLD_MS * world.random.fraction());
    for (let turn = 0; turn < 100; turn += 1) await locks.run('k', { mode: { limit } }, work);
  };
  for (let caller = 0; caller < count; caller += 1) void repeat();
  return counts;
}

describe.each<[string, Features]>([
  ['with notifications', POSTGRES],
  ['without notifications', MYSQL],
])('a busy semaphore on a store %s', (_name, features) => {
  /** Starts three replicas near the store, each with so many callers. Also returns a replica that is farther away. */
  function setUp(callers: number, limit: number) {
    const world = new World(features);
    const near = [1, 2, 3].map(() => startCallers(world, world.createManager(world.connect(), {}), callers, limit));
    const store = world.connect(ROUND_TRIP_MS + 8);
    return { world, near, store, distant: world.createManager(store, {}) };
  }

  it.each([
    { state: 'is full', callers: 30, limit: 30 },
    { state: 'has room', callers: 12, limit: 100 },
  ])('gives a distant replica at least half of its share if it $state', async ({ callers, limit }) => {
    const { world, near, distant } = setUp(callers, limit);
    const replicas = [startCallers(world, distant, callers, limit), ...near];
    await world.clock.advance(16 * HOLD_MS);
    const permits = replicas.map((replica) => replica.permits);
    const total = permits.reduce((sum, count) => sum + count);
    expect(Math.min(...permits)).toBeGreaterThan(total / 4 / 2);
    // The permits must not stand idle for that.
    expect(total).toBeGreaterThan(0.7 * 16 * Math.min(limit, 4 * callers));
  });

  it('serves a burst of a distant replica that is too large for one edit', async () => {
    const { world, store, distant } = setUp(12, 200);
    const { edit } = store;
    let [granted, mostLines] = [0, 0];
    store.edit = (request) => {
      mostLines = Math.max(mostLines, request.append.length + request.replace.length);
      return edit!(request);
    };
    await world.clock.advance(HOLD_MS);
    for (let caller = 0; caller < 150; caller += 1)
      void distant.acquire('k', { mode: { limit: 200 } }).then(() => (granted += 1));
    await world.clock.advance(200);
    expect([granted, mostLines]).toEqual([150, MAX_EDITED_LINES]);
  });

  it('drops the claim of a crashed process without a write that could conflict', async () => {
    const { world } = setUp(12, 100);
    await world.clock.advance(HOLD_MS);
    const crashed = world.createBackend().claim({ key: 'k', id: 'crashed', maxHolders: 100, leaseMs: 100 });
    await world.finish(crashed.attempt({ enqueue: true }));
    await world.clock.advance(120);
    expect(Buffer.from((await world.store.read('k'))!.value).toString()).not.toContain('crashed');
    // Only the replicas that find the claim already dropped fall back to a write.
    expect(world.requests.filter((name) => name === 'write').length).toBeLessThanOrEqual(2);
  });
});

it('writes the whole queue for a batch of a semaphore that no other process uses, which is cheaper', async () => {
  const world = new World(MYSQL);
  const locks = world.createManager();
  await world.finish(
    Promise.all(Array.from({ length: 20 }, () => locks.run('k', { mode: { limit: 20 } }, () => world.sleep(1)))),
  );
  expect(world.requests.slice(0, 1)).toEqual(['write']);
});

it('lets the large bursts of several replicas join with a write each, instead of many edits', async () => {
  const world = new World(MYSQL);
  const calls = [1, 2, 3, 4].flatMap(() => {
    const locks = world.createManager();
    return Array.from({ length: 300 }, () => locks.acquire('k', { mode: { limit: 2_000 } }));
  });
  await world.finish(Promise.all(calls));
  expect(world.requests).not.toContain('edit');
});
