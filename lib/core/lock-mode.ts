import { SharingSet } from './sharing-set.js';

/**
 * How many callers may hold the lock at the same time. `'exclusive'`: one. `'shared'`: any number of shared callers,
 * but no exclusive one. `{ limit: n }`: at most n. Callers of one key may use different modes: no holder shares the
 * lock with more callers than its own mode allows.
 */
export type LockMode = 'exclusive' | 'shared' | { readonly limit: number };

/**
 * Returns how many claims of a queue hold the key, counted from the front. This is the rule of every backend:
 *
 * > A claim holds the key if its rank is at most the `maxHolders` of itself and of every claim ahead of it. Shared
 * > claims, whose `maxHolders` is Infinity, share the key only with each other.
 *
 * `queue` has every claim on the key in order of arrival. The rule gives three properties:
 * - The holders are the front of the queue, because the lowest `maxHolders` seen so far never grows with the rank.
 * - No claim shares the key with more claims than it allows, because the rank of the last holder is within its limit,
 *   too.
 * - A holder stays a holder, because new claims join behind it and withdrawals only lower its rank.
 *
 * The order is strict: a waiting writer (`maxHolders` 1) stops the readers (Infinity) behind it, as in
 * golang.org/x/sync/semaphore. So a dead waiter at the front blocks the queue until its lease ends.
 */
export function countHolders(queue: Iterable<{ readonly maxHolders: number }>): number {
  const holders = new SharingSet();
  for (const claim of queue) {
    if (!holders.canAdmit(claim.maxHolders)) break;
    holders.add(claim);
  }
  return holders.size;
}
