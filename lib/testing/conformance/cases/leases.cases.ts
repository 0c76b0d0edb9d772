import assert from 'node:assert/strict';
import type { CheckedClaim } from '../checked-claim.js';
import { mutexCase, singleCase, timedCase } from '../conformance-case.js';

/**
 * A claim expires if its process sends nothing: it is silent. Each silent claim has a client of its own, because some
 * backends expire all claims of a client together. A claim may expire late, but never early.
 *
 * Only the silent claim has a short lease, and no step needs it to be still in the queue.
 */
export const leasesCases = [
  mutexCase('the claim of a silent holder expires when its lease has ended, and not before', async (trial) => {
    const key = await trial.mutexKey();
    const [client, other] = [await trial.connect(trial.leaseMs), await trial.connect()];
    const silent = trial.claim(client, key, { leaseMs: trial.leaseMs });
    const waiter = trial.claim(other, key);
    const { leaseMs } = await silent.acquires();
    await trial.silence(client);
    await waiter.acquires();
    silent.assertLeaseEnded(leaseMs);
    await trial.queueIs(key, waiter);
  }),

  mutexCase('a silent waiter blocks the claims behind it until its lease has ended, and not longer', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const client = await trial.connect(trial.leaseMs);
    const holder = trial.claim(here, key);
    const silent = trial.claim(client, key, { leaseMs: trial.leaseMs });
    const waiter = trial.claim(there, key);
    const { leaseMs } = await holder.holds();
    await silent.movesUpTo(1);
    await trial.silence(client);
    await waiter.attempts();
    await holder.withdraws();
    await waiter.acquires();
    silent.assertLeaseEnded(Math.min(leaseMs, trial.leaseMs));
    await trial.queueIs(key, waiter);
  }),

  mutexCase('the claim of a silent waiter expires without an effect on other claims', async (trial) => {
    const key = await trial.mutexKey();
    const [here, client] = [await trial.connect(), await trial.connect(trial.leaseMs)];
    const holder = trial.claim(here, key);
    const silent = trial.claim(client, key, { leaseMs: trial.leaseMs });
    const waiter = trial.claim(here, key);
    const { leaseMs, sequence } = await holder.holds();
    await silent.movesUpTo(1);
    const reconnect = await trial.silence(client);
    await waiter.movesUpTo(1);
    silent.assertLeaseEnded(Math.min(leaseMs, trial.leaseMs));
    assert.equal((await holder.holds()).sequence, sequence, 'sequence of the holder');
    await trial.queueIs(key, holder, waiter);
    await reconnect();
    await silent.cannotWithdraw();
  }),

  singleCase(
    'the claim of one silent holder of a shared key expires without an effect on the other holders',
    async (trial) => {
      const key = trial.key();
      const [client, other] = [await trial.connect(trial.leaseMs), await trial.connect()];
      const others = [trial.claim(other, key, { maxHolders: 3 }), trial.claim(other, key, { maxHolders: 3 })];
      const silent = trial.claim(client, key, { maxHolders: 3, leaseMs: trial.leaseMs });
      const waiter = trial.claim(other, key, { maxHolders: 3 });
      const before = [(await others[0]!.holds()).sequence];
      const { leaseMs } = await silent.acquires();
      before.push((await others[1]!.acquires()).sequence);
      await trial.silence(client);
      await waiter.acquires();
      silent.assertLeaseEnded(leaseMs);
      for (const [n, other] of others.entries())
        assert.equal((await other.holds()).sequence, before[n], 'sequence of another holder');
      await trial.queueIs(key, ...others, waiter);
    },
  ),

  singleCase('the key of a silent holder becomes free also for new clients that ask only once', async (trial) => {
    const key = trial.key();
    const client = await trial.connect(trial.leaseMs);
    const silent = trial.claim(client, key, { leaseMs: trial.leaseMs });
    const { leaseMs } = await silent.acquires();
    await trial.silence(client);
    await trial.sleep(2 * leaseMs);
    const isGranted = async (): Promise<boolean> => trial.claim(await trial.connect(), key).isGranted();
    await trial.becomesTrue('a new client is granted the key', isGranted);
  }),

  timedCase('renewals keep a claim held for longer than its lease', async (trial) => {
    const key = await trial.mutexKey();
    const leaseMs = 3 * trial.leaseMs;
    const [here, there] = [await trial.connectTo(key, leaseMs), await trial.connectTo(key, leaseMs)];
    const holder = trial.claim(here, key, { leaseMs });
    const { sequence } = await holder.holds();
    const until = trial.now() + 1.4 * leaseMs;
    while (trial.now() < until) {
      await trial.sleep(leaseMs / 10);
      await holder.renews();
      await trial.claim(there, key).isRefused();
    }
    assert.equal((await holder.holds()).sequence, sequence, 'sequence after the renewals');
  }),

  timedCase('attempts keep holders and waiters in the queue for longer than their lease', async (trial) => {
    const key = await trial.mutexKey();
    const leaseMs = 3 * trial.leaseMs;
    const [here, there] = [await trial.connectTo(key, leaseMs), await trial.connectTo(key, leaseMs)];
    const holder = trial.claim(here, key, { leaseMs });
    const waiter = trial.claim(there, key, { leaseMs });
    const later = trial.claim(here, key);
    const { sequence } = await holder.holds();
    await waiter.waits(1);
    await later.waits(2);
    const until = trial.now() + 1.4 * leaseMs;
    while (trial.now() < until) {
      await trial.sleep(leaseMs / 10);
      assert.equal((await holder.holds()).sequence, sequence, 'sequence after a repeated attempt');
      await waiter.waits(1);
    }
    await holder.withdraws();
    await later.waits(1);
    await waiter.holds();
  }),

  mutexCase(
    'a holder that renews for a shorter time keeps the key until that is over, and no longer',
    async (trial) => {
      const key = await trial.mutexKey();
      const [here, there] = await trial.connectTwo();
      const holder = trial.claim(here, key);
      const waiter = trial.claim(there, key);
      await holder.holds();
      await waiter.waits(1);
      await holder.endsAfter(trial.leaseMs);
      // The first lease of the holder is much longer than the waiter keeps trying.
      await waiter.acquires();
      holder.assertLeaseEnded(trial.leaseMs);
    },
  ),

  mutexCase('an expired claim cannot be renewed or withdrawn, and does not affect the next holder', async (trial) => {
    const key = await trial.mutexKey();
    const [client, other] = [await trial.connect(trial.leaseMs), await trial.connect()];
    const expired = trial.claim(client, key, { leaseMs: trial.leaseMs });
    const next = trial.claim(other, key);
    await expired.acquires();
    const reconnect = await trial.silence(client);
    const { sequence } = await next.acquires();
    await reconnect();
    await expired.cannotRenew();
    await expired.cannotWithdraw();
    assert.equal((await next.holds()).sequence, sequence, 'sequence of the next holder');
    await next.renews();
    await trial.queueIs(key, next);
  }),

  singleCase('a claim expires even if no other claim joins', async (trial) => {
    const [client, other] = [await trial.connect(trial.leaseMs), await trial.connect()];
    const claim = (): CheckedClaim => trial.claim(client, trial.key(), { leaseMs: trial.leaseMs });
    const [renewing, withdrawing, attempting] = [claim(), claim(), claim()];
    await renewing.acquires();
    await withdrawing.acquires();
    const { leaseMs, sequence } = await attempting.acquires();
    const reconnect = await trial.silence(client);
    // A session may last twice as long as the leases that it grants.
    await trial.sleep(3 * leaseMs);
    await reconnect();
    await renewing.cannotRenew();
    await withdrawing.cannotWithdraw();
    const regained = await attempting.acquires();
    assert.ok(regained.sequence > sequence, `sequence ${regained.sequence} after ${sequence}`);
    await trial.claim(other, renewing.request.key).acquires();
  }),

  mutexCase('an expired claim joins the end of the queue with a new sequence when it attempts again', async (trial) => {
    const key = await trial.mutexKey();
    const [client, other] = [await trial.connect(trial.leaseMs), await trial.connect()];
    const expired = trial.claim(client, key, { leaseMs: trial.leaseMs });
    const next = trial.claim(other, key);
    const waiter = trial.claim(other, key);
    const lost = await expired.acquires();
    const reconnect = await trial.silence(client);
    await next.acquires();
    await waiter.waits(1);
    await reconnect();
    await expired.movesUpTo(2);
    await next.withdraws();
    const { sequence } = await waiter.holds();
    await waiter.withdraws();
    const regained = await expired.acquires();
    assert.ok(
      sequence > lost.sequence && regained.sequence > sequence,
      `sequences ${lost.sequence}, ${sequence} and ${regained.sequence} should rise`,
    );
  }),

  singleCase('a holder gets the duration of its lease, and inspect returns how much of it is left', async (trial) => {
    const key = trial.key();
    const client = await trial.connect();
    const holder = trial.claim(client, key);
    const { leaseMs } = await holder.holds();
    assert.ok(leaseMs > 0 && Number.isFinite(leaseMs), `the lease is ${leaseMs} ms`);
    for (let times = 0; times < 2; times += 1) {
      const [entry] = await trial.queue(key);
      // Some stores read a coarse clock, and may return a little more than the lease.
      assert.ok(
        entry!.leaseLeftMs > 0 && entry!.leaseLeftMs <= leaseMs * 1.1,
        `${entry!.leaseLeftMs} of ${leaseMs} ms are left`,
      );
      await holder.renews();
    }
  }),
];
