import { describe, expect } from '@jest/globals';
import { CLOSED_PORT, it, type TestRedis, untilWaiting } from '../../support/backends/test-redis.js';

describe('a claim on Redis when a server becomes the primary', () => {
  it('gets a new sequence, above all that were given before, because those may have been granted', async (redis) => {
    const [first, second, third] = [1, 2, 3].map(() => redis.manager());
    const holder = await first!.acquire('a');
    const waiting = [second!.acquire('a')];
    await untilWaiting(first!);
    waiting.push(third!.acquire('a'));
    await untilWaiting(first!, 2);
    const before = await redis.backend().inspect('a');

    await beginEpoch(redis);

    expect(await holder.release()).toBe(true);
    const tokens: bigint[] = [];
    await Promise.all(
      waiting.map(async (acquiring) => {
        const lock = await acquiring;
        tokens.push(lock.fencingToken);
        await lock.release();
      }),
    );
    expect(tokens[0]! >> 10n).toBeGreaterThan(before.at(-1)!.sequence!);
    expect(tokens[1]!).toBeGreaterThan(tokens[0]!);
  });

  it('gives up a sequence that a run gave it, although it never learned that sequence', async (redis) => {
    const backend = redis.backend();
    const request = { key: 'a', maxHolders: 1, leaseMs: 60_000 };
    const reserve = { type: 'reserve', key: 'a', id: 'reservation', owner: 'ann', ttlMs: 600_000 } as const;
    const { entry } = await backend.updateReservation(reserve);
    const waiter = backend.claim({ ...request, id: 'waiter' });
    await waiter.attempt({ enqueue: true });
    await backend.claim({ ...request, id: 'run', reservationSequence: entry!.sequence }).attempt({ enqueue: false });
    const renumbered = (await backend.inspect('a')).at(-1)!.sequence!;

    await beginEpoch(redis);

    expect((await waiter.attempt({ enqueue: true })).sequence).toBeGreaterThan(renumbered);
  });

  it('keeps the lock when a copy of its last attempt arrives in the next epoch', async (redis) => {
    const backend = redis.backend();
    const watch = await redis.watch();
    const [holder, next] = ['one', 'two'].map((id) => backend.claim({ key: 'e', id, maxHolders: 1, leaseMs: 60_000 }));
    await holder!.attempt({ enqueue: true });
    for (let attempts = 0; attempts < 2; attempts += 1) await next!.attempt({ enqueue: true });
    const { sent } = await watch.take();
    const lastAttempt = sent.findLast(({ args }) => args.includes('J'))!;

    await holder!.withdraw();
    await beginEpoch(redis);
    await redis.admin.call(lastAttempt.name, ...lastAttempt.args);
    expect(await next!.renew(60_000)).toBe('renewed');
    expect(await next!.withdraw()).toBe(true);
  });

  it('is not renewed by a server on which it waits, until that server grants it', async (redis) => {
    const backend = redis.backend();
    const [before, next] = ['one', 'two'].map((id) => backend.claim({ key: 'f', id, maxHolders: 1, leaseMs: 60_000 }));
    for (const claim of [before!, next!]) await claim.attempt({ enqueue: true });
    // Simulates a grant by another server, which has failed since.
    await expect(next!.renew(60_000)).rejects.toThrow('does not know yet');
    expect(await before!.renew(60_000)).toBe('renewed');
    expect(await before!.withdraw()).toBe(true);
    expect(await next!.renew(60_000)).toBe('renewed');
    expect(await next!.withdraw()).toBe(true);
  });

  it('is renewed by that server when the claim before it has expired, although nobody else asks', async (redis) => {
    const backend = redis.backend();
    const [before, next] = ['one', 'two'].map((id) => backend.claim({ key: 'f', id, maxHolders: 1, leaseMs: 60_000 }));
    for (const claim of [before!, next!]) await claim.attempt({ enqueue: true });
    await before!.renew(0);
    await expect(next!.renew(60_000)).rejects.toThrow('does not know yet');
    expect(await next!.renew(60_000)).toBe('renewed');
  });

  it('loses the lock and leaves the queue if the server has it with another sequence', async (redis) => {
    const lock = await redis.manager({ leaseMs: 60_000, virtual: true }).acquire('d');
    const queue = 'nestjs-locked:{0}:queue:d';
    const [sequence, ...claim] = (await redis.admin.get(queue))!.split(' ');
    // Simulates a grant by another server, after which this one took over with an older copy of the queue.
    await redis.admin.set(queue, [BigInt(sequence!) - 1n, ...claim].join(' '), 'KEEPTTL');
    // The holder learns of its loss from its next renewal.
    await redis.time.advance(30_000);
    expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', reason: 'not-found' });
    expect(await redis.backend().inspect('d')).toEqual([]);
    expect(await lock.release()).toBe(false);
  });
});

async function beginEpoch({ admin }: TestRedis): Promise<void> {
  await admin.replicaof('127.0.0.1', CLOSED_PORT);
  await admin.replicaof('NO', 'ONE');
}
