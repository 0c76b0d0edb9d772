import { INTERNALS } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { LockLostError } from '../../errors/lock-lost.error.js';
import { quote } from '../../errors/messages.js';

/**
 * How long a fence waits for another transaction of its own lock, which may be waiting for this fence in turn. It also
 * limits the wait behind the statement of a lock that has ended.
 *
 * @internal
 */
export const FENCE_TIMEOUT_MS = 2_000;

/**
 * Creates the error for a transaction that the fence has refused. If the lock still counts as held, a later holder is
 * an unlikely cause, so the message names the others.
 *
 * @internal
 */
export function createFencedError(lock: Lock): LockLostError {
  if (!lock[INTERNALS].ownsKeys) return new LockLostError(lock.key, 'fenced');
  const description =
    'the database has a larger fencing token for this key, although this process still held the lock. ' +
    'The transaction was rolled back. The likely cause is that two lock namespaces, such as staging and production, ' +
    'share one table of fencing tokens, or that the locks have moved to another backend. ' +
    'Give each namespace its own table. After a move, stop all replicas, and then empty the table. ' +
    'Otherwise, the lock was just taken away.';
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
  throw new LockConfigError(
    `fence() has waited ${FENCE_TIMEOUT_MS} ms for another transaction of lock ${quote(lock.key)}, which is ` +
      'still open. Pass that transaction on instead of opening a second one, run the transactions in turn, or give ' +
      'each parallel batch its own key. If this lock has no other transaction, that of an earlier holder is slow or ' +
      'hangs, so retry later.',
    lock.key,
    { cause },
  );
}
