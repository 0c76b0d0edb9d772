import type { ClaimNodeName, Queue } from './node-names.js';

/**
 * Returns the names of the nodes that a waiting claim must watch. The claim cannot be granted until at least one of
 * these nodes is deleted, and the list is the shortest one with that guarantee.
 *
 * A claim waits because of a blocker. A blocker is a claim whose `maxHolders` is at most `ahead`, the number of claims
 * ahead of the waiting claim. The blocker can be the waiting claim itself or an earlier claim. The blocker stops
 * blocking when it is withdrawn, or when `ahead` drops below the blocker's `maxHolders`. It is therefore enough to
 * watch `maxHolders` nodes: the blocker (unless it is the waiting claim itself) and the nearest other claims ahead.
 *
 * The blocker with the lowest `maxHolders` needs the fewest watches, so an exclusive claim watches one node. If there
 * are several such blockers, the nearest one is chosen. It is likely to be withdrawn last, and so causes the fewest
 * notifications without a grant.
 *
 * @param ahead The number of claims ahead of the waiting claim, which is also its index in the queue.
 */
export function selectWatchTargets(queue: Queue, ahead: number): readonly string[] {
  const isShared = (claim: ClaimNodeName | undefined): boolean => claim?.maxHolders === Infinity;
  // Shared claims and claims with a finite `maxHolders` exclude each other. If a claim of the other kind is ahead, it
  // is enough to watch the nearest such claim.
  const incompatibleClaim = queue.slice(0, ahead).findLast((claim) => isShared(claim) !== isShared(queue[ahead]));
  if (incompatibleClaim !== undefined) return [incompatibleClaim.name];

  const claims = queue.slice(0, ahead + 1);
  const lowestLimit = claims.reduce((lowest, { maxHolders }) => Math.min(lowest, maxHolders), Infinity);
  const blocker = claims.findLast(({ maxHolders }) => maxHolders === lowestLimit)!;
  const nearestFirst = claims.toReversed().filter((claim) => claim !== blocker);
  const candidates = [blocker, ...nearestFirst].filter((claim) => claim !== queue[ahead]);
  return candidates.slice(0, lowestLimit).map(({ name }) => name);
}
