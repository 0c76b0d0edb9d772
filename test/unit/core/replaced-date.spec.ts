import { afterAll, expect, it } from '@jest/globals';

// As a setup file of jest often does, so before the package is loaded.
const { now } = Date;
Date.now = () => 1_700_000_000_000;
afterAll(() => void (Date.now = now));

it('a lock is held although Date.now was replaced before the package was loaded', async () => {
  const { LockManager } = await import('../../../lib/core/index.js');
  const { MemoryBackend } = await import('../../../lib/memory/index.js');
  const locks = new LockManager({ backend: new MemoryBackend({ expires: true }), leaseMs: 1_000 });
  const lock = await locks.acquire('a');
  await new Promise((resolve) => setTimeout(resolve, 60));
  expect(lock.held).toBe(true);
  await lock.release();
  await locks.close();
});
