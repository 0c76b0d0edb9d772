import { INTERNALS } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { LockLostError } from '../../errors/lock-lost.error.js';
import { quote, withDocsLink } from '../../errors/messages.js';

/**
 * How long a fence waits for another transaction of its own lock, which may be waiting for this fence in turn. It also
 * limits the wait behind the statement of a lock that has ended.
 *
 * @internal
 */
export const FENCE_TIMEOUT_MS = 2_000;

/**
 * Creates the error for a transaction that the fence has refused. If the lock still counts as held, a later holder is
 * an unlikely cause, so the message names the likeliest one.
 *
 * @internal
 */
export function createFencedError(lock: Lock): LockLostError {
  if (!lock[INTERNALS].ownsKeys) return new LockLostError(lock.key, 'fenced');
  const description =
    'the database has a larger fencing token, although this process still held the lock. The transaction was rolled ' +
    'back. The token probably comes from another backend. If so, stop all replicas, and empty the table of fences.';
  return new LockLostError(lock.key, 'fenced', description);
}

/**
 * Fails a fence that has waited for `FENCE_TIMEOUT_MS`. The transaction in its way may also be that of a later
 * holder, so this function first asks the backend whether the lock is lost.
 *
 * @internal
 */
export async function rejectBlockedFence(lock: Lock, cause?: unknown): Promise<never> {
  await lock[INTERNALS].renewAndWait();
  if (!lock[INTERNALS].ownsKeys) lock.assertHeld();
  const message =
    `fence() has waited ${FENCE_TIMEOUT_MS} ms for another transaction of lock ${quote(lock.key)}, which is ` +
    'still open. Pass that transaction on, or run the two in turn. If it belongs to an earlier holder, retry later.';
  throw new LockConfigError(withDocsLink(message, 'errors-of-fence'), lock.key, { cause });
}
