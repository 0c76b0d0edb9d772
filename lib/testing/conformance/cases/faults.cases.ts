import assert from 'node:assert/strict';
import type { LockManager } from '../../../core/lock-manager.js';
import { mutexCase, timedCase } from '../conformance-case.js';
import { always, type Fault, first, noFaults, randomFaults } from '../fault-plan.js';
import { GuardedCounter } from '../guarded-counter.js';
import type { LockTrial } from '../lock-test-context.js';

/**
 * Calls to the backend fail, and replies get lost. Where a claim must be withdrawn, its lease is longer than the case,
 * so that it cannot expire instead.
 */
export const faultsCases = [
  mutexCase('a failed attempt is repeated', (trial) => repeatAttempts(trial, 'fail')),

  mutexCase('an attempt whose reply is lost is repeated, and joins the queue once', (trial) =>
    repeatAttempts(trial, 'lose-reply'),
  ),

  mutexCase('tryAcquire asks again if its reply is lost, and finds that it holds the key', async (trial) => {
    const { mode } = trial.mutex;
    const key = await trial.mutexKey();
    const node = await trial.faultyNode({ leaseMs: trial.longMs }, first(1, 'attempt', 'lose-reply'));
    const lock = await node.manager.tryAcquire(key, { mode, backendTimeoutMs: trial.longMs });
    assert.ok(lock?.held);
    await trial.assertRefused(await trial.manager(), key);
    await lock.release();
  }),

  mutexCase(
    'tryAcquire rejects with LockBackendError if all its replies are lost, and leaves no claim behind',
    async (trial) => {
      const { mode } = trial.mutex;
      const key = await trial.mutexKey();
      const node = await trial.faultyNode({ leaseMs: trial.longMs }, always(['attempt'], 'lose-reply'));
      await trial.assertBackendError(node.manager.tryAcquire(key, { mode, backendTimeoutMs: 100 }));
      const other = await trial.manager();
      await other.run(key, { mode }, () => undefined);
    },
  ),

  mutexCase(
    'acquire rejects with LockBackendError if the backend does not answer, and leaves no claim behind',
    async (trial) => {
      const { mode } = trial.mutex;
      const other = await trial.manager();
      const tries = (['hang', 'no-reply'] as const).map(async (fault) => {
        const key = await trial.mutexKey();
        const node = await trial.faultyNode({ leaseMs: trial.leaseMs }, always('attempt', fault));
        await trial.assertBackendError(node.manager.acquire(key, { mode, waitMs: 50, backendTimeoutMs: 50 }));
        await other.run(key, { mode }, () => undefined);
      });
      await Promise.all(tries.map((each) => trial.inBackground(each)));
    },
  ),

  mutexCase('an abort during an attempt leaves no claim behind', async (trial) => {
    const { mode } = trial.mutex;
    const key = await trial.mutexKey();
    const node = await trial.faultyNode({ leaseMs: trial.longMs }, first(1, 'attempt', { delayMs: 150 }));
    const other = await trial.manager();
    const controller = new AbortController();
    const reason = new Error('aborted by the test');
    const waiting = trial.inBackground(node.manager.acquire(key, { mode, signal: controller.signal }));
    await trial.becomesTrue('the attempt is under way', () => node.faults.count('attempt') > 0);
    controller.abort(reason);
    await assert.rejects(waiting, (error) => error === reason);
    await trial.sleep(300);
    await other.run(key, { mode }, () => undefined);
  }),

  timedCase('a lock is kept if only its first renewals fail', async (trial) => {
    const locks = (['fail', 'lose-reply'] as const).map(async (fault) => {
      const key = await trial.mutexKey();
      const leaseMs = 3 * trial.leaseMs;
      const node = await trial.faultyNode({ leaseMs }, first(2, 'renew', fault));
      const other = await trial.manager();
      const events = eventsOf(node.manager);
      const lock = await trial.acquireFree(node.manager, key);
      await trial.becomesTrue('a later renewal succeeds', () => events.has('renewed') || events.has('lost'));
      await trial.assertRefused(other, key);
      assert.ok(lock.held && events.has('renewal-failed') && !events.has('lost'));
      await lock.release();
    });
    await Promise.all(locks.map((each) => trial.inBackground(each)));
  }),

  mutexCase('a failed release emits an event, and is repeated until the key is free', (trial) =>
    repeatReleases(trial, 'fail'),
  ),

  mutexCase('a release whose reply is lost is repeated, and does not affect the next holder', (trial) =>
    repeatReleases(trial, 'lose-reply'),
  ),

  mutexCase('calls that arrive twice take effect once', async (trial) => {
    const key = await trial.mutexKey();
    const twice = always(['attempt', 'renew', 'withdraw', 'notify'], 'duplicate');
    const nodes = [await trial.faultyNode({}, twice), await trial.faultyNode({ maxLocalHandOffs: 0 }, twice)];
    const managers = nodes.map(({ manager }) => manager);
    const events = managers.map(eventsOf);
    await countTogether(trial, key, managers);
    for (const each of events) assert.ok(!each.has('lost'));
  }),

  mutexCase('run rejects with LockBackendError while the backend fails, and works again afterwards', async (trial) => {
    const { mode } = trial.mutex;
    const key = await trial.mutexKey();
    const node = await trial.faultyNode({}, () => 'fail');
    let ran = false;
    const body = (): void => void (ran = true);
    for (const waitMs of [0, 200]) {
      await trial.assertBackendError(node.manager.run(key, { mode, waitMs, backendTimeoutMs: 100 }, body));
    }
    await trial.assertBackendError(node.manager.inspect(key));
    assert.ok(!ran, 'the body ran without the lock');
    node.faults.plan = noFaults;
    await node.manager.run(key, { mode }, body);
    assert.ok(ran);
  }),

  timedCase(
    'a wait that ends while the backend fails rejects with LockBackendError, and leaves no claim behind',
    async (trial) => {
      const { mode } = trial.mutex;
      const key = await trial.mutexKey();
      const [holder, node] = [await trial.manager(), await trial.faultyNode({ leaseMs: trial.longMs })];
      // Connects first, so that connecting does not use up waitMs.
      await node.manager.run(key, { mode }, () => undefined);
      const lock = await holder.acquire(key, { mode });
      await trial.queueHas(key, { holders: 1, waiters: 0 });
      const events = eventsOf(node.manager);
      const options = { mode, waitMs: 2 * trial.leaseMs, backendTimeoutMs: 100 };
      const waiting = trial.inBackground(node.manager.acquire(key, options));
      await trial.becomesTrue('the caller waits', () => events.has('queued') || events.has('acquire-failed'));
      assert.equal((await trial.queue(key)).length, 2, 'number of claims in the queue');
      node.faults.plan = always(['attempt', 'withdraw'], 'fail');
      await trial.assertBackendError(waiting);
      node.faults.plan = noFaults;
      await trial.queueHas(key, { holders: 1, waiters: 0 });
      assert.ok(lock.held);
    },
  ),

  timedCase('a contended counter loses no update while calls fail, are delayed and arrive twice', async (trial) => {
    const key = await trial.mutexKey();
    const rates = { fail: 0.1, loseReply: 0.1, duplicate: 0.1, delay: 0.2, drop: 0.3 };
    const managers: LockManager[] = [];
    for (const maxLocalHandOffs of [0, 2, 16]) {
      // The lease is short, because a waiter whose notification is dropped may ask again only after a whole lease.
      const options = { maxLocalHandOffs, leaseMs: 2 * trial.leaseMs };
      managers.push((await trial.faultyNode(options, randomFaults(maxLocalHandOffs, rates))).manager);
    }
    await countTogether(trial, key, managers);
  }),
];

/** The first two attempts of each manager fail. Its callers must still acquire the lock in order of arrival. */
async function repeatAttempts(trial: LockTrial, fault: Fault): Promise<void> {
  const { mode } = trial.mutex;
  const key = await trial.mutexKey();
  const managers: LockManager[] = [];
  for (let n = 0; n < 3; n += 1) managers.push((await trial.faultyNode({}, first(2, 'attempt', fault))).manager);
  const served: number[] = [];
  const lock = await managers[0]!.acquire(key, { mode });
  await trial.queueHas(key, { holders: 1, waiters: 0 });
  const callers: Promise<unknown>[] = [];
  for (const n of [1, 2]) {
    callers.push(trial.inBackground(managers[n]!.run(key, { mode }, () => served.push(n))));
    await trial.queueHas(key, { holders: 1, waiters: n });
  }
  await lock.release();
  await Promise.all(callers);
  assert.deepEqual(served, [1, 2]);
}

async function repeatReleases(trial: LockTrial, fault: Fault): Promise<void> {
  const { mode } = trial.mutex;
  const key = await trial.mutexKey();
  const node = await trial.faultyNode({ leaseMs: trial.longMs }, first(2, 'withdraw', fault));
  const other = await trial.manager();
  const events = eventsOf(node.manager);
  const lock = await trial.acquireFree(node.manager, key);
  const waiting = trial.inBackground(other.acquire(key, { mode }));
  await trial.queueHas(key, { holders: 1, waiters: 1 });
  await lock.release();
  assert.ok(events.has('release-failed'));
  const next = await waiting;
  await trial.becomesTrue('the withdrawal is repeated', () => node.faults.count('withdraw') >= 3);
  await trial.queueHas(key, { holders: 1, waiters: 0 });
  assert.ok(next.held);
}

/** Callers of all managers add to one counter under the lock. */
async function countTogether(trial: LockTrial, key: string, managers: readonly LockManager[]): Promise<void> {
  const counter = new GuardedCounter(trial);
  const { mode } = trial.mutex;
  const add = (manager: LockManager): Promise<void> =>
    manager.run(key, { mode }, ({ fencingToken }) => counter.add(fencingToken));
  const additions = managers.flatMap((manager) => Array.from({ length: 4 }, () => trial.inBackground(add(manager))));
  await Promise.all(additions);
  counter.assertExact(additions.length);
}

/** Returns the types of all events of a manager. The set grows with later events. */
function eventsOf(manager: LockManager): ReadonlySet<string> {
  const types = new Set<string>();
  manager.subscribe(({ type }) => void types.add(type));
  return types;
}
