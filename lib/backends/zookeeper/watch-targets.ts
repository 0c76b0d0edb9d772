import type { ClaimName, Queue } from './node-names.js';

/**
 * Returns the names of the nodes that a waiting claim watches: as few as possible, but one of them is deleted before
 * the claim is granted, or at that moment.
 *
 * The claim waits because of a blocker. That is a claim ahead, or the claim itself, whose `maxHolders` is at most the
 * number of claims ahead. It blocks until it leaves, or until fewer than its `maxHolders` are ahead. So it is enough to
 * watch the blocker and the nearest others ahead, as many nodes as its `maxHolders`. The lowest `maxHolders` needs the
 * fewest: an exclusive claim watches one node. Of several blockers, the nearest one is likely to leave last, and so
 * causes the fewest notifications without a grant.
 */
export function nodesToWatch(queue: Queue, ahead: number): readonly string[] {
  const isShared = (claim: ClaimName | undefined): boolean => claim?.maxHolders === Infinity;
  // Shared claims and claims with a limit exclude each other, so the nearest one of the other kind is enough.
  const other = queue.slice(0, ahead).findLast((claim) => isShared(claim) !== isShared(queue[ahead]));
  if (other !== undefined) return [other.name];

  const claims = queue.slice(0, ahead + 1);
  const fewest = claims.reduce((least, { maxHolders }) => Math.min(least, maxHolders), Infinity);
  const blocker = claims.findLast(({ maxHolders }) => maxHolders === fewest)!;
  const nearest = claims.toReversed().filter((claim) => claim !== blocker);
  const others = [blocker, ...nearest].filter((claim) => claim !== queue[ahead]);
  return others.slice(0, fewest).map(({ name }) => name);
}
