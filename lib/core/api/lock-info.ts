import { toDate } from '../../utils/clock.js';
import { createFencingToken } from '../contract/fencing-token.js';
import { getClaimName, type QueueEntry } from '../contract/lock-backend.interface.js';
import { parseProcessInfo, type ProcessInfo } from './process-info.js';

/** Describes one claim in the queue of a key. A claim is the entry of one process, and is either held or waiting. */
export interface ClaimInfo {
  /**
   * The name of the claim, which consists of the last characters of its ID. The name is enough to identify the claim,
   * for example in `forceRelease`, but not to send requests on its behalf.
   */
  readonly claim: string;
  /** The position in the queue, counting the holders. The first claim has position 1. */
  readonly position: number;
  /** How many claims may hold the key at the same time as this one, including this one. */
  readonly maxHolders: number;
  /**
   * The fencing token of the first caller that holds the claim, or undefined if it is not known yet. The tokens of
   * later callers in the same process exceed this token by up to 1023. It is a decimal string, because JSON has no
   * `bigint`. Convert it with `BigInt()` before you compare it.
   */
  readonly fencingToken: string | undefined;
  /** The remaining time of the claim's lease, in milliseconds. On ZooKeeper, it is an upper bound. */
  readonly leaseLeftMs: number;
  /** When the claim joined the queue, by the backend's clock. */
  readonly since: Date | undefined;
  /** The process that created the claim, or undefined if that process stored no description. */
  readonly process: ProcessInfo | undefined;
  /**
   * How many callers of this process wait behind the claim without a claim of their own. It is 0 for claims of other
   * processes.
   */
  readonly callersBehind: number;
  /** The owner and the end of the reservation, or undefined if the entry is the claim of a lock. */
  readonly reservation: { readonly owner: string; readonly expiresAt: Date } | undefined;
}

/** The holders and waiters of a key, as `inspect` returns them. It is plain data that a controller can return. */
export interface LockInfo {
  readonly key: string;
  /** The claims that hold the key. A reservation is always listed here, after the claim that runs under it. */
  readonly holders: readonly ClaimInfo[];
  /** The waiting claims, in order of arrival. */
  readonly waiters: readonly ClaimInfo[];
}

/**
 * Converts the backend's queue of a key to the result of `inspect`.
 *
 * @param countLocalWaiters Returns how many callers of this process wait behind the claim with this ID.
 * @internal
 */
export function toLockInfo(
  key: string,
  queue: readonly QueueEntry[],
  countLocalWaiters: (id: string) => number,
): LockInfo {
  const claims = queue.map((entry, index): ClaimInfo => {
    const { id, maxHolders, sequence, ordinal = 0, leaseLeftMs, since, process: description, reservation } = entry;
    return {
      claim: getClaimName(id),
      position: index + 1,
      maxHolders,
      fencingToken: sequence === undefined ? undefined : createFencingToken(sequence, ordinal).toString(),
      leaseLeftMs,
      since: since === undefined ? undefined : toDate(since),
      process: parseProcessInfo(description),
      callersBehind: countLocalWaiters(id),
      reservation: reservation && { owner: reservation.owner, expiresAt: toDate(reservation.expiresAt) },
    };
  });
  const isHolder = queue.map(({ held, reservation }) => held || reservation !== undefined);
  return {
    key,
    holders: claims.filter((_, index) => isHolder[index]),
    waiters: claims.filter((_, index) => !isHolder[index]),
  };
}
