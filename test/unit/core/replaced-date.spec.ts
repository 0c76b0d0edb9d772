import { afterAll, expect, it } from '@jest/globals';

// As a setup file of jest often does, so before the package is loaded.
const { now } = Date;
let fakeNow = 1_700_000_000_000;
Date.now = () => fakeNow;
afterAll(() => void (Date.now = now));

it('a lock is held although Date.now was replaced before the package was loaded', async () => {
  const { LockManager } = await import('../../../lib/core/index.js');
  const { MemoryBackend } = await import('../../../lib/entries/memory.js');
  const locks = new LockManager({ backend: new MemoryBackend({ expires: true }), leaseMs: 600_000 });
  const lock = await locks.acquire('a');
  // A lock that read this date would take the jump for a suspension of the machine.
  fakeNow += 3_600_000;
  expect(lock.held).toBe(true);
  await lock.release();
  await locks.close();
});
