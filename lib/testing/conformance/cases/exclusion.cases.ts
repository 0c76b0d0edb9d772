import assert from 'node:assert/strict';
import type { Lock } from '../../../core/lock.interface.js';
import type { LockManager } from '../../../core/lock-manager.js';
import { mutexCase, singleCase } from '../conformance-case.js';
import { GuardedCounter } from '../guarded-counter.js';

/** For how many milliseconds after its grant a lock manager lets further readers join a claim. */
const JOINABLE_MS = 50;

/** No caller holds a lock together with more callers than its mode allows. */
export const exclusionCases = [
  singleCase('the counter of the next cases loses updates without a lock', async (trial) => {
    const counter = new GuardedCounter(trial);
    await Promise.all(Array.from({ length: 24 }, () => counter.add()));
    assert.throws(() => counter.assertExact(24), /at the same time/);
    assert.ok(counter.value < 24, `the counter is ${counter.value} after 24 additions`);
  }),

  mutexCase('a contended counter loses no update, and fencing tokens rise', async (trial) => {
    const key = await trial.mutexKey();
    const { mode } = trial.mutex;
    const managers = [
      await trial.manager(),
      await trial.manager({ maxLocalHandOffs: 2 }),
      await trial.manager({ maxLocalHandOffs: 0 }),
    ];
    const counter = new GuardedCounter(trial);
    const additions = managers.flatMap((manager) =>
      Array.from({ length: 8 }, () => manager.run(key, { mode }, ({ fencingToken }) => counter.add(fencingToken))),
    );
    await Promise.all(additions);
    counter.assertExact(24);
  }),

  mutexCase('two contended counters under two keys lose no update', async (trial) => {
    const { mode } = trial.mutex;
    const guarded = [await trial.mutexKey(), await trial.mutexKey()].map((key) => ({
      key,
      counter: new GuardedCounter(trial),
    }));
    const managers = [await trial.manager(), await trial.manager()];
    const addToBoth = async (n: number): Promise<void> => {
      for (let times = 0; times < 6; times += 1) {
        const { key, counter } = guarded[(n + times) % 2]!;
        await managers[n % 2]!.run(key, { mode }, ({ fencingToken }) => counter.add(fencingToken));
      }
    };
    await Promise.all([0, 1, 2, 3].map(addToBoth));
    for (const { counter } of guarded) counter.assertExact(12);
  }),

  mutexCase('a held key is refused to every other caller, and is free after its release', async (trial) => {
    const [key, other] = [await trial.mutexKey(), await trial.mutexKey()];
    const managers = [await trial.manager(), await trial.manager()];
    for (let times = 0; times < 6; times += 1) {
      const lock = await trial.acquireFree(managers[times % 2]!, key);
      for (const manager of managers) await trial.assertRefused(manager, key);
      const lockOfOther = await trial.acquireFree(managers[1]!, other);
      await lock.release();
      await trial.assertRefused(managers[0]!, other);
      await lockOfOther.release();
    }
  }),

  singleCase('a lock with a limit of n has n holders at the same time, and never more', async (trial) => {
    const key = trial.key();
    const managers = [await trial.manager(), await trial.manager()];
    let holders = 0;
    let most = 0;
    const tokens = new Set<bigint>();
    const callers = Array.from({ length: 12 }, async (_, n) =>
      managers[n % 2]!.run(key, { mode: { limit: 3 } }, async ({ fencingToken }) => {
        tokens.add(fencingToken);
        holders += 1;
        most = Math.max(most, holders);
        await trial.becomesTrue('three callers hold the lock at the same time', () => most >= 3);
        await trial.sleep(2);
        holders -= 1;
      }),
    );
    await Promise.all(callers.map((caller) => trial.inBackground(caller)));
    assert.equal(most, 3, 'callers that held the lock at the same time');
    assert.equal(tokens.size, 12, 'number of different fencing tokens');
  }),

  singleCase(
    'all readers of one process share one claim, and their token is below that of the next writer',
    async (trial) => {
      const key = trial.key();
      const [one, other] = [await trial.manager(), await trial.manager()];
      const read = (): Promise<Lock> => one.acquire(key, { mode: 'shared' });
      // Connects first, so that the measured time is short.
      await trial.release(await one.acquire(trial.key()));
      const startedAt = trial.now();
      const readers = await Promise.all(Array.from({ length: 50 }, read));
      // If the process pauses while the readers join, the remaining ones need another claim.
      const maxClaims = 1 + Math.floor((trial.now() - startedAt) / JOINABLE_MS);
      const holders = (await trial.queue(key)).length;
      assert.ok(holders >= 1 && holders <= maxClaims, `the readers have ${holders} claims`);
      const writing = trial.inBackground(other.acquire(key));
      await trial.queueHas(key, { holders, waiters: 1 });
      for (const reader of readers) await trial.release(reader);
      const { fencingToken } = await writing;
      for (const reader of readers)
        assert.ok(reader.fencingToken < fencingToken, 'readers have a lower token than the next writer');
    },
  ),

  singleCase('readers share a lock, and later readers wait behind a waiting writer', async (trial) => {
    const key = trial.key();
    const managers = [await trial.manager(), await trial.manager(), await trial.manager(), await trial.manager()];
    const [one, other, third, fourth] = managers as [LockManager, LockManager, LockManager, LockManager];
    const early = [await one.acquire(key, { mode: 'shared' }), await other.acquire(key, { mode: 'shared' })];
    const writing = trial.inBackground(third.acquire(key));
    await trial.queueHas(key, { holders: 2, waiters: 1 });
    await trial.assertRefused(fourth, key, { mode: 'shared' });
    const lateReading = trial.inBackground(fourth.acquire(key, { mode: 'shared' }));
    await trial.queueHas(key, { holders: 2, waiters: 2 });
    await early[0]!.release();
    await trial.queueHas(key, { holders: 1, waiters: 2 });
    await early[1]!.release();
    const writer = await writing;
    await trial.queueHas(key, { holders: 1, waiters: 1 });
    await writer.release();
    const late = await lateReading;
    for (const { fencingToken } of early)
      assert.ok(fencingToken < writer.fencingToken, 'early readers have lower tokens');
    assert.ok(late.fencingToken > writer.fencingToken, 'the late reader has a higher token');
  }),

  singleCase(
    'a process that shares a lock is notified when a writer waits, and then refuses later readers',
    async (trial) => {
      const key = trial.key();
      const [one, other] = [await trial.manager(), await trial.manager()];
      const early = await one.acquire(key, { mode: 'shared' });
      const writing = trial.inBackground(other.acquire(key));
      await trial.queueHas(key, { holders: 1, waiters: 1 });
      await trial.becomesTrue('later readers are refused', async () => {
        const lock = await trial.tryAcquire(one, key, { mode: 'shared' });
        await lock?.release();
        return lock === null;
      });
      await early.release();
      await (await writing).release();
    },
  ),
];
