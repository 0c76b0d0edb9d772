import { INTERNALS } from '../../../lib/core/api/internals.js';
import type { LockManager } from '../../../lib/core/index.js';

/** Takes the steps of `CallDrainService`, without the real timer that a test in virtual time cannot await. */
export async function runFirstShutdownHook(locks: LockManager): Promise<void> {
  await locks.drain();
  await locks.drain();
  await locks[INTERNALS].prepareClose();
}
