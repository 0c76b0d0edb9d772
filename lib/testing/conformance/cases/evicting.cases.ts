import assert from 'node:assert/strict';
import type { ClaimStatus } from '../../../core/lock-backend.interface.js';
import { mutexCase, singleCase } from '../conformance-case.js';

/** A client evicts the claims of another one. */
export const evictingCases = [
  mutexCase(
    'an evicted holder gets a LockLostError, and the next claim is granted with a larger sequence',
    async (trial) => {
      const key = await trial.mutexKey();
      const [here, there] = await trial.connectTwo();
      const holder = trial.claim(here, key);
      const waiter = trial.claim(there, key);
      const { sequence } = await holder.holds();
      await waiter.waits(1);
      await holder.isEvictedBy(there);
      await trial.queueIs(key, waiter);
      const next = await waiter.acquires();
      assert.ok(next.sequence > sequence, `sequence ${next.sequence} of the next holder after ${sequence}`);
      await holder.renewsAfterEviction();
      await holder.attemptsAfterEviction();
      await trial.queueIs(key, waiter);
      await holder.cannotWithdraw();
      await waiter.renews();
      await trial.claim(here, key).isRefused();
      await trial.queueIs(key, waiter);
    },
  ),

  mutexCase('an evicted waiter gets a LockLostError and does not join the queue again', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    const waiter = trial.claim(there, key);
    const last = trial.claim(here, key);
    await holder.holds();
    await waiter.waits(1);
    await last.waits(2);
    await waiter.isEvictedBy(here);
    await trial.queueIs(key, holder, last);
    await waiter.attemptsAfterEviction();
    await waiter.attemptsAfterEviction();
    await trial.queueIs(key, holder, last);
    await waiter.cannotWithdraw();
    await holder.renews();
    await last.waits(1);
    await holder.withdraws();
    await last.acquires();
  }),

  mutexCase('an evicted waiter is not notified of a grant when the claim ahead of it leaves', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    const waiter = trial.claim(there, key);
    const last = trial.claim(here, key);
    const grants: (ClaimStatus | undefined)[] = [];
    waiter.watch((status) => void (status?.held && grants.push(status)));
    await holder.holds();
    await waiter.waits(1);
    await last.waits(2);
    await waiter.isEvictedBy(here);
    await holder.withdraws();
    await last.acquires();
    // Long enough for notifications that are under way.
    await trial.sleep(60);
    assert.deepEqual(grants, []);
  }),

  mutexCase('an eviction returns true once, and false if the claim is not in the queue', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const [holder, waiter, absent, withdrawn] = [here, there, here, there].map((client) => trial.claim(client, key));
    await withdrawn!.holds();
    await withdrawn!.withdraws();
    await holder!.holds();
    await waiter!.waits(1);
    for (const claim of [absent!, withdrawn!]) await claim.cannotBeEvictedBy(there);
    await trial.queueIs(key, holder!, waiter!);
    await holder!.isEvictedBy(there);
    await holder!.cannotBeEvictedBy(there);
    await trial.queueIs(key, waiter!);
    await waiter!.acquires();
  }),

  singleCase('the eviction of one holder of a shared key does not affect the other holders', async (trial) => {
    const key = trial.key();
    const clients = await trial.connectTwo();
    const queue = Array.from({ length: 4 }, (_, n) => trial.claim(clients[n % 2]!, key, { maxHolders: 2 }));
    for (const claim of queue) await claim.attempts();
    await queue[0]!.isEvictedBy(clients[1]);
    await trial.queueIs(key, queue[1]!, queue[2]!, queue[3]!);
    await queue[1]!.renews();
    await queue[2]!.acquires();
    await queue[3]!.waits(2);
  }),

  mutexCase('sequences rise over evictions that empty the queue', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    let last = 0n;
    for (let times = 0; times < 4; times += 1) {
      const holder = trial.claim(times % 2 === 0 ? here : there, key);
      const { sequence } = await holder.acquires();
      assert.ok(sequence > last, `sequence ${sequence} after ${last}`);
      last = sequence;
      await holder.isEvictedBy(there);
      await trial.queueIs(key);
    }
  }),

  mutexCase('a waiter is notified when an eviction grants it the key', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    const waiter = trial.claim(there, key);
    let notifications = 0;
    waiter.watch(() => void (notifications += 1));
    await holder.holds();
    await waiter.waits(1);
    // Long enough for notifications that are under way.
    await trial.sleep(60);
    notifications = 0;
    await holder.isEvictedBy(here);
    await trial.becomesTrue('the waiter is notified', () => notifications > 0);
    await waiter.holds();
  }),
];
