import { INTERNALS } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';

/**
 * Asserts that a lock owns its keys, as that of a leader still does after a request to stop. A clock jump makes this
 * uncertain until the next renewal, so this function renews such a lock first, and a jump alone causes no rollback.
 *
 * @throws LockLostError if the lock was lost or released.
 * @internal
 */
export async function confirmLock(lock: Lock): Promise<void> {
  if (!lock[INTERNALS].ownsKeys) await lock[INTERNALS].renewAndWait();
  if (!lock[INTERNALS].ownsKeys) lock.assertHeld();
}
