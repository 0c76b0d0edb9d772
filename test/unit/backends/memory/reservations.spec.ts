import { describe, expect, it } from '@jest/globals';
import { MemoryBackend } from '../../../../lib/entries/memory.js';
import { VirtualClock } from '../../../support/time/virtual-clock.js';

describe('reservations in a memory backend whose claims do not expire', () => {
  function setUp() {
    const clock = new VirtualClock();
    const backend = new MemoryBackend({ clock });
    const queues: ReadonlyMap<string, unknown> = Reflect.get(backend, 'queues');
    const reserve = (key: string, ttlMs: number) =>
      backend.updateReservation({ type: 'reserve', key, id: key, owner: 'ann', ttlMs });
    return { clock, backend, queues, reserve };
  }

  it('expire exactly, and tell a waiter when', async () => {
    const { clock, backend, reserve } = setUp();
    reserve('seat', 100);
    const waiter = backend.claim({ key: 'seat', id: 'waiter', maxHolders: 1, leaseMs: 10_000 });
    await clock.advance(99);
    expect(waiter.attempt({ enqueue: true })).toMatchObject({ held: false, retryAfterMs: 1 });
    await clock.advance(1);
    expect(waiter.attempt({ enqueue: true })).toMatchObject({ held: true, leaseMs: Infinity });
  });

  it('are removed by later calls after they have expired, at most 1,000 by each', async () => {
    const { clock, backend, queues, reserve } = setUp();
    reserve('live', 1_000);
    for (let n = 0; n < 100_000; n++) reserve(`cool-down:${n}`, 100);
    await clock.advance(100);
    backend.updateReservation({ type: 'read', key: 'other' });
    expect(queues.size).toBeGreaterThanOrEqual(99_000);
    for (let n = 0; n < 101; n++) backend.updateReservation({ type: 'read', key: 'other' });
    expect([queues.size, queues.has('live')]).toEqual([1, true]);
  });

  it('do not pile up between reservations that stay', async () => {
    const { clock, queues, reserve } = setUp();
    for (let n = 0; n < 100; n++) reserve(`seat:${n}`, 60_000);
    for (let n = 0; n < 1_000; n++) {
      reserve(`cool-down:${n}`, 10);
      await clock.advance(1);
    }
    expect(queues.size).toBeLessThan(250);
  });
});
