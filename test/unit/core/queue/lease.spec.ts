import { describe, expect, it } from '@jest/globals';
import { LockLostError, LockManager } from '../../../../lib/core/index.js';
import { MemoryBackend } from '../../../../lib/entries/memory.js';
import { TestCluster } from '../../../support/backends/test-cluster.js';
import { flushPromises } from '../../../support/time/virtual-clock.js';

const LEASE = 1_000;
/** The margin for clock drift: 1 % of the lease and 2 ms. */
const MARGIN = 12;

describe('a held lock', () => {
  it('counts its lease from before the call was sent, less the margin', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: LEASE });
    network.fault = (call) => (call === 'renew' ? 'hangs' : 'none');
    const lock = await locks.acquire('a');
    expect(lock.remainingMs).toBe(LEASE - MARGIN);
    await world.clock.advance(LEASE - MARGIN - 1);
    expect(lock.held).toBe(true);
    await world.clock.advance(1);
    expect(lock.held).toBe(false);
  });

  it('counts its lease from an earlier heartbeat if the grant relies on that', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: LEASE });
    const claim = network.claim.bind(network);
    network.claim = (request) => ({
      ...claim(request),
      attempt: () => ({ held: true, sequence: 1n, leaseMs: LEASE, leaseAgeMs: 300 }),
    });
    expect((await locks.acquire('a')).remainingMs).toBe(LEASE - MARGIN - 300);
  });

  it('is lost at its deadline by a timer, even while a renewal hangs, and before the backend grants the next claim', async () => {
    const world = new TestCluster();
    const { locks, network, events } = world.process({ leaseMs: LEASE });
    const other = world.process({ leaseMs: LEASE });
    const lock = await locks.acquire('a');
    const { signal } = lock;
    network.fault = () => 'hangs';
    const next = other.locks.acquire('a').then((got) => {
      expect(signal.aborted).toBe(true);
      return got;
    });
    await world.clock.advance(LEASE);
    expect(signal.aborted).toBe(true);
    expect(signal.reason).toBeInstanceOf(LockLostError);
    expect(signal.reason).toMatchObject({ code: 'LOCK_LOST', key: 'a', reason: 'lease-expired' });
    await world.clock.advance(LEASE);
    expect((await next).fencingToken).toBeGreaterThan(lock.fencingToken);
    expect(events.filter(({ type }) => type === 'lost')).toHaveLength(1);
  });

  it('is lost after a stall longer than the lease, before any timer fires, and a late answer to a renewal does not bring it back', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: LEASE });
    const lock = await locks.acquire('a');
    const { signal } = lock;
    let confirm: () => void = () => undefined;
    const reply = new Promise<void>((resolve) => (confirm = resolve));
    network.fault = (call) => (call === 'renew' ? reply : 'none');
    await world.clock.advance(LEASE / 2);
    expect(network.count('renew')).toBe(1);
    world.clock.stall(LEASE * 0.7);
    expect(lock.held).toBe(false);
    expect(lock.signal.aborted).toBe(true);
    // Reading `held` calls no listener. A timer reports the loss.
    expect(signal.aborted).toBe(false);
    expect(lock.remainingMs).toBe(0);
    expect(() => lock.assertHeld()).toThrow(LockLostError);
    confirm();
    await world.clock.advance(LEASE / 4);
    expect(lock.held).toBe(false);
    expect(signal.aborted).toBe(true);
    expect(await world.queueLength('a')).toBe(0);
    expect(await lock.release()).toBe(false);
  });

  it('has expired for assertHeld() after a stall longer than the lease, before any timer fires', async () => {
    const world = new TestCluster();
    const lock = await world.process({ leaseMs: LEASE }).locks.acquire('a');
    world.clock.stall(2 * LEASE);
    await expect(async () => lock.assertHeld()).rejects.toMatchObject({ reason: 'lease-expired' });
  });

  it.each([[['a']], [['a', 'b']]])(
    'of %j has also expired for it if the wall clock is a little ahead',
    async (keys) => {
      const world = new TestCluster();
      const lock = await world.process({ leaseMs: LEASE }).locks.acquire(keys);
      world.clock.stall(LEASE - MARGIN - 1);
      world.clock.suspend(1);
      await expect(async () => lock.assertHeld()).rejects.toMatchObject({ reason: 'lease-expired' });
    },
  );

  it('in memory outlasts a busy event loop, because it has no lease', async () => {
    const { clock } = new TestCluster();
    const locks = new LockManager({ backend: new MemoryBackend({ clock }), leaseMs: 100 }, { clock });
    const lock = await locks.acquire('a');
    const next = locks.acquire('a');
    clock.stall(300);
    await clock.advance(50);
    expect([lock.held, lock.remainingMs]).toEqual([true, Infinity]);
    expect(await lock.release()).toBe(true);
    expect((await next).held).toBe(true);
    await locks.close();
  });

  it('is not held after the machine slept until a renewal is answered, which here shows that the claim is gone', async () => {
    const world = new TestCluster();
    const { locks } = world.process({ leaseMs: LEASE });
    const lock = await locks.acquire('a');
    world.clock.suspend(3 * LEASE);
    await world.dropQueue('a');
    expect(lock.held).toBe(false);
    expect(() => lock.assertHeld()).toThrow(/slept/);
    expect(lock.signal.aborted).toBe(false);
    await flushPromises();
    expect(lock.signal.reason).toMatchObject({ reason: 'not-found' });
  });

  it.each([3_600_000, -3_600_000])('survives a wall clock that jumps alone by %i ms', async (jump) => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: LEASE });
    const lock = await locks.acquire('a');
    world.clock.suspend(jump);
    expect(lock.held).toBe(false);
    await flushPromises();
    expect(lock.held).toBe(true);
    expect(network.count('renew')).toBe(1);
    await world.clock.advance(5 * LEASE);
    expect(lock.held).toBe(true);
    expect(lock.signal.aborted).toBe(false);
  });

  it('stays held if the process is stopped between the readings of its two clocks', async () => {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: 10_000 });
    const lock = await locks.acquire('a');
    const { clock } = world;
    const wall = clock.wall.bind(clock);
    clock.wall = () => {
      clock.wall = wall;
      clock.stall(200);
      return wall();
    };
    expect(lock.held).toBe(true);
    expect(network.count('renew')).toBe(0);
    await lock.release();
  });

  it.each([{ keys: 'a' }, { keys: ['a', 'b'] }])(
    'is lost after a pause longer than maxHoldMs, and its release reports that before any timer fires ($keys)',
    async ({ keys }) => {
      const world = new TestCluster();
      const { locks } = world.process();
      const lock = await locks.acquire(keys, { maxHoldMs: 100 });
      world.clock.stall(200);
      expect(await lock.release()).toBe(false);
    },
  );

  it('repeats a failed withdrawal for two leases, because a claim may outlive one, and no longer', async () => {
    const world = new TestCluster();
    // The two leases count from the release, however long the process has been running.
    world.clock.stall(3_600_000);
    const { locks, network } = world.process({ leaseMs: 5_000 });
    const lock = await locks.acquire('a');
    network.fault = (call) => (call === 'withdraw' ? 'not sent' : 'none');
    expect(await lock.release()).toBe(false);
    const triesWithin = async (ms: number): Promise<number> => {
      const before = network.count('withdraw');
      await world.clock.advance(ms);
      return network.count('withdraw') - before;
    };
    expect(await triesWithin(5_500)).toBeGreaterThan(0);
    expect(await triesWithin(4_500)).toBeGreaterThan(0);
    await world.clock.advance(5_000);
    expect(await triesWithin(20_000)).toBe(0);
  });
});
