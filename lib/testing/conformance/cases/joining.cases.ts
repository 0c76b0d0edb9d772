import assert from 'node:assert/strict';
import { mutexCase, singleCase, timedCase } from '../conformance-case.js';

/** Claims join the queue. */
export const joiningCases = [
  mutexCase('a claim on a free key is granted at once', async (trial) => {
    const key = await trial.mutexKey();
    const claim = trial.claim(await trial.connect(), key);
    await claim.holds();
    await trial.queueHas(key, { holders: 1, waiters: 0 });
  }),

  mutexCase('a second claim of any client waits until the first one withdraws', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    for (const client of [here, there]) {
      const holder = trial.claim(here, key);
      const waiter = trial.claim(client, key);
      await holder.holds();
      await waiter.waits(1);
      await holder.withdraws();
      await waiter.holds();
      await waiter.withdraws();
    }
  }),

  mutexCase('a repeated attempt of a holder or a waiter adds no second claim', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    const waiter = trial.claim(there, key);
    const { sequence } = await holder.holds();
    for (let times = 0; times < 3; times += 1) {
      await waiter.waits(1);
      assert.equal((await holder.holds()).sequence, sequence, 'sequence after a repeated attempt');
    }
    await trial.queueIs(key, holder, waiter);
    await holder.withdraws();
    await holder.cannotWithdraw();
    await waiter.holds();
  }),

  mutexCase('two claim objects with the same id act as one claim', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    const waiter = trial.claim(there, key);
    const { sequence } = await holder.holds();
    await waiter.waits(1);
    const sameHolder = trial.claim(here, key, { id: holder.id });
    const sameWaiter = trial.claim(there, key, { id: waiter.id });
    assert.equal((await sameHolder.holds()).sequence, sequence, 'sequence of the same claim');
    await sameWaiter.waits(1);
    await sameHolder.renews();
    await trial.queueIs(key, holder, waiter);
    await sameHolder.withdraws();
    await holder.cannotWithdraw();
    await waiter.holds();
  }),

  mutexCase('a refused attempt leaves nothing in the queue and does not affect the holder', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    const { sequence } = await holder.holds();
    const leaseLeftMs = async (): Promise<number> => (await trial.queue(key))[0]!.leaseLeftMs;
    const before = await leaseLeftMs();
    for (const client of [here, there, there]) {
      const refused = trial.claim(client, key, { leaseMs: trial.leaseMs });
      await refused.isRefused();
      await refused.cannotWithdraw();
    }
    const after = await leaseLeftMs();
    assert.ok(
      after > before / 2,
      `the lease of the holder has ${after} ms left, and had ${before} ms before the attempts`,
    );
    const status = await holder.holds();
    assert.equal(status.sequence, sequence, 'sequence of the holder');
    await trial.queueIs(key, holder);
    await holder.withdraws();
    await trial.queueIs(key);
  }),

  mutexCase('a waiter whose last attempt is refused is no longer in the queue', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    const leaving = trial.claim(there, key);
    const staying = trial.claim(there, key);
    await holder.holds();
    await leaving.waits(1);
    await staying.waits(2);
    await leaving.isRefused();
    await trial.queueIs(key, holder, staying);
    await leaving.cannotWithdraw();
    await staying.waits(1);
    await holder.withdraws();
    await staying.holds();
  }),

  mutexCase(
    'a claim that is granted with enqueue: false keeps the key, whether it has waited or not',
    async (trial) => {
      const key = await trial.mutexKey();
      const [here, there] = await trial.connectTwo();
      const first = trial.claim(here, key);
      const waiter = trial.claim(there, key);
      const { sequence } = await first.holdsWithoutWaiting();
      await waiter.waits(1);
      assert.equal((await first.holdsWithoutWaiting()).sequence, sequence, 'sequence after a repeated attempt');
      await first.withdraws();
      await waiter.holdsWithoutWaiting();
      await trial.claim(here, key).isRefused();
      await trial.queueIs(key, waiter);
    },
  ),

  mutexCase('a key is free as soon as its holder has withdrawn', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    for (let times = 0; times < 10; times += 1) {
      const holder = trial.claim(here, key);
      await holder.holdsWithoutWaiting();
      await trial.claim(there, key).isRefused();
      await holder.withdraws();
    }
  }),

  mutexCase('claims that join at the same time form one queue, and only the first is granted', async (trial) => {
    const key = await trial.mutexKey();
    const clients = await trial.connectTwo();
    const claims = Array.from({ length: 12 }, (_, n) => trial.claim(clients[n % 2]!, key));
    const statuses = await Promise.all(claims.map((claim) => claim.attempts()));
    const ahead = statuses.map((status) => (status.held ? 0 : status.ahead - trial.bystanders(key)));
    assert.deepEqual(
      ahead.toSorted((a, b) => a - b),
      claims.map((_, rank) => rank),
      'number of claims ahead of each claim',
    );
    await trial.queueIs(key, ...claims.toSorted((a, b) => ahead[claims.indexOf(a)]! - ahead[claims.indexOf(b)]!));
  }),

  mutexCase('a waiter gets the number of claims ahead', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = await trial.connectTwo();
    const holder = trial.claim(here, key);
    await holder.holds();
    const waiters = Array.from({ length: 4 }, () => trial.claim(there, key));
    for (const [rank, waiter] of waiters.entries()) await waiter.waits(rank + 1);
    await holder.withdraws();
    for (const [ahead, waiter] of waiters.entries()) {
      if (ahead === 0) await waiter.holds();
      else await waiter.waits(ahead);
    }
  }),

  timedCase('a waiter gets a time after which to retry, and stays in the queue until then', async (trial) => {
    const key = await trial.mutexKey();
    const [here, there] = [await trial.connect(), await trial.connect(trial.leaseMs)];
    // The lease that the backend grants if a claim asks for that of the waiters.
    const { leaseMs } = await trial.claim(there, trial.key(), { leaseMs: trial.leaseMs }).holds();
    await trial.claim(here, key).holds();
    for (const ahead of [1, 2]) {
      const waiter = trial.claim(there, key, { leaseMs: trial.leaseMs });
      const { retryAfterMs } = await waiter.waits(ahead);
      assert.ok(retryAfterMs > 0, `a retryAfterMs of ${retryAfterMs} makes the claim ask without a pause`);
      assert.ok(
        retryAfterMs <= 2 * leaseMs,
        `a retryAfterMs of ${retryAfterMs} is too long for a lease of ${leaseMs} ms`,
      );
      await trial.sleep(retryAfterMs);
      const queue = await trial.untilAnswered(() => there.inspect(key));
      assert.ok(
        queue.answer.some(({ id }) => id === waiter.id),
        `the waiter is no longer in the queue after ${retryAfterMs} ms`,
      );
      await waiter.withdraws();
      await trial.claim(here, key).waits(ahead);
    }
  }),

  singleCase('claims of one client on two keys do not affect each other', async (trial) => {
    const [here, there] = await trial.connectTwo();
    const [one, other] = [trial.key(), trial.key()];
    const holderOfOne = trial.claim(here, one);
    const holderOfOther = trial.claim(here, other);
    await holderOfOne.holds();
    await holderOfOther.holds();
    await holderOfOne.withdraws();
    await trial.claim(there, other).isRefused();
    await holderOfOther.renews();
    await trial.claim(there, one).holds();
  }),

  singleCase('claims with the same id on two keys do not affect each other', async (trial) => {
    const client = await trial.connect();
    const one = trial.claim(client, trial.key());
    const other = trial.claim(client, trial.key(), { id: one.id });
    await one.holds();
    await other.holds();
    await one.withdraws();
    await other.renews();
    await other.withdraws();
  }),
];
