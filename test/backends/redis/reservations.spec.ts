import { describe, expect } from '@jest/globals';
import { type BackendClaim, type ClaimRequest, type ReservationResponse } from '../../../lib/entries/backend.js';
import { type RedisBackend } from '../../../lib/entries/redis.js';
import { systemClock } from '../../../lib/utils/clock.js';
import { it } from '../../support/backends/test-redis.js';
import { until } from '../../support/time/until.js';

const QUEUE = 'nestjs-locked:{0}:queue:a';
const LAST = 'nestjs-locked:{0}:last';
const LEASE_MS = 100_000;
const DAY_MS = 86_400_000;

describe('a reservation on Redis', () => {
  it('is one string that Redis deletes, and takes one command', async (redis) => {
    const backend = redis.backend();
    await reserve(backend, { key: 'warm-up', ttlMs: 1 });
    const watch = await redis.watch();
    await reserve(backend);
    expect((await watch.take()).sent.filter(({ args }) => args.includes(QUEUE))).toHaveLength(1);
    expect(await redis.admin.type(QUEUE)).toBe('string');
    expect(await redis.admin.pttl(QUEUE)).toBeGreaterThan(399 * DAY_MS);

    const keys = Array.from({ length: 2_000 }, (_, index) => `cool-down ${index}`);
    await Promise.all(keys.map((key) => reserve(backend, { key, ttlMs: 20 })));
    await until('the cool-downs are deleted', async () => (await redis.admin.keys('*:queue:*')).length === 1);
  });

  it('lowers the TTL of the queue when it is shortened, released or evicted', async (redis) => {
    const backend = redis.backend();
    for (const [key, end] of [
      ['shortened', (reserved: ReservationResponse) => change(backend, reserved, LEASE_MS, 'shortened')],
      ['released', (reserved: ReservationResponse) => change(backend, reserved, 0, 'released')],
      ['evicted', () => backend.evict('evicted', 'reservation')],
    ] as const) {
      const reserved = await reserve(backend, { key });
      await claim(backend, 'waiter', { key }).attempt({ enqueue: true });
      await end(reserved);
      const ttlMs = await redis.admin.pttl(`nestjs-locked:{0}:queue:${key}`);
      expect(ttlMs).toBeGreaterThan(LEASE_MS);
      expect(ttlMs).toBeLessThanOrEqual(1.6 * LEASE_MS + 1_000);
    }
    expect(await redis.admin.keys('*:evicted:*')).toEqual([]);
  });

  it('is confirmed, extended and released while the server is out of memory', async (redis) => {
    const backend = redis.backend();
    await reserve(backend);
    await claim(backend, 'waiter').attempt({ enqueue: true });
    await redis.admin.config('SET', 'maxmemory', 1);
    await expect(reserve(backend, { key: 'b' })).rejects.toThrow('out of memory');
    const extended = await change(backend, await reserve(backend), DAY_MS);
    expect(extended.entry?.reservation?.revision).toBe(2);
    expect(await change(backend, extended, 0)).toMatchObject({ isApplied: true, entry: { id: 'waiter', held: true } });
  });

  it('is not created by a request that arrives after its timeout', async (redis) => {
    let offsetMs = 0;
    const backend = redis.backend(undefined, {
      now: () => systemClock.now() + offsetMs,
      wall: () => systemClock.wall(),
      setTimeout: (callback, delayMs) => systemClock.setTimeout(callback, delayMs),
      setImmediate: (callback) => systemClock.setImmediate(callback),
    });
    await backend.inspect('a');
    // To the server, a request that carries an old time looks like a delayed one.
    offsetMs = -DAY_MS;
    await expect(reserve(backend)).rejects.toThrow('too late');
    expect(await backend.inspect('a')).toEqual([]);
    expect(await reserve(backend)).toMatchObject({ isApplied: true });
  });
});

describe('a run under a reservation on Redis', () => {
  it('gives 200 waiters larger sequences in their order, tells the first, and raises the last sequence', async (redis) => {
    const backend = redis.backend();
    // With a last sequence in the future, the clock cannot hide a sequence that is issued twice.
    await redis.admin.set(LAST, (Date.now() + DAY_MS) * 1_000);
    const reserved = await reserve(backend);
    const ids = Array.from({ length: 200 }, (_, index) => `waiter-${index}`);
    const notified = new Set<string>();
    await Promise.all(
      ids.map(async (id, index) => {
        const waiter = claim(backend, id, { maxHolders: index < 3 || index > 5 ? Infinity : 1 });
        waiter.watch?.(() => notified.add(id));
        await waiter.attempt({ enqueue: true });
      }),
    );

    const run = claim(backend, 'run', { reservationSequence: reserved.entry?.sequence });
    const { sequence = 0n } = await run.attempt({ enqueue: false });
    await claim(backend, 'later').attempt({ enqueue: true });
    const [first, reservation, ...waiters] = await backend.inspect('a');
    expect(first).toMatchObject({ id: 'run', held: true, sequence });
    expect(reservation).toMatchObject({ held: false, sequence: reserved.entry?.sequence });
    expect(waiters.map(({ id }) => id)).toEqual([...ids, 'later']);
    expect(waiters[0]?.sequence).toBeGreaterThan(sequence);
    expect(new Set(waiters.map((waiter) => waiter.sequence)).size).toBe(201);
    await until('a waiter is notified', () => notified.size > 0);
    expect([...notified]).toEqual(['waiter-0']);

    await claim(backend, 'later').withdraw();
    await run.withdraw();
    await change(backend, reserved, 0);
    expect(await claim(backend, 'waiter-199', { maxHolders: Infinity }).attempt({ enqueue: true })).toMatchObject({
      held: false,
    });
    expect((await backend.inspect('a')).filter(({ held }) => held).map(({ id }) => id)).toEqual(ids.slice(0, 3));
  });

  it('keeps the queue for its whole lease, even if the reservation ends sooner', async (redis) => {
    const backend = redis.backend();
    const { entry } = await reserve(backend, { ttlMs: LEASE_MS });
    const run = claim(backend, 'run', { reservationSequence: entry?.sequence, leaseMs: 10 * LEASE_MS });
    expect(await run.attempt({ enqueue: false })).toMatchObject({ held: true });
    expect(await redis.admin.pttl(QUEUE)).toBeGreaterThan(5 * LEASE_MS);
  });

  it('leaves the key to the reservation, and makes the first waiter ask when that expires', async (redis) => {
    const backend = redis.backend();
    const reserved = await reserve(backend);
    const run = claim(backend, 'run', { reservationSequence: reserved.entry?.sequence });
    await run.attempt({ enqueue: false });
    const waiter = claim(backend, 'waiter');
    let notifications = 0;
    waiter.watch?.(() => (notifications += 1));
    await waiter.attempt({ enqueue: true });
    await run.withdraw();
    await until('the waiter is notified', () => notifications === 1);
    expect(await backend.inspect('a')).toMatchObject([{ id: 'reservation', held: true }, { held: false }]);

    await change(backend, reserved, LEASE_MS / 2);
    await until('the waiter is notified of the shortening', () => notifications === 2);
    const status = await waiter.attempt({ enqueue: true });
    expect(status.held || status.retryAfterMs).toBeLessThanOrEqual(LEASE_MS / 2 + 10);
  });
});

function reserve(backend: RedisBackend, { key = 'a', ttlMs = 400 * DAY_MS } = {}): Promise<ReservationResponse> {
  return backend.updateReservation({ type: 'reserve', key, id: 'reservation', owner: 'ann', ttlMs });
}

function change(
  backend: RedisBackend,
  { entry }: ReservationResponse,
  ttlMs: number,
  key = 'a',
): Promise<ReservationResponse> {
  const [sequence, revision] = [entry!.sequence!, entry!.reservation!.revision];
  return backend.updateReservation({ type: 'change', key, sequence, revision, ttlMs });
}

function claim(backend: RedisBackend, id: string, request: Partial<ClaimRequest> = {}): BackendClaim {
  return backend.claim({ key: 'a', id, maxHolders: 1, leaseMs: LEASE_MS, ...request });
}
