import assert from 'node:assert/strict';
import type { ClaimStatus } from '../../../core/lock-backend.interface.js';
import type { CheckedClaim } from '../checked-claim.js';
import { mutexCase, singleCase } from '../conformance-case.js';
import type { Trial } from '../test-context.js';

/** Backends notify claims. A backend without notifications skips the cases that match `/^claims: .*notif/`. */
export const notificationsCases = [
  mutexCase('a waiter is notified when it is granted', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    const waiter = trial.claim(there, key);
    const notifications = listen(waiter);
    await holder.holds();
    await waiter.waits(1);
    await settle(trial);
    notifications.length = 0;
    await holder.withdraws();
    await trial.becomesTrue('the waiter is notified', () => notifications.length > 0);
    const { sequence } = await waiter.holds();
    for (const status of notifications)
      if (status?.held) assert.equal(status.sequence, sequence, 'sequence in the notification');
  }),

  singleCase('every claim that a withdrawal grants is notified', async (trial) => {
    const clients = await trial.connectTwo();
    const stages = [
      { queue: [1, Infinity, Infinity], withdrawn: 0, granted: [1, 2] },
      { queue: [Infinity, 1, Infinity, Infinity], withdrawn: 1, granted: [2, 3] },
      { queue: [2, 2, 2, 2], withdrawn: 1, granted: [2] },
      { queue: [Infinity, 1], withdrawn: 0, granted: [1] },
      { queue: [3, 3, 2, 3, 1], withdrawn: 2, granted: [3] },
    ];
    for (const { queue, withdrawn, granted } of stages) {
      const key = trial.key();
      const claims = queue.map((maxHolders, n) => trial.claim(clients[n % 2]!, key, { maxHolders }));
      const notifications = claims.map(listen);
      for (const claim of claims) await claim.attempts();
      await settle(trial);
      for (const received of notifications) received.length = 0;
      await claims[withdrawn]!.withdraws();
      const allNotified = (): boolean => granted.every((rank) => notifications[rank]!.length > 0);
      await trial.becomesTrue(
        `after claim ${withdrawn} of ${queue.join(', ')} withdraws, claims ${granted.join(', ')} are notified`,
        allNotified,
      );
      for (const rank of granted) await claims[rank]!.holds();
    }
  }),

  mutexCase('a notification reports a claim as held only if it holds the key', async (trial) => {
    const key = await trial.mutexKey();
    const clients = await trial.connectTwo();
    const queue = Array.from({ length: 4 }, (_, n) => trial.claim(clients[n % 2]!, key));
    const notifications = queue.map(listen);
    for (const claim of queue) await claim.attempts();
    for (let rank = 0; rank < queue.length; rank += 1) {
      await settle(trial);
      const reported = notifications.map((received) => received.some((status) => status?.held));
      assert.ok(
        !reported.includes(true, rank + 1),
        `while claim ${rank} holds the key, reported as held: ${reported.join(', ')}`,
      );
      await queue[rank]!.withdraws();
    }
  }),

  mutexCase('after one of two watches has ended, only the other claim is notified', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    const unwatched = trial.claim(there, key);
    const waiter = trial.claim(there, key);
    let notificationsAfterEnd = 0;
    const end = unwatched.watch(() => void (notificationsAfterEnd += 1));
    const notifications = listen(waiter);
    await holder.holds();
    await unwatched.waits(1);
    await waiter.waits(2);
    end();
    end();
    notificationsAfterEnd = 0;
    await holder.withdraws();
    await unwatched.holds();
    await settle(trial);
    assert.equal(notificationsAfterEnd, 0, 'notifications after the watch has ended');
    notifications.length = 0;
    await unwatched.withdraws();
    await trial.becomesTrue('the other waiter is notified', () => notifications.length > 0);
    await waiter.holds();
  }),

  mutexCase('repeated attempts of waiters and refused attempts cause no notifications', async (trial) => {
    const key = await trial.mutexKey();
    const clients = await trial.connectTwo();
    const queue = Array.from({ length: 4 }, (_, n) => trial.claim(clients[n % 2]!, key));
    const notifications = queue.map(listen);
    for (const claim of queue) await claim.attempts();
    const isQuiet = async (): Promise<boolean> => {
      await settle(trial);
      for (const received of notifications) received.length = 0;
      for (let times = 0; times < 10; times += 1) {
        // Not the holder, because a backend may have to write to restart its lease.
        for (const claim of queue.slice(1)) await claim.attempts();
        await trial.claim(clients[times % 2]!, key).isRefused();
      }
      await settle(trial);
      // There were 40 attempts. A few notifications may have been under way, but not one for each attempt.
      return notifications.flat().length <= queue.length;
    };
    // The notifications about the claims that joined may be late, but they come to an end.
    await trial.becomesTrue('40 attempts cause hardly any notifications', isQuiet);
  }),
];

/** Returns the notifications of the claim. The list grows with later ones. */
function listen(claim: CheckedClaim): (ClaimStatus | undefined)[] {
  const notifications: (ClaimStatus | undefined)[] = [];
  claim.watch((status) => void notifications.push(status));
  return notifications;
}

/** Waits for notifications that are under way. */
async function settle(trial: Trial): Promise<void> {
  await trial.sleep(60);
}
