import assert from 'node:assert/strict';
import { LockLostError, type LossReason } from '../../../errors/lock-lost.error.js';
import type { Lock } from '../../../core/lock.interface.js';
import type { LockManager } from '../../../core/lock-manager.js';
import { mutexCase, singleCase, timedCase } from '../conformance-case.js';
import { always, noFaults } from '../fault-plan.js';
import type { FaultyNode, LockTrial } from '../lock-test-context.js';

/** A lock is held until its release or its loss, and neither affects the next holder. */
export const holdingCases = [
  timedCase('a lock is renewed for longer than its lease, and keeps its fencing token', async (trial) => {
    const key = await trial.mutexKey();
    const leaseMs = 3 * trial.leaseMs;
    const [{ manager }, other] = [await trial.faultyNode({ leaseMs }), await trial.manager()];
    const lock = await trial.acquireFree(manager, key);
    const { fencingToken } = lock;
    const until = trial.now() + 1.4 * leaseMs;
    while (trial.now() < until) {
      await trial.sleep(leaseMs / 5);
      await trial.assertRefused(other, key);
      lock.assertHeld();
    }
    assert.equal(lock.fencingToken, fencingToken);
    await trial.release(lock);
    await trial.acquireFree(other, key);
  }),

  mutexCase('a disconnected holder loses the lock before the next caller acquires it', async (trial) => {
    const { old, next } = await takenOver(trial);
    assert.ok(old.lock.signal.aborted && old.lock.signal.reason instanceof LockLostError);
    assert.equal(old.lock.remainingMs, 0);
    assert.throws(() => old.lock.assertHeld(), LockLostError);
    assert.ok(next.lock.held);
  }),

  mutexCase('the release of a lost lock does not affect the next holder, whose token is larger', async (trial) => {
    const { key, old, next, reconnect } = await takenOver(trial);
    await reconnect();
    assert.equal(await old.lock.release(), false, 'whether the lock was held until its release');
    // Long enough for late calls of the old holder.
    await trial.sleep(200);
    assert.ok(next.lock.held && !next.lock.signal.aborted);
    assert.ok(next.lock.fencingToken > old.lock.fencingToken, 'the fencing token of the next holder is larger');
    await trial.queueHas(key, { holders: 1, waiters: 0 });
    await trial.assertRefused(old.manager, key);
    await trial.release(next.lock);
    const regained = await old.manager.acquire(key, { mode: trial.mutex.mode });
    assert.ok(regained.fencingToken > next.lock.fencingToken, 'the fencing token of the third holder is larger');
  }),

  mutexCase('a lock whose renewals are not answered is lost when its lease ends, and is free then', async (trial) => {
    const { key, node, lock } = await heldByNode(trial, trial.leaseMs);
    node.faults.plan = always('renew', 'hang');
    await assertLost(trial, lock, 'lease-expired');
    node.faults.plan = noFaults;
    const other = await trial.manager();
    await other.acquire(key, { mode: trial.mutex.mode });
  }),

  mutexCase('a renewal that is confirmed after the end of the lease does not restore the lock', async (trial) => {
    const { key, node, lock } = await heldByNode(trial, trial.leaseMs);
    const leaseMs = lock.remainingMs;
    node.faults.plan = always('renew', { replyDelayMs: leaseMs });
    await assertLost(trial, lock, 'lease-expired');
    await trial.sleep(leaseMs / 2);
    assert.ok(!lock.held);
    const other = await trial.manager();
    await other.acquire(key, { mode: trial.mutex.mode });
    assert.equal(await lock.release(), false, 'whether the lock was held until its release');
  }),

  timedCase('a lock whose claim was removed is lost at the next renewal', async (trial) => {
    const { key, node, lock } = await heldByNode(trial, 2 * trial.leaseMs);
    const [entry] = await trial.queue(key);
    await trial.claim(node.backend, key, { id: entry!.id }).withdraws();
    await assertLost(trial, lock, 'not-found');
    assert.equal(await lock.release(), false, 'whether the lock was held until its release');
    await trial.acquireFree(node.manager, key);
  }),

  mutexCase('a repeated release withdraws the claim once, and does not affect the next holder', async (trial) => {
    const key = await trial.mutexKey();
    const { manager, faults } = await trial.faultyNode();
    const other = await trial.manager();
    const lock = await trial.acquireFree(manager, key);
    const { signal } = lock;
    const answers = await Promise.all([lock.release(), lock.release(), lock[Symbol.asyncDispose](), lock.release()]);
    assert.deepEqual(answers, [true, true, undefined, true]);
    assert.equal(faults.count('withdraw'), 1, 'number of withdrawals');
    const next = await trial.acquireFree(other, key);
    assert.equal(await lock.release(), true);
    await trial.assertRefused(manager, key);
    assert.ok(next.held && !lock.held && !signal.aborted);
  }),

  mutexCase('fencing tokens rise over releases, hand-offs and an empty queue', async (trial) => {
    const { mode } = trial.mutex;
    const key = await trial.mutexKey();
    const managers = [await trial.manager(), await trial.manager({ maxLocalHandOffs: 0 })];
    const tokens: bigint[] = [];
    const run = (manager: LockManager): Promise<void> =>
      manager.run(key, { mode }, async ({ fencingToken }) => void tokens.push(fencingToken));
    for (let times = 0; times < 3; times += 1) {
      await Promise.all([...managers, ...managers].map(run));
      await trial.queueHas(key, { holders: 0, waiters: 0 });
      await run(managers[times % 2]!);
    }
    for (const [n, token] of tokens.entries()) {
      assert.ok(token > 0n && token < 2n ** 63n, `fencing token ${token} does not fit a signed 64-bit column`);
      if (n > 0) assert.ok(token > tokens[n - 1]!, `fencing tokens ${tokens.join(', ')} should rise`);
    }
  }),

  singleCase('holders of a lock with a limit have different fencing tokens, in order of arrival', async (trial) => {
    const managers = [await trial.manager(), await trial.manager()];
    const key = trial.key();
    let last = 0n;
    for (const n of [0, 1, 0, 1]) {
      const { fencingToken } = await managers[n]!.acquire(key, { mode: { limit: 4 } });
      assert.ok(fencingToken > last, `fencing token ${fencingToken} after ${last}`);
      last = fencingToken;
    }
  }),
];

interface TakenOver {
  readonly key: string;
  readonly old: { readonly lock: Lock; readonly manager: LockManager };
  readonly next: { readonly lock: Lock };
  readonly reconnect: () => Promise<void>;
}

/** Disconnects the holder of a key. Returns as soon as another manager has acquired the key. */
async function takenOver(trial: LockTrial): Promise<TakenOver> {
  const { mode } = trial.mutex;
  const key = await trial.mutexKey();
  const { manager, disconnect } = await trial.faultyNode({ leaseMs: trial.leaseMs });
  const other = await trial.manager();
  const lock = await manager.acquire(key, { mode });
  const waiting = trial.inBackground(other.acquire(key, { mode }).then((next) => ({ next, stillHeld: lock.held })));
  const reconnect = await disconnect();
  const { next, stillHeld } = await waiting;
  assert.ok(!stillHeld, 'two callers hold the lock at the same time');
  return { key, old: { lock, manager }, next: { lock: next }, reconnect };
}

async function heldByNode(trial: LockTrial, leaseMs: number): Promise<{ key: string; node: FaultyNode; lock: Lock }> {
  const key = await trial.mutexKey();
  const node = await trial.faultyNode({ leaseMs });
  const lock = await node.manager.acquire(key, { mode: trial.mutex.mode });
  return { key, node, lock };
}

async function assertLost(trial: LockTrial, lock: Lock, reason: LossReason): Promise<void> {
  const { signal } = lock;
  await trial.becomesTrue('the lock is lost', () => signal.aborted);
  assert.ok(!lock.held);
  assert.ok(signal.reason instanceof LockLostError);
  assert.equal(signal.reason.reason, reason);
}
