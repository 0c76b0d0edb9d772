import { describe, expect, it } from '@jest/globals';
import { INTERNALS } from '../../../lib/core/api/internals.js';
import { LockManager } from '../../../lib/core/lock-manager.js';
import { TestingBackend } from '../../../lib/entries/testing.js';
import { countKeys } from '../../support/conformance/memory.fixture.js';

const KEY = 'nestjs-locked:tick:a';

describe('a reserved key', () => {
  it.each<[string, (locks: LockManager) => Promise<unknown>]>([
    ['run', (locks) => locks.run(KEY, () => undefined)],
    ['acquire', (locks) => locks.acquire(['a', KEY])],
    ['tryAcquire', (locks) => locks.tryAcquire(KEY)],
    ['runAsLeader', (locks) => locks.runAsLeader(KEY, () => undefined)],
    ['inspect', (locks) => locks.inspect(KEY)],
    ['forceRelease', (locks) => locks.forceRelease(KEY, { claim: 'a' })],
  ])('is refused by %s', async (_, call) => {
    await expect(call(new LockManager({ backend: new TestingBackend() }))).rejects.toThrow('which is reserved');
  });

  it('is locked by runInternal, and is not listed', async () => {
    const backend = new TestingBackend();
    const [locks, other] = [new LockManager({ backend }), new LockManager({ backend })];
    await locks[INTERNALS].run(KEY, {}, async () => {
      const competing = other[INTERNALS].run(KEY, { waitMs: 0, reentrant: 'wait' }, () => undefined);
      await expect(competing).rejects.toMatchObject({ name: 'LockNotAcquiredError' });
      expect([await countKeys(backend), await countKeys(locks), await backend.heldKeys()]).toEqual([1, 0, []]);
    });
  });
});
