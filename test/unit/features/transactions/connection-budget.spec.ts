import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import { MemoryBackend } from '../../../../lib/backends/memory/index.js';
import { type Lock, LockManager } from '../../../../lib/core/index.js';
import { ConnectionBudget, type ConnectionSlot } from '../../../../lib/features/transactions/connection-budget.js';
import { REFUSALS } from '../../../../lib/features/transactions/refusals.js';
import { useFakeTimeouts } from '../../../support/time/fake-timeouts.js';

let locks: LockManager;
let lock: Lock;
let budget: ConnectionBudget;

beforeEach(async () => {
  locks = new LockManager({ backend: new MemoryBackend(), drainMs: 0 });
  lock = await locks.acquire('a');
  budget = new ConnectionBudget();
});
afterEach(() => {
  jest.useRealTimers();
  return locks.close();
});

/** Starts transactions, and returns a list that receives their slots when they may ask the pool. */
async function start(count: number, { poolSize = 4 } = {}): Promise<ConnectionSlot[]> {
  const slots: ConnectionSlot[] = [];
  for (let n = 0; n < count; n += 1)
    budget
      .acquire(lock, () => poolSize)
      .then(
        (slot) => slots.push(slot),
        () => undefined,
      );
  await nextTurn();
  return slots;
}

it('lets all transactions pass until one borrows, and refuses only the query that would stop the pool', async () => {
  expect((await start(4)).map((slot) => slot.borrow())).toEqual([
    undefined,
    undefined,
    undefined,
    REFUSALS.poolExhausted,
  ]);
});

it('leaves a connection for each transaction that borrows, and at least one', async () => {
  const borrowers = await start(2);
  for (const slot of borrowers) slot.borrow();
  const later = await start(5);
  expect(later).toHaveLength(0);
  for (const slot of borrowers) slot.giveBack();
  await nextTurn();
  expect(later).toHaveLength(1);
  for (const slot of [...borrowers, ...borrowers]) slot.release();
  await nextTurn();
  expect(later).toHaveLength(3);
});

it('lets the holders of a key pass for which an open transaction waits', async () => {
  const [first] = await start(3);
  first!.borrow();
  const waiting = await start(1);
  expect(waiting).toHaveLength(0);
  first!.dependOn(lock.key);
  expect([await start(1), waiting].map(({ length }) => length)).toEqual([1, 1]);
});

it.each([
  { state: 'hasExpired', admitted: [1, 2, 3] },
  { state: 'isStalled', admitted: [0, 0, 1] },
] as const)('admits $admitted waiters when one open transaction after another $state', async ({ state, admitted }) => {
  useFakeTimeouts();
  const slots = await start(3);
  slots[0]!.borrow();
  const waiting = await start(4);
  const counts: number[] = [];
  for (const slot of slots) {
    slot.begin({ hasExpired: false, isStalled: false, [state]: true });
    await jest.advanceTimersByTimeAsync(1_000);
    counts.push(waiting.length);
  }
  expect(counts).toEqual(admitted);
  for (const slot of [...slots, ...waiting]) slot.release();
  expect(jest.getTimerCount()).toBe(0);
});

it('goes on with a pool of one, also after a waiter has lost its lock', async () => {
  const [first] = await start(1, { poolSize: 1 });
  expect(first!.borrow()).toBe(REFUSALS.poolExhausted);
  const waiting = budget.acquire(await locks.acquire('b', { maxHoldMs: 1 }), () => 1);
  const later = start(2, { poolSize: 1 });
  await expect(waiting).rejects.toMatchObject({ reason: 'max-hold' });
  first!.release();
  await nextTurn();
  expect(await later).toHaveLength(1);
});

it('refuses to borrow from a pool of unknown size', async () => {
  expect((await budget.acquire(lock, () => undefined)).borrow()).toBe(REFUSALS.unknownPoolSize);
});
