import { SharingSet } from './sharing-set.js';

/**
 * Determines how many callers may hold the lock at the same time:
 * - `'exclusive'`: one caller.
 * - `'shared'`: any number of shared callers, but no caller with another mode.
 * - `{ limit: n }`: at most n callers.
 *
 * Callers of one key may use different modes. A holder never shares the lock with more callers than its own mode
 * allows.
 */
export type LockMode = 'exclusive' | 'shared' | { readonly limit: number };

/**
 * Returns how many claims at the front of a queue hold the key. Every backend applies this rule:
 *
 * > A claim holds the key if its position (counted from 1) is at most its own `maxHolders` and that of every claim
 * > ahead of it. Shared claims, whose `maxHolders` is Infinity, share the key only with each other.
 *
 * The rule has three consequences:
 * - The holders are always at the front of the queue, because the lowest `maxHolders` so far can only decrease from one
 *   position to the next.
 * - No claim shares the key with more claims than it allows, because the position of the last holder is within the
 *   limit of every holder.
 * - A holder stays a holder, because new claims join behind it, and withdrawals only move it forward.
 *
 * The order is strictly first in, first out: a waiting writer (`maxHolders` 1) blocks the readers (Infinity) behind it,
 * as in golang.org/x/sync/semaphore. A waiter whose process has crashed therefore blocks the claims behind it until its
 * lease expires.
 *
 * @param queue All claims on the key, in order of arrival.
 *
 * @internal
 */
export function countHolders(queue: Iterable<{ readonly maxHolders: number }>): number {
  const holders = new SharingSet();
  for (const claim of queue) {
    if (!holders.canAdmit(claim.maxHolders)) break;
    holders.add(claim);
  }
  return holders.size;
}
