import assert from 'node:assert/strict';
import type { ClaimStatus } from '../../../core/contract/lock-backend.interface.js';
import type { CheckedClaim } from '../checked-claim.js';
import { addTag, defineMutexCase, defineSingleCase } from '../conformance-case.js';
import type { TestContext } from '../test-context.js';

/**
 * Tests the notifications that a backend sends to claims. A backend without notifications must skip the cases that
 * match `/^claims: .*notif/`.
 */
export const notificationsCases = [
  ...addTag(
    'notifications',
    defineSingleCase('after a withdrawal, every newly granted claim is notified', async (context) => {
      const clients = await context.connectTwo();
      // `withdrawn` and `granted` are zero-based positions in the queue, and `limits` has the `maxHolders` of each
      // claim.
      const scenarios = [
        { limits: [1, Infinity, Infinity], withdrawn: 0, granted: [1, 2] },
        { limits: [Infinity, 1, Infinity, Infinity], withdrawn: 1, granted: [2, 3] },
        { limits: [2, 2, 2, 2], withdrawn: 1, granted: [2] },
        { limits: [Infinity, 1], withdrawn: 0, granted: [1] },
        { limits: [3, 3, 2, 3, 1], withdrawn: 2, granted: [3] },
      ];
      for (const { limits, withdrawn, granted } of scenarios) {
        const key = context.createKey();
        const claims = limits.map((maxHolders, n) => context.createClaim(clients[n % 2]!, key, { maxHolders }));
        const notifications = claims.map(collectNotifications);
        for (const claim of claims) await claim.attempt();
        await waitForInFlightNotifications(context);
        for (const received of notifications) received.length = 0;
        await claims[withdrawn]!.withdrawAndExpectRemoved();
        const areAllNotified = (): boolean => granted.every((position) => notifications[position]!.length > 0);
        await context.waitUntil(
          `after claim ${withdrawn} of ${limits.join(', ')} withdraws, claims ${granted.join(', ')} are notified`,
          areAllNotified,
        );
        for (const position of granted) await claims[position]!.attemptAndExpectHeld();
      }
    }),
  ),

  defineMutexCase('a notification reports a claim as held only if it holds the key', async (context) => {
    const key = await context.createMutexKey();
    const clients = await context.connectTwo();
    const queue = Array.from({ length: 4 }, (_, n) => context.createClaim(clients[n % 2]!, key));
    const notifications = queue.map(collectNotifications);
    for (const claim of queue) await claim.attempt();
    for (let position = 0; position < queue.length; position += 1) {
      await waitForInFlightNotifications(context);
      const wasReportedAsHeld = notifications.map((received) => received.some((status) => status?.held));
      assert.ok(
        !wasReportedAsHeld.includes(true, position + 1),
        `while claim ${position} holds the key, reported as held: ${wasReportedAsHeld.join(', ')}`,
      );
      await queue[position]!.withdrawAndExpectRemoved();
    }
  }),

  ...addTag(
    'notifications',
    defineMutexCase('a waiter is notified when it is granted, unless its watch has ended', async (context) => {
      const key = await context.createMutexKey();
      const [clientA, clientB] = await context.connectTwo();
      const holder = context.createClaim(clientA, key);
      const unwatched = context.createClaim(clientB, key);
      const waiter = context.createClaim(clientB, key);
      let countAfterUnwatch = 0;
      const unwatch = unwatched.watch(() => void (countAfterUnwatch += 1));
      const notifications = collectNotifications(waiter);
      await holder.attemptAndExpectHeld();
      await unwatched.attemptAndExpectWaiting(1);
      await waiter.attemptAndExpectWaiting(2);
      unwatch();
      unwatch();
      countAfterUnwatch = 0;
      await holder.withdrawAndExpectRemoved();
      await unwatched.attemptAndExpectHeld();
      await waitForInFlightNotifications(context);
      assert.equal(countAfterUnwatch, 0, 'notifications after the watch has ended');
      notifications.length = 0;
      await unwatched.withdrawAndExpectRemoved();
      await context.waitUntil('the other waiter is notified', () => notifications.length > 0);
      const { sequence } = await waiter.attemptAndExpectHeld();
      for (const status of notifications)
        if (status?.held) assert.equal(status.sequence, sequence, 'sequence in the notification');
    }),
  ),

  defineMutexCase('repeated attempts of waiters and refused attempts cause no notifications', async (context) => {
    const key = await context.createMutexKey();
    const clients = await context.connectTwo();
    const queue = Array.from({ length: 4 }, (_, n) => context.createClaim(clients[n % 2]!, key));
    const notifications = queue.map(collectNotifications);
    for (const claim of queue) await claim.attempt();
    const hasFewNotifications = async (): Promise<boolean> => {
      await waitForInFlightNotifications(context);
      for (const received of notifications) received.length = 0;
      for (let round = 0; round < 10; round += 1) {
        // Skip the holder, because a backend may have to write to the store to restart the holder's lease.
        for (const claim of queue.slice(1)) await claim.attempt();
        await context.createClaim(clients[round % 2]!, key).tryAndExpectRefused();
      }
      await waitForInFlightNotifications(context);
      // Tolerate a few notifications that were already in flight, but not one for each of the 40 attempts.
      return notifications.flat().length <= queue.length;
    };
    // Repeat the check, because notifications that were caused by enqueuing the claims may arrive late.
    await context.waitUntil('40 attempts cause hardly any notifications', hasFewNotifications);
  }),
];

/** Watches the claim, and returns a live array that collects its notifications. */
function collectNotifications(claim: CheckedClaim): (ClaimStatus | undefined)[] {
  const notifications: (ClaimStatus | undefined)[] = [];
  claim.watch((status) => void notifications.push(status));
  return notifications;
}

/** Waits long enough for notifications that are in flight to arrive. */
async function waitForInFlightNotifications(context: TestContext): Promise<void> {
  await context.sleep(60);
}
