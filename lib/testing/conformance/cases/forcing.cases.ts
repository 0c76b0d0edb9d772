import assert from 'node:assert/strict';
import { LockLostError } from '../../../errors/lock-lost.error.js';
import { LockNotAcquiredError } from '../../../errors/lock-not-acquired.error.js';
import type { LockManager } from '../../../core/lock-manager.js';
import { timedCase } from '../conformance-case.js';
import { type LockTrial, rejectionOf } from '../lock-test-context.js';

/** `forceRelease` takes a lock from its holder, or ends the wait of a caller. */
export const forcingCases = [
  timedCase('forceRelease of a held lock aborts its signal, and the next fencing token is larger', async (trial) => {
    const { mode } = trial.mutex;
    const key = await trial.mutexKey();
    const [holder, next, other] = await managers(trial);
    const lock = await trial.acquireFree(holder, key);
    const waiting = trial.inBackground(next.acquire(key, { mode }));
    await trial.queueHas(key, { holders: 1, waiters: 1 });
    await force(trial, other, key, 0);
    const gained = await waiting;
    await trial.becomesTrue('the lock is lost', () => lock.signal.aborted);
    assert.ok(lock.signal.reason instanceof LockLostError);
    assert.equal(lock.signal.reason.reason, 'forced');
    assert.ok(gained.fencingToken > lock.fencingToken, 'the fencing token of the next holder is larger');
    assert.equal(await lock.release(), false, 'whether the lock was held until its release');
    assert.ok(gained.held, 'the next holder keeps the lock');
    await trial.queueHas(key, { holders: 1, waiters: 0 });
    await trial.release(gained);
    await trial.acquireFree(holder, key);
  }),

  timedCase('forceRelease of a waiting claim rejects its caller, and keeps the claims behind it', async (trial) => {
    const { mode } = trial.mutex;
    const key = await trial.mutexKey();
    const [holder, second, third] = await managers(trial);
    const lock = await trial.acquireFree(holder, key);
    const forced = trial.inBackground(second.acquire(key, { mode }));
    await trial.queueHas(key, { holders: 1, waiters: 1 });
    const behind = trial.inBackground(third.acquire(key, { mode }));
    await trial.queueHas(key, { holders: 1, waiters: 2 });
    await force(trial, holder, key, 1);
    const error = await rejectionOf(forced);
    assert.ok(error instanceof LockNotAcquiredError, String(error));
    assert.equal(error.reason, 'forced');
    await trial.queueHas(key, { holders: 1, waiters: 1 });
    assert.ok(lock.held, 'the holder keeps the lock');
    await trial.release(lock);
    await trial.release(await behind);
  }),
];

/** Returns three managers with a short lease, because they may learn of an eviction only when they renew it. */
async function managers(trial: LockTrial) {
  const leaseMs = 3 * trial.leaseMs;
  const make = async () => (await trial.faultyNode({ leaseMs })).manager;
  return [await make(), await make(), await make()] as const;
}

/** Removes the claim at this rank with `forceRelease`. Bystanders of the trial do not count. */
async function force(trial: LockTrial, manager: LockManager, key: string, rank: number): Promise<void> {
  const { id } = (await trial.queue(key))[rank]!;
  const { answer } = await trial.untilAnswered(() => manager.inspect(key));
  const entry = [...answer.holders, ...answer.waiters].find(({ claim }) => id.endsWith(claim.replace('…', '')))!;
  const { answer: removed, repeated } = await trial.untilAnswered(() => manager.forceRelease(key, entry));
  if (!repeated) assert.equal(removed, true, 'whether the claim was in the queue');
}
