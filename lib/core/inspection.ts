import { createFencingToken } from './fencing-token.js';
import { getClaimName, type QueueEntry } from './lock-backend.interface.js';
import type { LockOwner } from './lock-event.interface.js';
import { parseOwner } from './lock-owner.js';

/** A claim in the queue of a key. */
export interface ClaimInfo {
  /** The end of its id: enough to tell claims apart and for `forceRelease`, too little to act for one. */
  readonly claim: string;
  /** Position in the queue, holders included. 1 is the front. */
  readonly position: number;
  /** How many claims may hold the key together with this one, itself included. */
  readonly maxHolders: number;
  /**
   * Fencing token of the first caller that holds the claim. Later callers of its process add up to 1023. undefined: not
   * known yet.
   */
  readonly fencingToken: bigint | undefined;
  /** How much of its lease is left, in milliseconds. */
  readonly leaseLeftMs: number;
  /** When it joined the queue, in milliseconds since 1970 by the clock of the backend. */
  readonly since: number | undefined;
  /** undefined: its process did not say. */
  readonly owner: LockOwner | undefined;
  /** How many callers of this process wait in memory behind the claim. 0 for claims of other processes. */
  readonly callersBehind: number;
}

/** Who holds a key and who waits for it. */
export interface LockInfo {
  readonly key: string;
  readonly holders: readonly ClaimInfo[];
  /** In order of arrival. */
  readonly waiters: readonly ClaimInfo[];
}

/** Returns the report of a queue. `callersBehind` knows the callers of this process. */
export function toLockInfo(key: string, queue: readonly QueueEntry[], callersBehind: (id: string) => number): LockInfo {
  const reports = queue.map((entry, ahead): ClaimInfo => {
    const { id, maxHolders, sequence, ordinal = 0, leaseLeftMs, since, owner } = entry;
    return {
      claim: getClaimName(id),
      position: ahead + 1,
      maxHolders,
      fencingToken: sequence === undefined ? undefined : createFencingToken(sequence, ordinal),
      leaseLeftMs,
      since,
      owner: parseOwner(owner),
      callersBehind: callersBehind(id),
    };
  });
  return {
    key,
    holders: reports.filter((_, rank) => queue[rank]!.held),
    waiters: reports.filter((_, rank) => !queue[rank]!.held),
  };
}
