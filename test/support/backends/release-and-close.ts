import type { LockManager } from '../../../lib/core/lock-manager.js';

/** Closes a lock manager after a test, and frees the keys of its remaining locks, which `close` would leave to expire. */
export async function releaseAndClose(manager: LockManager): Promise<void> {
  await manager.drain();
  for (const queue of manager['queues'].values()) {
    queue.rejectAll(() => new Error('the test has ended'));
    for (const lock of [...queue.holders.claims].flatMap(({ locks }) => [...locks])) void lock.release();
  }
  await manager.close();
}
