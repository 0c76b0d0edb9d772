import assert from 'node:assert/strict';
import { LockLostError, type LossReason } from '../../../../lib/errors/lock-lost.error.js';
import type { Lock } from '../../../../lib/core/api/lock.interface.js';
import type { LockManager } from '../../../../lib/core/lock-manager.js';
import {
  defineMutexCase,
  defineSingleCase,
  defineTimingSensitiveCase,
} from '../../../../lib/testing/conformance/conformance-case.js';
import { injectAlways, noFaults } from '../fault-plan.js';
import type { LockCase, FaultyProcess, LockTestContext } from '../lock-test-context.js';

/** Tests that a lock is held until it is released or lost, and that a former holder cannot affect the next holder. */
export const holdingCases: LockCase[] = [
  defineTimingSensitiveCase(
    'a lock is renewed for longer than its lease, and keeps its fencing token',
    async (context) => {
      const key = await context.createMutexKey();
      const leaseMs = 3 * context.shortLeaseMs;
      const [{ manager }, other] = [await context.createFaultyProcess({ leaseMs }), await context.createManager()];
      const lock = await context.acquireFree(manager, key);
      const { fencingToken } = lock;
      const endTime = context.now() + 1.4 * leaseMs;
      while (context.now() < endTime) {
        await context.sleep(leaseMs / 5);
        await context.assertRefused(other, key);
        lock.assertHeld();
      }
      assert.equal(lock.fencingToken, fencingToken);
      await context.release(lock);
      await context.acquireFree(other, key);
    },
  ),

  defineTimingSensitiveCase('a lock that is held at the close keeps its key until its lease ends', async (context) => {
    const { mode } = context.mutex;
    const key = await context.createMutexKey();
    const manager = await context.createManager({ leaseMs: context.shortLeaseMs });
    const other = await context.createManager();
    const lock = await manager.acquire(key, { mode });
    const takeover = context.awaitLater(other.acquire(key, { mode }).then(() => context.now()));
    await context.waitForQueueCounts(key, { holders: 1, waiters: 1 });
    const leaseEndsAt = context.now() + lock.remainingMs;
    await manager.close();
    await assertLost(context, lock, 'closed');
    assert.equal(await lock.release(), false, 'whether the lock was held until its release');
    assert.ok((await takeover) >= leaseEndsAt - 1, 'the key was handed on before the end of the lease');
  }),

  defineMutexCase('a disconnected holder loses the lock before the next caller acquires it', async (context) => {
    const { previous, next } = await simulateTakeover(context);
    assert.ok(previous.lock.signal.aborted && previous.lock.signal.reason instanceof LockLostError);
    assert.equal(previous.lock.remainingMs, 0);
    assert.throws(() => previous.lock.assertHeld(), LockLostError);
    assert.ok(next.lock.held);
  }),

  defineMutexCase(
    'the release of a lost lock does not affect the next holder, whose token is larger',
    async (context) => {
      const { key, previous, next, reconnect } = await simulateTakeover(context);
      await reconnect();
      assert.equal(await previous.lock.release(), false, 'whether the lock was held until its release');
      // Wait for late calls of the previous holder to arrive.
      await context.sleep(200);
      assert.ok(next.lock.held && !next.lock.signal.aborted);
      assert.ok(next.lock.fencingToken > previous.lock.fencingToken, 'the fencing token of the next holder is larger');
      await context.waitForQueueCounts(key, { holders: 1, waiters: 0 });
      await context.assertRefused(previous.manager, key);
      await context.release(next.lock);
      const regainedLock = await previous.manager.acquire(key, { mode: context.mutex.mode });
      assert.ok(regainedLock.fencingToken > next.lock.fencingToken, 'the fencing token of the third holder is larger');
    },
  ),

  defineMutexCase(
    'a lock whose renewals are not answered is lost when its lease ends, and expires unless a session keeps it',
    async (context) => {
      const { key, faultyProcess, lock } = await acquireOnFaultyProcess(context, context.shortLeaseMs);
      faultyProcess.faults.plan = injectAlways('renew', 'hang');
      await assertLost(context, lock, 'lease-expired');
      faultyProcess.faults.plan = noFaults;
      if (faultyProcess.faults.hasSessions) await lock.release();
      const other = await context.createManager();
      await other.acquire(key, { mode: context.mutex.mode });
    },
  ),

  defineMutexCase(
    'a renewal that is confirmed after the end of the lease does not restore the lock',
    async (context) => {
      const { key, faultyProcess, lock } = await acquireOnFaultyProcess(context, context.shortLeaseMs);
      const leaseLeftMs = lock.remainingMs;
      faultyProcess.faults.plan = injectAlways('renew', { replyDelayMs: leaseLeftMs });
      await assertLost(context, lock, 'lease-expired');
      await context.sleep(leaseLeftMs / 2);
      assert.ok(!lock.held);
      assert.equal(await lock.release(), false, 'whether the lock was held until its release');
      const other = await context.createManager();
      await other.acquire(key, { mode: context.mutex.mode });
    },
  ),

  defineTimingSensitiveCase('a lock whose claim was removed is lost at the next renewal', async (context) => {
    const { key, faultyProcess, lock } = await acquireOnFaultyProcess(context, 2 * context.shortLeaseMs);
    const [entry] = await context.readQueue(key);
    await context.createClaim(faultyProcess.backend, key, { id: entry!.id }).withdrawAndExpectRemoved();
    await assertLost(context, lock, 'not-found');
    assert.equal(await lock.release(), false, 'whether the lock was held until its release');
    await context.acquireFree(faultyProcess.manager, key);
  }),

  defineMutexCase(
    'a repeated release withdraws the claim once, and does not affect the next holder',
    async (context) => {
      const key = await context.createMutexKey();
      const { manager, faults } = await context.createFaultyProcess();
      const other = await context.createManager();
      const lock = await context.acquireFree(manager, key);
      const { signal } = lock;
      const results = await Promise.all([lock.release(), lock.release(), lock[Symbol.asyncDispose](), lock.release()]);
      assert.deepEqual(results, [true, true, undefined, true]);
      assert.equal(faults.countCalls('withdraw'), 1, 'number of withdrawals');
      const nextLock = await context.acquireFree(other, key);
      assert.equal(await lock.release(), true);
      await context.assertRefused(manager, key);
      assert.ok(nextLock.held && !lock.held && !signal.aborted);
    },
  ),

  defineMutexCase('fencing tokens rise over releases, hand-offs and an empty queue', async (context) => {
    const { mode } = context.mutex;
    const key = await context.createMutexKey();
    const managers = [await context.createManager(), await context.createManager({ maxLocalHandOffs: 0 })];
    const tokens: bigint[] = [];
    const run = (manager: LockManager): Promise<void> =>
      manager.run(key, { mode }, async ({ fencingToken }) => void tokens.push(fencingToken));
    for (let round = 0; round < 3; round += 1) {
      await Promise.all([...managers, ...managers].map(run));
      await context.waitForQueueCounts(key, { holders: 0, waiters: 0 });
      await run(managers[round % 2]!);
    }
    for (const [n, token] of tokens.entries()) {
      assert.ok(token > 0n && token < 2n ** 63n, `fencing token ${token} does not fit a signed 64-bit column`);
      if (n > 0) assert.ok(token > tokens[n - 1]!, `fencing tokens ${tokens.join(', ')} should rise`);
    }
  }),

  defineSingleCase(
    'holders of a lock with a limit have different fencing tokens, in order of arrival',
    async (context) => {
      const managers = [await context.createManager(), await context.createManager()];
      const key = context.createKey();
      let lastToken = 0n;
      for (const n of [0, 1, 0, 1]) {
        const { fencingToken } = await managers[n]!.acquire(key, { mode: { limit: 4 } });
        assert.ok(fencingToken > lastToken, `fencing token ${fencingToken} after ${lastToken}`);
        lastToken = fencingToken;
      }
    },
  ),
];

interface Takeover {
  readonly key: string;
  readonly previous: { readonly lock: Lock; readonly manager: LockManager };
  readonly next: { readonly lock: Lock };
  readonly reconnect: () => Promise<void>;
}

/** Acquires a key and disconnects its holder. Returns as soon as another manager has acquired the key. */
async function simulateTakeover(context: LockTestContext): Promise<Takeover> {
  const { mode } = context.mutex;
  const key = await context.createMutexKey();
  const { manager, disconnect } = await context.createFaultyProcess({ leaseMs: context.shortLeaseMs });
  const other = await context.createManager();
  const lock = await manager.acquire(key, { mode });
  const pendingTakeover = context.awaitLater(
    other.acquire(key, { mode }).then((next) => ({ next, isStillHeld: lock.held })),
  );
  const reconnect = await disconnect();
  const { next, isStillHeld } = await pendingTakeover;
  assert.ok(!isStillHeld, 'two callers hold the lock at the same time');
  return { key, previous: { lock, manager }, next: { lock: next }, reconnect };
}

/** Creates a key and a process into which faults can be injected, and acquires the key in that process. */
async function acquireOnFaultyProcess(
  context: LockTestContext,
  leaseMs: number,
): Promise<{ key: string; faultyProcess: FaultyProcess; lock: Lock }> {
  const key = await context.createMutexKey();
  const faultyProcess = await context.createFaultyProcess({ leaseMs });
  const lock = await faultyProcess.manager.acquire(key, { mode: context.mutex.mode });
  return { key, faultyProcess, lock };
}

/** Waits until the lock is lost, and asserts the reason of the loss. */
async function assertLost(context: LockTestContext, lock: Lock, reason: LossReason): Promise<void> {
  const { signal } = lock;
  await context.waitUntil('the lock is lost', () => signal.aborted);
  assert.ok(!lock.held);
  assert.ok(signal.reason instanceof LockLostError);
  assert.equal(signal.reason.reason, reason);
}
