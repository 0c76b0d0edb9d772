import assert from 'node:assert/strict';
import type { CheckedClaim } from '../checked-claim.js';
import { defineMutexCase, defineSingleCase, defineTimingSensitiveCase } from '../conformance-case.js';

/**
 * Tests that a claim expires when its process stops sending requests. The titles call such a claim "silent". A claim
 * may expire late, but never early.
 *
 * A claim that is meant to expire uses a separate client, because some backends expire all claims of a client together.
 * Only that claim has a short lease, and no step relies on it still being in the queue, so a slow machine cannot fail
 * these cases. The exceptions are the cases that must keep a short lease alive, which use `defineTimingSensitiveCase`.
 */
export const leasesCases = [
  defineMutexCase('a renewal does not succeed for a claim that waits', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, clientB] = await context.connectTwo();
    const holder = context.createClaim(clientA, key);
    const waiter = context.createClaim(clientB, key);
    await holder.attemptAndExpectHeld();
    await waiter.attemptAndExpectWaiting(1);
    await waiter.renewAndExpectRefused();
    await holder.renewAndExpectHeld();
  }),

  defineMutexCase(
    'a silent waiter blocks the claims behind it until its lease has ended, and not longer',
    async (context) => {
      const key = await context.createMutexKey();
      const [clientA, clientB] = await context.connectTwo();
      const client = await context.connect(context.shortLeaseMs);
      const holder = context.createClaim(clientA, key);
      const expiringClaim = context.createClaim(client, key, { leaseMs: context.shortLeaseMs });
      const waiter = context.createClaim(clientB, key);
      const { leaseMs } = await holder.attemptAndExpectHeld();
      await expiringClaim.attemptUntilWaiting(1);
      await context.disconnect(client);
      await waiter.attempt();
      await holder.withdrawAndExpectRemoved();
      await waiter.attemptUntilHeld();
      expiringClaim.assertLeaseExpired(Math.min(leaseMs, context.shortLeaseMs));
      await context.waitForQueue(key, waiter);
    },
  ),

  defineMutexCase('the claim of a silent waiter expires without an effect on other claims', async (context) => {
    const key = await context.createMutexKey();
    const [clientA, client] = [await context.connect(), await context.connect(context.shortLeaseMs)];
    const holder = context.createClaim(clientA, key);
    const expiringClaim = context.createClaim(client, key, { leaseMs: context.shortLeaseMs });
    const waiter = context.createClaim(clientA, key);
    const { leaseMs, sequence } = await holder.attemptAndExpectHeld();
    await expiringClaim.attemptUntilWaiting(1);
    const reconnect = await context.disconnect(client);
    await waiter.attemptUntilWaiting(1);
    expiringClaim.assertLeaseExpired(Math.min(leaseMs, context.shortLeaseMs));
    assert.equal((await holder.attemptAndExpectHeld()).sequence, sequence, 'sequence of the holder');
    await context.waitForQueue(key, holder, waiter);
    await reconnect();
    await expiringClaim.withdrawAndExpectAbsent();
  }),

  defineSingleCase(
    'the claim of one silent holder of a shared key expires without an effect on the other holders',
    async (context) => {
      const key = context.createKey();
      const [client, other] = [await context.connect(context.shortLeaseMs), await context.connect()];
      const otherHolders = [
        context.createClaim(other, key, { maxHolders: 3 }),
        context.createClaim(other, key, { maxHolders: 3 }),
      ];
      const expiringClaim = context.createClaim(client, key, { maxHolders: 3, leaseMs: context.shortLeaseMs });
      const waiter = context.createClaim(other, key, { maxHolders: 3 });
      const sequences = [(await otherHolders[0]!.attemptAndExpectHeld()).sequence];
      const { leaseMs } = await expiringClaim.attemptUntilHeld();
      sequences.push((await otherHolders[1]!.attemptUntilHeld()).sequence);
      await context.disconnect(client);
      await waiter.attemptUntilHeld();
      expiringClaim.assertLeaseExpired(leaseMs);
      for (const [n, holder] of otherHolders.entries())
        assert.equal((await holder.attemptAndExpectHeld()).sequence, sequences[n], 'sequence of another holder');
      await context.waitForQueue(key, ...otherHolders, waiter);
    },
  ),

  defineSingleCase(
    'the key of a silent holder becomes free also for new clients that ask only once',
    async (context) => {
      const key = context.createKey();
      const client = await context.connect(context.shortLeaseMs);
      const expiringClaim = context.createClaim(client, key, { leaseMs: context.shortLeaseMs });
      const { leaseMs } = await expiringClaim.attemptUntilHeld();
      await context.disconnect(client);
      await context.sleep(2 * leaseMs);
      const canNewClientAcquire = async (): Promise<boolean> =>
        context.createClaim(await context.connect(), key).tryAcquire();
      await context.waitUntil('a new client is granted the key', canNewClientAcquire);
    },
  ),

  defineTimingSensitiveCase('renewals keep a claim held for longer than its lease', async (context) => {
    const key = await context.createMutexKey();
    const leaseMs = 3 * context.shortLeaseMs;
    const [clientA, clientB] = [
      await context.connectAndWarmUp(key, leaseMs),
      await context.connectAndWarmUp(key, leaseMs),
    ];
    const holder = context.createClaim(clientA, key, { leaseMs });
    const { sequence } = await holder.attemptAndExpectHeld();
    const endTime = context.now() + 1.4 * leaseMs;
    while (context.now() < endTime) {
      await context.sleep(leaseMs / 10);
      await holder.renewAndExpectHeld();
      await context.createClaim(clientB, key).tryAndExpectRefused();
    }
    assert.equal((await holder.attemptAndExpectHeld()).sequence, sequence, 'sequence after the renewals');
  }),

  defineTimingSensitiveCase(
    'attempts keep holders and waiters in the queue for longer than their lease',
    async (context) => {
      const key = await context.createMutexKey();
      const leaseMs = 3 * context.shortLeaseMs;
      const [clientA, clientB] = [
        await context.connectAndWarmUp(key, leaseMs),
        await context.connectAndWarmUp(key, leaseMs),
      ];
      const holder = context.createClaim(clientA, key, { leaseMs });
      const waiter = context.createClaim(clientB, key, { leaseMs });
      const lastWaiter = context.createClaim(clientA, key);
      const { sequence } = await holder.attemptAndExpectHeld();
      await waiter.attemptAndExpectWaiting(1);
      await lastWaiter.attemptAndExpectWaiting(2);
      const endTime = context.now() + 1.4 * leaseMs;
      while (context.now() < endTime) {
        await context.sleep(leaseMs / 10);
        assert.equal((await holder.attemptAndExpectHeld()).sequence, sequence, 'sequence after a repeated attempt');
        await waiter.attemptAndExpectWaiting(1);
      }
      await holder.withdrawAndExpectRemoved();
      await lastWaiter.attemptAndExpectWaiting(1);
      await waiter.attemptAndExpectHeld();
    },
  ),

  defineMutexCase(
    'a holder that renews for a shorter time keeps the key until that is over, and no longer',
    async (context) => {
      const key = await context.createMutexKey();
      const [clientA, clientB] = await context.connectTwo();
      const holder = context.createClaim(clientA, key);
      const waiter = context.createClaim(clientB, key);
      await holder.attemptAndExpectHeld();
      await waiter.attemptAndExpectWaiting(1);
      await holder.shortenLease(context.shortLeaseMs);
      // The original lease is much longer than the timeout of `attemptUntilHeld`, so only the shortened lease can free
      // the key.
      await waiter.attemptUntilHeld();
      holder.assertLeaseExpired(context.shortLeaseMs);
    },
  ),

  defineMutexCase(
    'the claim of a silent holder expires when its lease has ended, and cannot affect the next holder',
    async (context) => {
      const key = await context.createMutexKey();
      const [client, other] = [await context.connect(context.shortLeaseMs), await context.connect()];
      const expiredClaim = context.createClaim(client, key, { leaseMs: context.shortLeaseMs });
      const nextHolder = context.createClaim(other, key);
      const expiredGrant = await expiredClaim.attemptUntilHeld();
      const reconnect = await context.disconnect(client);
      const { sequence } = await nextHolder.attemptUntilHeld();
      expiredClaim.assertLeaseExpired(expiredGrant.leaseMs);
      assert.ok(sequence > expiredGrant.sequence, `sequence ${sequence} after ${expiredGrant.sequence}`);
      await reconnect();
      await expiredClaim.renewAndExpectLost();
      await expiredClaim.withdrawAndExpectAbsent();
      assert.equal((await nextHolder.attemptAndExpectHeld()).sequence, sequence, 'sequence of the next holder');
      await nextHolder.renewAndExpectHeld();
      await context.waitForQueue(key, nextHolder);
    },
  ),

  defineSingleCase('a claim expires even if no other claim joins', async (context) => {
    const [client, other] = [await context.connect(context.shortLeaseMs), await context.connect()];
    const createClaim = (): CheckedClaim =>
      context.createClaim(client, context.createKey(), { leaseMs: context.shortLeaseMs });
    const [claimToRenew, claimToWithdraw, claimToAttempt] = [createClaim(), createClaim(), createClaim()];
    await claimToRenew.attemptUntilHeld();
    await claimToWithdraw.attemptUntilHeld();
    const { leaseMs, sequence } = await claimToAttempt.attemptUntilHeld();
    const reconnect = await context.disconnect(client);
    // A session may last twice as long as the leases that it grants.
    await context.sleep(3 * leaseMs);
    await reconnect();
    await claimToRenew.renewAndExpectLost();
    await claimToWithdraw.withdrawAndExpectAbsent();
    const secondGrant = await claimToAttempt.attemptUntilHeld();
    assert.ok(secondGrant.sequence > sequence, `sequence ${secondGrant.sequence} after ${sequence}`);
    await context.createClaim(other, claimToRenew.request.key).attemptUntilHeld();
  }),

  defineMutexCase(
    'an expired claim joins the end of the queue with a new sequence when it attempts again',
    async (context) => {
      const key = await context.createMutexKey();
      const [client, other] = [await context.connect(context.shortLeaseMs), await context.connect()];
      const expiredClaim = context.createClaim(client, key, { leaseMs: context.shortLeaseMs });
      const nextHolder = context.createClaim(other, key);
      const waiter = context.createClaim(other, key);
      const firstGrant = await expiredClaim.attemptUntilHeld();
      const reconnect = await context.disconnect(client);
      await nextHolder.attemptUntilHeld();
      await waiter.attemptAndExpectWaiting(1);
      await reconnect();
      await expiredClaim.attemptUntilWaiting(2);
      await nextHolder.withdrawAndExpectRemoved();
      const { sequence } = await waiter.attemptAndExpectHeld();
      await waiter.withdrawAndExpectRemoved();
      const secondGrant = await expiredClaim.attemptUntilHeld();
      assert.ok(
        sequence > firstGrant.sequence && secondGrant.sequence > sequence,
        `sequences ${firstGrant.sequence}, ${sequence} and ${secondGrant.sequence} should rise`,
      );
    },
  ),
];
