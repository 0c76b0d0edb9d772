import { randomUUID } from 'node:crypto';
import { describe, expect } from '@jest/globals';
import { type BackendClaim, type ClaimRequest, type ClaimStatus } from '../../../lib/entries/backend.js';
import { type RedisBackend } from '../../../lib/entries/redis.js';
import { it } from '../../support/backends/test-redis.js';
import { until } from '../../support/time/until.js';

const QUEUE = 'nestjs-locked:{0}:queue:a';

describe('a thin lock on Redis', () => {
  it('is one string with all that people need to know', async (redis) => {
    const backend = redis.backend();
    const sequence = await sequenceOf(claim(backend, 'one', { process: 'me, myself' }));
    expect(await redis.admin.type(QUEUE)).toBe('string');
    const [entry, ...others] = await backend.inspect('a');
    expect(others).toEqual([]);
    expect(entry).toMatchObject({ id: 'one', maxHolders: 1, held: true, sequence, process: 'me, myself' });
    expect(entry!.leaseLeftMs).toBeGreaterThan(30_000);
    expect(await redis.admin.type(QUEUE)).toBe('string');
  });

  for (const [who, maxHolders] of [
    ['waits', 1],
    ['shares it', 2],
  ] as const) {
    it(`keeps its place, its sequence and what is left of its lease when another claim ${who}`, async (redis) => {
      const backend = redis.backend();
      const first = claim(backend, 'one', { maxHolders, process: 'me', leaseMs: 600_000 });
      const sequence = await sequenceOf(first);
      expect(await first.renew(200_000)).toBe('renewed');
      const status = await claim(backend, 'two', { maxHolders }).attempt({ enqueue: true });
      expect(status.held).toBe(maxHolders === 2);
      expect(status.sequence).toBeGreaterThan(sequence);

      const queue = await backend.inspect('a');
      expect(queue).toMatchObject([{ id: 'one', held: true, sequence, process: 'me' }, { id: 'two' }]);
      expect(queue[0]!.leaseLeftMs).toBeGreaterThan(150_000);
      expect(queue[0]!.leaseLeftMs).toBeLessThanOrEqual(200_000);
      expect(await first.renew(60_000)).toBe('renewed');
      expect(await first.withdraw()).toBe(true);
      expect(await backend.inspect('a')).toMatchObject([{ id: 'two', held: true }]);
    });
  }

  it('is not deleted with the short lease of a claim that waits for it', async (redis) => {
    const backend = redis.backend();
    await sequenceOf(claim(backend, 'holder', { leaseMs: 600_000 }));
    await claim(backend, 'waiter', { leaseMs: 60_000 }).attempt({ enqueue: true });
    expect(await redis.admin.pttl(QUEUE)).toBeGreaterThan(300_000);
  });

  it('is renewed for exactly the time that is asked for, and withdrawn once', async (redis) => {
    const backend = redis.backend();
    const first = claim(backend, 'one');
    await first.attempt({ enqueue: true });
    for (const leaseMs of [30_000, 90_000, 20_000]) {
      const sentAt = performance.now();
      expect(await first.renew(leaseMs)).toBe('renewed');
      const left = await redis.admin.pttl(QUEUE);
      expect(left).toBeGreaterThanOrEqual(leaseMs - (performance.now() - sentAt) - 2);
      expect(left).toBeLessThanOrEqual(leaseMs);
    }
    expect(await Promise.all([first.withdraw(), first.withdraw()])).toEqual([true, false]);
    expect(await first.renew(60_000)).toBe('lost');
    expect(await redis.admin.keys('nestjs-locked:*')).toEqual(['nestjs-locked:{0}:last']);
  });

  it('gets a larger sequence than all before it, although the clock of the server was set back', async (redis) => {
    const backend = redis.backend();
    const hour = 3_600_000_000;
    const last = Date.now() * 1_000 + hour;
    await redis.admin.set('nestjs-locked:{0}:last', last);
    let before = BigInt(last);
    for (let round = 0; round < 5; round += 1) {
      const others = ['b', 'c'].map((key) => claim(backend, `${key}${round}`, { key }));
      const own = claim(backend, `a${round}`);
      const [sequence] = await Promise.all([own, ...others].map((each) => sequenceOf(each)));
      expect(sequence).toBeGreaterThan(before);
      before = sequence!;
      // A claim that waits, and one that joins the empty queue afterwards.
      const waiting = claim(backend, `waits${round}`);
      const status = await waiting.attempt({ enqueue: true });
      expect(status.sequence).toBeGreaterThan(before);
      before = status.sequence!;
      await Promise.all([own, ...others, waiting].map((each) => each.withdraw()));
    }
  });

  it('blocks its key for one more lease at most if its process is dead and the clock was set back', async (redis) => {
    const backend = redis.backend();
    const dead = claim(backend, 'dead', { leaseMs: 20_000 });
    await dead.attempt({ enqueue: true });
    // What a clock leaves behind that is set back by an hour.
    await redis.admin.pexpire(QUEUE, 3_600_000);
    expect(await claim(backend, 'tries').attempt({ enqueue: false })).toMatchObject({ held: false, ahead: 1 });
    const [entry] = await backend.inspect('a');
    expect(entry!.leaseLeftMs).toBeLessThanOrEqual(20_000);
  });

  it('survives another claim that lacks a permission to wait', async (redis) => {
    const backend = redis.backend();
    await redis.admin.acl('SETUSER', 'partly', 'on', '>password', '&*', '~*', '+@all', '-rename');
    const first = claim(backend, 'one');
    await first.attempt({ enqueue: true });
    const other = claim(redis.backend({ url: `redis://partly:password@127.0.0.1:${redis.server.port}` }), 'two');
    await expect(other.attempt({ enqueue: true })).rejects.toThrow('permission denied');
    expect(await first.renew(60_000)).toBe('renewed');

    const waiting = claim(backend, 'three');
    expect(await waiting.attempt({ enqueue: true })).toMatchObject({ held: false, ahead: 1 });
    expect((await backend.inspect('a')).map(({ id }) => id)).toEqual(['one', 'three']);
    expect(await first.withdraw()).toBe(true);
  });
});

describe('a renewal on Redis', () => {
  it('tells the holder that it was evicted, in one command, and its withdrawal deletes the note of that', async (redis) => {
    const backend = redis.backend();
    const evicted = claim(backend, 'evicted');
    await evicted.attempt({ enqueue: true });
    expect(await backend.evict('a', 'evicted')).toBe(true);
    const watch = await redis.watch();
    expect(await evicted.renew(60_000)).toBe('evicted');
    expect(await redis.admin.keys('*:evicted:*')).toHaveLength(1);
    expect(await evicted.withdraw()).toBe('evicted');
    expect(await redis.admin.keys('*:evicted:*')).toEqual([]);
    const { sent } = await watch.take();
    expect(sent.map(({ name }) => name)).toEqual(['evalsha', 'evalsha']);
    expect(await evicted.renew(60_000)).toBe('lost');
  });

  it('for a shorter time lets the first waiter ask again, which learns when to come back', async (redis) => {
    const backend = redis.backend();
    const claims = ['holder', 'first', 'second'].map((id) => claim(backend, id));
    const [holder, first] = claims;
    const notified: [claim: number, status: ClaimStatus | undefined][] = [];
    claims.forEach((each, index) => each.watch!((status) => void notified.push([index, status])));
    for (const each of claims) await each.attempt({ enqueue: true });

    expect(await holder!.renew(60_000)).toBe('renewed');
    expect(await holder!.renew(20_000)).toBe('renewed');
    await until('a waiter is notified', () => notified.length > 0);
    expect(notified).toEqual([[1, undefined]]);
    const status = await first!.attempt({ enqueue: true });
    expect(status).toMatchObject({ held: false, ahead: 1 });
    expect(status.held || status.retryAfterMs).toBeLessThanOrEqual(20_010);
  });
});

describe('the queue of a key on Redis', () => {
  for (const limits of [[1_000], [1_000, 1_001]]) {
    it(`counts the holders once for all that leave together, with the limits ${limits}`, async (redis) => {
      const one = redis.backend();
      const holders = limits.flatMap((maxHolders) => claims(one, 1_000 / limits.length, { maxHolders }));
      expect((await join(holders)).every(({ held }) => held)).toBe(true);
      const waiters = claims(redis.backend(), 1, { maxHolders: 1_000 });
      expect(await join(waiters)).toMatchObject([{ held: false, ahead: 1_000 }]);
      await redis.admin.config('RESETSTAT');
      expect(await Promise.all(holders.map((each) => each.withdraw()))).toEqual(holders.map(() => true));
      const [, reads] = /cmdstat_zrange:calls=(\d+)/.exec(await redis.admin.info('commandstats')) ?? [];
      expect(Number(reads)).toBeLessThan(5 * holders.length);
      expect(await join(waiters)).toMatchObject([{ held: true }]);
    });
  }

  it('grants the key to the next living process behind any number of claims of a dead one', async (redis) => {
    const [holder] = claims(redis.backend(), 1);
    const dead = redis.backend();
    const [waiter] = claims(redis.backend(), 1);
    await join([holder!]);
    await join(claims(dead, 500));
    const notified = new Promise<ClaimStatus>((resolve) => waiter!.watch!((status) => status && resolve(status)));
    expect(await join([waiter!])).toMatchObject([{ held: false, ahead: 501 }]);
    await dead.close();
    await until('the process no longer subscribes', async () => {
      return ((await redis.admin.pubsub('CHANNELS', 'nestjs-locked:*')) as string[]).length === 2;
    });
    await holder!.withdraw();
    expect(await notified).toMatchObject({ held: true });
  });

  it('tells a waiter to come back when the lease of any holder may end, not only of the first', async (redis) => {
    const one = redis.backend();
    await join([...claims(one, 1, { maxHolders: 2 }), ...claims(one, 1, { maxHolders: 3, leaseMs: 20_000 })]);
    const [status] = await join(claims(redis.backend(), 1, { maxHolders: 2 }));
    expect(status).toMatchObject({ held: false, ahead: 2 });
    expect(status!.held || status!.retryAfterMs).toBeLessThanOrEqual(1.1 * 20_000);
  });

  it('takes less than a second of computing to pass from a writer to two thousand readers', async (redis) => {
    const backend = redis.backend();
    // Other processes do not delay this clock.
    const computedSeconds = async () => Number(/used_cpu_user:([\d.]+)/.exec(await redis.admin.info('cpu'))![1]);
    const writer = claim(backend, 'writer');
    await join([writer, ...claims(backend, 2_000, { maxHolders: Infinity })]);
    const before = await computedSeconds();
    await writer.withdraw();
    expect((await computedSeconds()) - before).toBeLessThan(1);
    expect((await backend.inspect('a')).filter(({ held }) => held)).toHaveLength(2_000);
  });

  it('admits no reader beside a writer that has replaced the last reader in the same batch', async (redis) => {
    const backend = redis.backend();
    // Until the backend has subscribed to its channel, it does not send the calls of a turn in their order.
    await backend.verify();
    const reader = claim(backend, 'reader', { maxHolders: Infinity });
    await sequenceOf(reader);
    const [, , , writer, nextReader] = await Promise.all([
      // This call may be sent alone. The others share the next command, in which the first one counts the holders.
      claim(backend, 'other', { key: 'other' }).attempt({ enqueue: true }),
      claim(backend, 'refused').attempt({ enqueue: false }),
      reader.withdraw(),
      claim(backend, 'writer').attempt({ enqueue: true }),
      claim(backend, 'next-reader', { maxHolders: Infinity }).attempt({ enqueue: true }),
    ]);
    expect([writer.held, nextReader.held]).toEqual([true, false]);
  });
});

function claim(backend: RedisBackend, id: string, request: Partial<ClaimRequest> = {}): BackendClaim {
  return backend.claim({ key: 'a', id, maxHolders: 1, leaseMs: 60_000, ...request });
}

function claims(backend: RedisBackend, count: number, request: Partial<ClaimRequest> = {}): BackendClaim[] {
  return Array.from({ length: count }, () => claim(backend, randomUUID(), request));
}

function join(all: readonly BackendClaim[]): Promise<ClaimStatus[]> {
  return Promise.all(all.map(async (each) => each.attempt({ enqueue: true })));
}

async function sequenceOf(attempting: BackendClaim): Promise<bigint> {
  const status = await attempting.attempt({ enqueue: true });
  expect(status.held).toBe(true);
  return status.sequence!;
}
