import { describe, expect, it } from '@jest/globals';
import { CasBackend, type CasBackendOptions, type ClaimStatus } from '../../../../lib/entries/backend.js';
import { MemoryStore } from '../../../support/backends/memory.store.js';
import { countKeys } from '../../../support/conformance/memory.fixture.js';
import { createRepeatableRandom } from '../../../support/time/repeatable-random.js';
import { VirtualClock } from '../../../support/time/virtual-clock.js';

const LEASE = 1_000;

/** A store with a clock of its own, and processes that ask for one key. */
class World {
  readonly clock = new VirtualClock();
  /** By how much the clock of the store is ahead of that of the processes. */
  aheadMs = 0;
  readonly store = new MemoryStore(() => this.clock.now() + this.aheadMs);
  private processes = 0;

  /** Asks once, in a process that has never seen the key. */
  async try(store: CasBackendOptions['store'] = this.store): Promise<boolean> {
    return (await this.claim(store).attempt({ enqueue: false })).held;
  }

  claim(store: CasBackendOptions['store'] = this.store): ReturnType<CasBackend['claim']> {
    const random = { id: () => 'unused', fraction: () => 0.5 };
    const backend = new CasBackend({ store }, { clock: this.clock, random });
    return backend.claim({ key: 'a', id: `claim ${(this.processes += 1)}`, maxHolders: 1, leaseMs: LEASE });
  }
}

describe('the lock of a process whose renewal has waited for a stalled store', () => {
  it('is not removed by that renewal, although the lease has ended', async () => {
    const world = new World();
    const holder = world.claim();
    await holder.attempt({ enqueue: true });
    await world.clock.advance(1.5 * LEASE);
    expect(await holder.renew(LEASE)).toBe('lost');
    expect(await world.try()).toBe(false);
    await holder.withdraw();
    expect(await world.try()).toBe(true);
  });
});

describe('the lock of a process that crashed', () => {
  it('goes to a process that asks once after two leases, and not before', async () => {
    const world = new World();
    await world.claim().attempt({ enqueue: true });
    for (let passed = 0; passed < 2 * LEASE; passed += LEASE / 4) {
      expect(await world.try()).toBe(false);
      await world.clock.advance(LEASE / 4);
    }
    await world.clock.advance(LEASE / 20);
    expect(await world.try()).toBe(true);
  });

  it('is free two leases after the first try if the clock of its process was a minute ahead', async () => {
    const world = new World();
    world.clock.suspend(60_000);
    await world.claim().attempt({ enqueue: true });
    world.clock.suspend(-60_000);
    await world.clock.advance(1.1 * LEASE);
    expect(await world.try()).toBe(false);
    await world.clock.advance(1.9 * LEASE);
    expect(await world.try()).toBe(false);
    await world.clock.advance(0.15 * LEASE);
    expect(await world.try()).toBe(true);
  });

  it('is free after two leases, although processes that wait briefly write the queue again and again', async () => {
    const world = new World();
    await world.claim().attempt({ enqueue: true });
    let status: ClaimStatus | undefined;
    let passed = 0;
    for (; status?.held !== true; passed += LEASE / 4) {
      expect(passed).toBeLessThan(2.5 * LEASE);
      const waiter = world.claim();
      status = await waiter.attempt({ enqueue: true });
      await world.clock.advance(LEASE / 8);
      if (!status.held) await waiter.withdraw();
      await world.clock.advance(LEASE / 8);
    }
    expect(passed).toBeGreaterThanOrEqual(2 * LEASE);
  });

  it('is free for a waiter after two leases, or after the one that it watched', async () => {
    for (const [asksAfter, free] of [
      [0.2, 1.2],
      [1.7, 2],
    ] as const) {
      const world = new World();
      await world.claim().attempt({ enqueue: true });
      await world.clock.advance(asksAfter * LEASE);
      const waiter = world.claim();
      expect((await waiter.attempt({ enqueue: true })).held).toBe(false);
      await world.clock.advance((free - asksAfter) * LEASE);
      expect((await waiter.attempt({ enqueue: true })).held).toBe(false);
      await world.clock.advance(LEASE / 20);
      expect((await waiter.attempt({ enqueue: true })).held).toBe(true);
    }
  });

  it('is free for a waiter that watched it for a lease, if the store tells no age or nonsense', async () => {
    for (const ageMs of [undefined, Number.NaN, -Infinity]) {
      const world = new World();
      const store = Object.create(world.store) as MemoryStore;
      store.write = async (...call) => {
        const written = await world.store.write(...call);
        return written.ok || written.current === null ? written : { ok: false, current: { ...written.current, ageMs } };
      };
      await world.claim(store).attempt({ enqueue: true });
      const waiter = world.claim(store);
      expect((await waiter.attempt({ enqueue: true })).held).toBe(false);
      await world.clock.advance(1.05 * LEASE);
      expect((await waiter.attempt({ enqueue: true })).held).toBe(true);
    }
  });
});

describe('a lock that is held', () => {
  it('outlasts a jump of the clock of the store after a try of a process whose clock is an hour behind', async () => {
    const world = new World();
    const holder = world.claim();
    await holder.attempt({ enqueue: true });
    world.clock.suspend(-3_600_000);
    expect(await world.try()).toBe(false);
    world.clock.suspend(3_600_000);
    world.aheadMs = 1_000 * LEASE;
    expect(await world.try()).toBe(false);
  });

  it('outlasts a jump of the clock of the store, even if the clock of its process is ahead', async () => {
    const world = new World();
    world.clock.suspend(60_000);
    const holder = world.claim();
    await holder.attempt({ enqueue: true });
    world.clock.suspend(-60_000);
    for (const aheadMs of [1_000 * LEASE, 2_000 * LEASE]) {
      world.aheadMs = aheadMs;
      await world.clock.advance(LEASE / 4);
      expect(await world.try()).toBe(false);
    }
    expect(await holder.renew(LEASE)).toBe('renewed');
  });

  it('outlasts a clock of the store that is set, by up to a lease, or by any time if the claim is young', async () => {
    for (const { heldFor, setBy } of [
      { heldFor: 10, setBy: 0.9 },
      { heldFor: 10, setBy: -1_000 },
      { heldFor: 1, setBy: 1_000 },
    ]) {
      const world = new World();
      const holder = world.claim();
      await holder.attempt({ enqueue: true });
      for (let leases = 0; leases < heldFor; leases += 0.5) {
        await world.clock.advance(LEASE / 2);
        expect(await holder.renew(LEASE)).toBe('renewed');
      }
      world.aheadMs = setBy * LEASE;
      await world.clock.advance(LEASE / 2);
      expect(await world.try()).toBe(false);
      expect(await holder.renew(LEASE)).toBe('renewed');
    }
  });
});

it('the queue of a key that no process asks for again is deleted by a process that has locks', async () => {
  const { clock, store } = new World();
  const [crashed, living] = [
    new CasBackend({ store }, { clock, random: createRepeatableRandom() }),
    new CasBackend({ store }, { clock, random: createRepeatableRandom() }),
  ];
  await crashed.claim({ key: 'dead', id: '1', maxHolders: 1, leaseMs: LEASE }).attempt({ enqueue: false });
  await crashed.claim({ key: 'kept', id: '2', maxHolders: 1, leaseMs: 600 * LEASE }).attempt({ enqueue: false });
  await clock.advance(60_000);
  await living.records.write('report/living', { value: 'its report', ttlMs: 30_000 }, undefined);
  await clock.advance(0);
  expect([await countKeys(living), await living.inspect('kept')]).toEqual([1, [expect.anything()]]);
});
