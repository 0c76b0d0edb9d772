import assert from 'node:assert/strict';
import type { Lock } from '../../../core/lock.interface.js';
import type { LockManager } from '../../../core/lock-manager.js';
import { mutexCase, singleCase } from '../conformance-case.js';
import { always } from '../fault-plan.js';
import type { LockTrial } from '../lock-test-context.js';

/** Callers wait for a lock, acquire it in order, or give up. */
export const waitingCases = [
  mutexCase('callers of all managers acquire the lock in order of arrival without local hand-offs', async (trial) => {
    const key = await trial.mutexKey();
    const [one, other] = [await trial.manager({ maxLocalHandOffs: 0 }), await trial.manager({ maxLocalHandOffs: 0 })];
    const lock = await one.acquire(key, { mode: trial.mutex.mode });
    const served: number[] = [];
    const callers: Promise<void>[] = [];
    for (const [n, manager] of [one, other, one, one, other, one].entries()) {
      callers.push(trial.inBackground(manager.run(key, { mode: trial.mutex.mode }, () => void served.push(n))));
      await trial.queueHas(key, { holders: 1, waiters: n + 1 });
    }
    await lock.release();
    await Promise.all(callers);
    assert.deepEqual(served, [0, 1, 2, 3, 4, 5]);
  }),

  singleCase('a manager passes the lock to another one after maxLocalHandOffs turns', async (trial) => {
    const key = trial.key();
    const [busy, other] = [await trial.manager({ maxLocalHandOffs: 2 }), await trial.manager()];
    const lock = await busy.acquire(key);
    const served: string[] = [];
    const run = (manager: LockManager, name: string): Promise<void> =>
      trial.inBackground(manager.run(key, () => void served.push(name)));
    const callers = Array.from({ length: 8 }, () => run(busy, 'busy'));
    callers.push(run(other, 'other'));
    // After its time for local hand-offs, the busy manager has a second claim in the queue.
    await trial.queueHas(key, { holders: 1, waiters: 2 });
    await lock.release();
    await Promise.all(callers);
    assert.ok(served.indexOf('other') <= 3, `callers acquired the lock in the order ${served.join(', ')}`);
  }),

  mutexCase(
    'acquire rejects with LockNotAcquiredError after waitMs, not before, and leaves no claim behind',
    async (trial) => {
      const { key, lock, other } = await held(trial);
      const startedAt = trial.now();
      await trial.assertUnavailable(200, (options) => other.acquire(key, options));
      const waitedMs = trial.now() - startedAt;
      assert.ok(waitedMs >= 199, `the wait ended after ${waitedMs} ms instead of 200 ms`);
      await trial.queueHas(key, { holders: 1, waiters: 0 });
      assert.ok(lock.held);
      await lock.release();
      await trial.acquireFree(other, key);
    },
  ),

  mutexCase('tryAcquire on a held key leaves no claim behind', async (trial) => {
    const { key, lock, manager, other } = await held(trial);
    for (const each of [manager, other, other]) await trial.assertRefused(each, key);
    await trial.queueHas(key, { holders: 1, waiters: 0 });
    await lock.release();
    await trial.queueHas(key, { holders: 0, waiters: 0 });
    await trial.acquireFree(other, key);
  }),

  mutexCase('an aborted acquire rejects with the reason of its signal, and leaves no claim behind', async (trial) => {
    const { key, lock, manager, other } = await held(trial);
    const { waiting, abort, reason } = abortable(trial, other, key);
    await trial.queueHas(key, { holders: 1, waiters: 1 });
    abort();
    await assert.rejects(waiting, (error) => error === reason);
    await trial.queueHas(key, { holders: 1, waiters: 0 });
    await lock.release();
    await trial.acquireFree(manager, key);
  }),

  mutexCase('the waiter behind an aborted one acquires the lock next', async (trial) => {
    const { key, lock, other } = await held(trial);
    const third = await trial.manager();
    const { waiting, abort, reason } = abortable(trial, other, key);
    await trial.queueHas(key, { holders: 1, waiters: 1 });
    const next = trial.inBackground(third.acquire(key, { mode: trial.mutex.mode }));
    await trial.queueHas(key, { holders: 1, waiters: 2 });
    abort();
    await assert.rejects(waiting, (error) => error === reason);
    await trial.queueHas(key, { holders: 1, waiters: 1 });
    await lock.release();
    assert.ok((await next).held);
  }),

  mutexCase('acquire sends no request if its signal is already aborted', async (trial) => {
    const key = await trial.mutexKey();
    const { manager, faults } = await trial.faultyNode();
    const reason = new Error('aborted by the test');
    const signal = AbortSignal.abort(reason);
    await assert.rejects(manager.acquire(key, { mode: trial.mutex.mode, signal }), (error) => error === reason);
    assert.equal(faults.calls.length, 0, 'number of requests');
  }),

  mutexCase('an abort after the lock was acquired does not affect it', async (trial) => {
    const key = await trial.mutexKey();
    const [manager, other] = [await trial.manager(), await trial.manager()];
    const { waiting, abort } = abortable(trial, manager, key);
    const lock = await waiting;
    abort();
    await trial.sleep(20);
    assert.ok(lock.held && !lock.signal.aborted);
    await trial.assertRefused(other, key);
    await lock.release();
  }),

  mutexCase('a wait that ends at the moment of a release leaves no claim behind', async (trial) => {
    const { mode } = trial.mutex;
    const key = await trial.mutexKey();
    const [manager, other] = [await trial.manager(), await trial.manager({ leaseMs: trial.longMs })];
    for (let times = 0; times < 12; times += 1) {
      // An attempt under way may still join after the caller gave up. Its claim must be withdrawn soon after.
      const lock = await manager.acquire(key, { mode });
      const controller = new AbortController();
      const { signal } = controller;
      const byTimeout = times % 2 === 0;
      const waiting = trial.inBackground(other.acquire(key, byTimeout ? { mode, waitMs: 10 } : { mode, signal }));
      await trial.sleep(8 + (times % 4));
      const released = lock.release();
      if (!byTimeout) controller.abort(new Error('aborted by the test'));
      await released;
      const late = await waiting.catch(() => undefined);
      await late?.release();
      await trial.queueHas(key, { holders: 0, waiters: 0 });
    }
  }),

  mutexCase('waiters acquire the lock even if every notification is lost', async (trial) => {
    const { mode } = trial.mutex;
    const key = await trial.mutexKey();
    const { leaseMs } = trial;
    const nodes = [await trial.faultyNode({ leaseMs }), await trial.faultyNode({ leaseMs, maxLocalHandOffs: 0 })];
    for (const { faults } of nodes) faults.plan = always('notify', 'fail');
    let served = 0;
    // The lease is short so that the waiter asks again soon. A pause of the process may end it while a body runs.
    const callers = nodes.map(({ manager }) =>
      manager.run(key, { mode, onLost: 'ignore' }, async () => {
        await trial.sleep(20);
        served += 1;
      }),
    );
    await Promise.all(callers.map((caller) => trial.inBackground(caller)));
    assert.equal(served, 2);
  }),

  mutexCase('a waiter acquires the lock soon after its release', async (trial) => {
    const { key, lock } = await held(trial);
    const other = await trial.manager();
    const waiting = trial.inBackground(other.acquire(key, { mode: trial.mutex.mode, waitMs: Infinity }));
    await trial.queueHas(key, { holders: 1, waiters: 1 });
    await lock.release();
    const next = await waiting;
    assert.ok(next.held && !lock.held);
    assert.ok(next.fencingToken > lock.fencingToken);
  }),
];

/** Creates a key that one manager holds, and another manager whose claims do not expire during the case. */
async function held(trial: LockTrial): Promise<{ key: string; lock: Lock; manager: LockManager; other: LockManager }> {
  const key = await trial.mutexKey();
  const [manager, other] = [await trial.manager(), await trial.manager({ leaseMs: trial.longMs })];
  const lock = await manager.acquire(key, { mode: trial.mutex.mode });
  return { key, lock, manager, other };
}

function abortable(
  trial: LockTrial,
  manager: LockManager,
  key: string,
): { waiting: Promise<Lock>; abort: () => void; reason: Error } {
  const controller = new AbortController();
  const reason = new Error('aborted by the test');
  const waiting = trial.inBackground(manager.acquire(key, { mode: trial.mutex.mode, signal: controller.signal }));
  return { waiting, abort: () => controller.abort(reason), reason };
}
