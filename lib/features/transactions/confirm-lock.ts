import { INTERNALS } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';

/**
 * Asserts that a lock is held. A clock jump makes `held` false until the next renewal, so this function renews such a
 * lock first, and a clock jump alone causes no rollback.
 *
 * @throws LockLostError if the lock was lost or released.
 * @internal
 */
export async function confirmLock(lock: Lock): Promise<void> {
  if (!lock.held) await lock[INTERNALS].renewAndWait();
  lock.assertHeld();
}
