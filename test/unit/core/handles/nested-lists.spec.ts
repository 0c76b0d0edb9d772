import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { INTERNALS } from '../../../../lib/core/api/internals.js';
import { CompositeLockHandle } from '../../../../lib/core/handles/composite-lock-handle.js';
import { LockContext } from '../../../../lib/core/handles/lock-context.js';
import { LockHandle } from '../../../../lib/core/handles/lock-handle.js';
import { type Lock, LockLostError, type LockManager } from '../../../../lib/core/index.js';
import { SingleLockHandle } from '../../../../lib/core/queue/single-lock-handle.js';
import { TestCluster, trackPromise } from '../../../support/backends/test-cluster.js';

type Lists = readonly (readonly string[])[];

const createKeys = (length: number, from = 0): string[] => Array.from({ length }, (_, index) => `k${from + index}`);
const repeat = (length: number, ...lists: Lists): Lists => Array.from({ length }, () => lists).flat();

function runNested(locks: LockManager, [keys = [], ...inner]: Lists, body: (lock: Lock) => unknown): Promise<unknown> {
  return locks.run(keys, { reentrant: true }, (lock) =>
    inner.length > 0 ? runNested(locks, inner, body) : body(lock),
  );
}

describe('the work of nested calls', () => {
  const prototypes = [LockHandle, CompositeLockHandle, SingleLockHandle, LockContext].map(({ prototype }) => ({
    prototype,
    members: Object.getOwnPropertyDescriptors<object>(prototype),
  }));
  /** A step is a call of any method or getter of a lock or a context. */
  let steps = 0;

  beforeEach(() => {
    steps = 0;
    for (const { prototype, members } of prototypes) {
      for (const [name, { get, value }] of Object.entries(members)) {
        const counted = function (this: unknown, ...args: unknown[]): unknown {
          steps += 1;
          return Reflect.apply(get ?? value, this, args);
        };
        Object.defineProperty(prototype, name, get === undefined ? { value: counted } : { get: counted });
      }
    }
  });
  afterEach(() => prototypes.forEach(({ prototype, members }) => Object.defineProperties(prototype, members)));

  async function countSteps(lists: Lists): Promise<number> {
    const world = new TestCluster();
    const before = steps;
    await runNested(world.process().locks, lists, async (lock) => {
      for (const key of lock.keys) {
        const fencingToken = lock.fencingTokens.get(key);
        expect(lock[INTERNALS].getOriginalLock(key)).toMatchObject({ key, fencingToken });
      }
      expect(lock).toMatchObject({ held: true, isInDoubt: false });
      world.clock.suspend(60_000);
      expect(() => lock.assertHeld()).toThrow(LockLostError);
      await lock[INTERNALS].renewAndWait();
      lock.assertHeld();
    });
    return steps - before;
  }

  it.each<[string, (length: number) => Lists]>([
    ['one list', (length) => [createKeys(length)]],
    ['the same list in three layers', (length) => repeat(3, createKeys(length))],
    ['lists that overlap by half', (length) => [0, 1, 2].map((layer) => createKeys(length, (layer * length) / 2))],
    ['lists without a common key', (length) => [createKeys(length), createKeys(length, length)]],
  ])('is proportional to the number of keys, for %s', async (_, createLists) => {
    expect(await countSteps(createLists(20))).toBeLessThanOrEqual(2 * (await countSteps(createLists(10))));
  });

  it.each<[string, Lists]>([
    ['the same list', repeat(3, ['a', 'b'])],
    ['a list and each of its keys', [['a', 'b'], ['a'], ['b']]],
    ['lists with two outer locks each', ['ab', 'bc', 'ca'].map((keys) => keys.split(''))],
  ])('grows at most with the square of the depth, for %s', async (_, lists) => {
    expect(await countSteps(repeat(6, ...lists))).toBeLessThan(4 * (await countSteps(repeat(3, ...lists))));
  });
});

describe('a nested list', () => {
  it('is not held after a pause beyond the maxHoldMs of an outer list, before any timer has run', async () => {
    const world = new TestCluster();
    const { locks } = world.process();
    let held: boolean | undefined;
    const call = locks.run(['a', 'b'], { maxHoldMs: 100 }, () =>
      runNested(locks, repeat(2, ['a', 'b']), (lock) => {
        world.clock.stall(100);
        held = lock.held;
      }),
    );
    await expect(call).rejects.toMatchObject({ reason: 'max-hold' });
    expect(held).toBe(false);
  });

  it('enters the later keys of a caller that has ended while it waited for a key in between', async () => {
    const world = new TestCluster();
    const { locks } = world.process();
    const holder = await world.process().locks.acquire('b');
    const nested = await locks.run(['a', 'c'], () => trackPromise(runNested(locks, [['a', 'b', 'c']], () => 'ran')));
    await holder.release();
    await world.clock.advance(1);
    expect(nested.value).toBe('ran');
  });
});
