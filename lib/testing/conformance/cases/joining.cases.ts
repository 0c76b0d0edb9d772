import assert from 'node:assert/strict';
import { defineMutexCase, defineSingleCase, defineTimingSensitiveCase } from '../conformance-case.js';

/** Tests how `attempt` adds claims to the queue of a key. */
export const joiningCases = [
  defineMutexCase('a claim on a free key is granted at once', async (context) => {
    const key = await context.createMutexKey();
    const claim = context.createClaim(await context.connect(), key);
    await claim.attemptAndExpectHeld();
    await context.waitForQueueCounts(key, { holders: 1, waiters: 0 });
  }),

  defineMutexCase('a repeated attempt of a holder or a waiter adds no second claim', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    const holder = context.createClaim(clientA, key);
    const waiter = context.createClaim(clientB, key);
    const { sequence } = await holder.attemptAndExpectHeld();
    for (let round = 0; round < 3; round += 1) {
      await waiter.attemptAndExpectWaiting(1);
      assert.equal((await holder.attemptAndExpectHeld()).sequence, sequence, 'sequence after a repeated attempt');
    }
    await context.waitForQueue(key, holder, waiter);
    await holder.withdrawAndExpectRemoved();
    await waiter.attemptAndExpectHeld();
    await holder.withdrawAndExpectAbsent();
    await context.waitForQueue(key, waiter);
  }),

  defineMutexCase('two claim objects with the same id act as one claim', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    const holder = context.createClaim(clientA, key);
    const waiter = context.createClaim(clientB, key);
    const { sequence } = await holder.attemptAndExpectHeld();
    await waiter.attemptAndExpectWaiting(1);
    const sameHolder = context.createClaim(clientA, key, { id: holder.id });
    const sameWaiter = context.createClaim(clientB, key, { id: waiter.id });
    assert.equal((await sameHolder.attemptAndExpectHeld()).sequence, sequence, 'sequence of the same claim');
    await sameWaiter.attemptAndExpectWaiting(1);
    await sameHolder.renewAndExpectHeld();
    await context.waitForQueue(key, holder, waiter);
    await sameHolder.withdrawAndExpectRemoved();
    await holder.withdrawAndExpectAbsent();
    await waiter.attemptAndExpectHeld();
  }),

  defineMutexCase('a refused attempt leaves nothing in the queue and does not affect the holder', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    const holder = context.createClaim(clientA, key);
    const { sequence } = await holder.attemptAndExpectHeld();
    const readLeaseLeftMs = async (): Promise<number> => (await context.readQueue(key))[0]!.leaseLeftMs;
    const leaseLeftBeforeMs = await readLeaseLeftMs();
    for (const client of [clientA, clientB, clientB]) {
      const refusedClaim = context.createClaim(client, key, { leaseMs: context.shortLeaseMs });
      await refusedClaim.tryAndExpectRefused();
      await refusedClaim.withdrawAndExpectAbsent();
    }
    const leaseLeftAfterMs = await readLeaseLeftMs();
    assert.ok(
      leaseLeftAfterMs > leaseLeftBeforeMs / 2,
      `the lease of the holder has ${leaseLeftAfterMs} ms left, and had ${leaseLeftBeforeMs} ms before the attempts`,
    );
    const status = await holder.attemptAndExpectHeld();
    assert.equal(status.sequence, sequence, 'sequence of the holder');
    await context.waitForQueue(key, holder);
    await holder.withdrawAndExpectRemoved();
    await context.waitForQueue(key);
  }),

  defineMutexCase('a waiter whose last attempt is refused is no longer in the queue', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    const holder = context.createClaim(clientA, key);
    const refusedWaiter = context.createClaim(clientB, key);
    const remainingWaiter = context.createClaim(clientB, key);
    await holder.attemptAndExpectHeld();
    await refusedWaiter.attemptAndExpectWaiting(1);
    await remainingWaiter.attemptAndExpectWaiting(2);
    await refusedWaiter.tryAndExpectRefused();
    await context.waitForQueue(key, holder, remainingWaiter);
    await refusedWaiter.withdrawAndExpectAbsent();
    await remainingWaiter.attemptAndExpectWaiting(1);
    await holder.withdrawAndExpectRemoved();
    await remainingWaiter.attemptAndExpectHeld();
  }),

  defineMutexCase(
    'a claim that is granted with enqueue: false keeps the key, whether it has waited or not',
    async (context) => {
      const key = await context.createMutexKey();
      const [clientA, clientB] = await context.connectTwo();
      const first = context.createClaim(clientA, key);
      const waiter = context.createClaim(clientB, key);
      const { sequence } = await first.tryAndExpectHeld();
      await waiter.attemptAndExpectWaiting(1);
      assert.equal((await first.tryAndExpectHeld()).sequence, sequence, 'sequence after a repeated attempt');
      await first.withdrawAndExpectRemoved();
      await waiter.tryAndExpectHeld();
      await context.createClaim(clientA, key).tryAndExpectRefused();
      await context.waitForQueue(key, waiter);
    },
  ),

  defineMutexCase('a key is free as soon as its holder has withdrawn', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    for (let round = 0; round < 10; round += 1) {
      const holder = context.createClaim(clientA, key);
      await holder.tryAndExpectHeld();
      await context.createClaim(clientB, key).tryAndExpectRefused();
      await holder.withdrawAndExpectRemoved();
    }
  }),

  defineMutexCase(
    'claims that join at the same time form one queue, and only the first is granted',
    async (context) => {
      const key = await context.createMutexKey();
      const clients = await context.connectTwo();
      const claims = Array.from({ length: 12 }, (_, n) => context.createClaim(clients[n % 2]!, key));
      const statuses = await Promise.all(claims.map((claim) => claim.attempt()));
      const aheadCounts = statuses.map((status) =>
        status.held ? 0 : status.ahead - context.countBackgroundHolders(key),
      );
      assert.deepEqual(
        aheadCounts.toSorted((a, b) => a - b),
        claims.map((_, position) => position),
        'number of claims ahead of each claim',
      );
      await context.waitForQueue(
        key,
        ...claims.toSorted((a, b) => aheadCounts[claims.indexOf(a)]! - aheadCounts[claims.indexOf(b)]!),
      );
    },
  ),

  defineTimingSensitiveCase(
    'a waiter gets a time after which to retry, and stays in the queue until then',
    async (context) => {
      const key = await context.createMutexKey();
      // A waiter may retry when a third of its lease is left, and that third must outlast a pause of the process.
      const requestedMs = 3 * context.shortLeaseMs;
      const [clientA, clientB] = [await context.connect(), await context.connect(requestedMs)];
      // Find out which lease duration the backend grants to the waiters below. It may differ from the requested one.
      const { leaseMs } = await context
        .createClaim(clientB, context.createKey(), { leaseMs: requestedMs })
        .attemptAndExpectHeld();
      await context.createClaim(clientA, key).attemptAndExpectHeld();
      for (const ahead of [1, 2]) {
        const waiter = context.createClaim(clientB, key, { leaseMs: requestedMs });
        const { retryAfterMs } = await waiter.attemptAndExpectWaiting(ahead);
        assert.ok(retryAfterMs > 0, `a retryAfterMs of ${retryAfterMs} makes the claim retry without a delay`);
        assert.ok(
          retryAfterMs <= 2 * leaseMs,
          `a retryAfterMs of ${retryAfterMs} is too long for a lease of ${leaseMs} ms`,
        );
        await context.sleep(retryAfterMs);
        const { response: queue } = await context.callWithRetry(() => clientB.inspect(key));
        assert.ok(
          queue.some(({ id }) => id === waiter.id),
          `the waiter is no longer in the queue after ${retryAfterMs} ms`,
        );
        await waiter.withdrawAndExpectRemoved();
        await context.createClaim(clientA, key).attemptAndExpectWaiting(ahead);
      }
    },
  ),

  defineSingleCase('claims with the same id on two keys do not affect each other', async (context) => {
    const client = await context.connect();
    const first = context.createClaim(client, context.createKey());
    const second = context.createClaim(client, context.createKey(), { id: first.id });
    await first.attemptAndExpectHeld();
    await second.attemptAndExpectHeld();
    await first.withdrawAndExpectRemoved();
    await second.renewAndExpectHeld();
    await second.withdrawAndExpectRemoved();
  }),
];
