import assert from 'node:assert/strict';
import type { ClaimStatus } from '../../../core/contract/lock-backend.interface.js';
import { addTag, defineMutexCase } from '../conformance-case.js';

/** Tests `evict`, with which one client removes the claim of another client from the queue. */
export const evictingCases = [
  defineMutexCase(
    'an evicted holder gets a LockLostError, and the next claim is granted with a larger sequence',
    async (context) => {
      const key = await context.createMutexKey();
      const [clientA, clientB] = await context.connectTwo();
      const holder = context.createClaim(clientA, key);
      const waiter = context.createClaim(clientB, key);
      const { sequence } = await holder.attemptAndExpectHeld();
      await waiter.attemptAndExpectWaiting(1);
      await holder.evictAndExpectRemoved(clientB);
      await context.waitForQueue(key, waiter);
      const grant = await waiter.attemptUntilHeld();
      assert.ok(grant.sequence > sequence, `sequence ${grant.sequence} of the next holder after ${sequence}`);
      await holder.renewAndExpectEvicted();
      await holder.attemptAndExpectEvicted();
      await context.waitForQueue(key, waiter);
      await holder.withdrawAndExpectEvicted();
      await waiter.renewAndExpectHeld();
      await context.createClaim(clientA, key).tryAndExpectRefused();
      await context.waitForQueue(key, waiter);
    },
  ),

  defineMutexCase('a holder that withdraws before its next renewal learns that it was evicted', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    const holder = context.createClaim(clientA, key);
    await holder.attemptAndExpectHeld();
    await holder.evictAndExpectRemoved(clientB);
    await holder.withdrawAndExpectEvicted();
    await context.waitForQueue(key);
  }),

  defineMutexCase('an evicted waiter gets a LockLostError and does not join the queue again', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    const holder = context.createClaim(clientA, key);
    const waiter = context.createClaim(clientB, key);
    const lastWaiter = context.createClaim(clientA, key);
    await holder.attemptAndExpectHeld();
    await waiter.attemptAndExpectWaiting(1);
    await lastWaiter.attemptAndExpectWaiting(2);
    await waiter.evictAndExpectRemoved(clientA);
    await context.waitForQueue(key, holder, lastWaiter);
    await waiter.attemptAndExpectEvicted();
    await waiter.attemptAndExpectEvicted();
    await context.waitForQueue(key, holder, lastWaiter);
    await waiter.withdrawAndExpectEvicted();
    await holder.renewAndExpectHeld();
    await lastWaiter.attemptAndExpectWaiting(1);
    await holder.withdrawAndExpectRemoved();
    await lastWaiter.attemptUntilHeld();
  }),

  defineMutexCase('an evicted waiter is not notified of a grant when the claim ahead of it leaves', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    const holder = context.createClaim(clientA, key);
    const waiter = context.createClaim(clientB, key);
    const lastWaiter = context.createClaim(clientA, key);
    const grants: (ClaimStatus | undefined)[] = [];
    waiter.watch((status) => void (status?.held && grants.push(status)));
    await holder.attemptAndExpectHeld();
    await waiter.attemptAndExpectWaiting(1);
    await lastWaiter.attemptAndExpectWaiting(2);
    await waiter.evictAndExpectRemoved(clientA);
    await holder.withdrawAndExpectRemoved();
    await lastWaiter.attemptUntilHeld();
    // Wait for notifications that are still in flight.
    await context.sleep(60);
    assert.deepEqual(grants, []);
  }),

  defineMutexCase('an eviction returns true once, and false if the claim is not in the queue', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    const [holder, waiter, unusedClaim, withdrawnClaim] = [clientA, clientB, clientA, clientB].map((client) =>
      context.createClaim(client, key),
    );
    await withdrawnClaim!.attemptAndExpectHeld();
    await withdrawnClaim!.withdrawAndExpectRemoved();
    await holder!.attemptAndExpectHeld();
    await waiter!.attemptAndExpectWaiting(1);
    for (const claim of [unusedClaim!, withdrawnClaim!]) await claim.evictAndExpectAbsent(clientB);
    await context.waitForQueue(key, holder!, waiter!);
    await holder!.evictAndExpectRemoved(clientB);
    await holder!.evictAndExpectAbsent(clientB);
    await context.waitForQueue(key, waiter!);
    await waiter!.attemptUntilHeld();
  }),

  defineMutexCase('sequences rise over evictions that empty the queue', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    let lastSequence = 0n;
    for (let round = 0; round < 4; round += 1) {
      const holder = context.createClaim(round % 2 === 0 ? clientA : clientB, key);
      const { sequence } = await holder.attemptUntilHeld();
      assert.ok(sequence > lastSequence, `sequence ${sequence} after ${lastSequence}`);
      lastSequence = sequence;
      await holder.evictAndExpectRemoved(clientB);
      await context.waitForQueue(key);
    }
  }),

  ...addTag(
    'notifications',
    defineMutexCase('a waiter is notified when an eviction grants it the key', async (context) => {
      const key = await context.createMutexKey();
      const [clientA, clientB] = await context.connectTwo();
      const holder = context.createClaim(clientA, key);
      const waiter = context.createClaim(clientB, key);
      let notificationCount = 0;
      waiter.watch(() => void (notificationCount += 1));
      await holder.attemptAndExpectHeld();
      await waiter.attemptAndExpectWaiting(1);
      // Wait for notifications that are still in flight.
      await context.sleep(60);
      notificationCount = 0;
      await holder.evictAndExpectRemoved(clientA);
      await context.waitUntil('the waiter is notified', () => notificationCount > 0);
      await waiter.attemptAndExpectHeld();
    }),
  ),
];
