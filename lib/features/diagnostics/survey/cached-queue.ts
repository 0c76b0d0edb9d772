import type { ClaimInfo, LockInfo } from '../../../core/api/lock-info.js';
import type { QueueSnapshot } from './snapshot.interface.js';
import type { HolderCount } from './survey.interface.js';

/** The queue of a key as the scanner last read it. Times are in milliseconds by the monotonic clock. */
export interface CachedQueue extends LockInfo {
  /** The time since which the first holder is known to have held the key. */
  readonly heldSince: number;
  /** When the scanner first saw that claim as the holder. */
  readonly observedSince: number;
  readonly readAt: number;
}

/**
 * Adds the times to a queue that was read `now`. The creation time of the holder's claim is taken for the start of the
 * hold only if there is no sign that the claim had to wait: the key has no waiters, and had none when it was last read.
 */
export function toCachedQueue(info: LockInfo, previous: CachedQueue | undefined, now: number): CachedQueue {
  const [holder] = info.holders;
  if (holder !== undefined && previous?.holders[0]?.claim === holder.claim)
    return { ...previous, ...info, readAt: now };
  const mayHaveWaited = info.waiters.length > 0 || (previous?.waiters.length ?? 0) > 0;
  const heldMs = mayHaveWaited || holder?.since === undefined ? 0 : Math.max(0, Date.now() - holder.since.getTime());
  // The hold cannot have started before the previous read, which saw another holder or none.
  const heldSince = Math.max(now - heldMs, previous?.readAt ?? -Infinity);
  return { ...info, heldSince, observedSince: now, readAt: now };
}

/**
 * Calculates the durations as of the time when the queue was read. If the backend is unavailable, the cached queue is
 * outdated, and the holder may have changed.
 */
export function toQueueSnapshot(queue: CachedQueue, now: number): QueueSnapshot {
  const { heldSince, holders, key, observedSince, readAt, waiters } = queue;
  return {
    key,
    claim: holders[0]?.claim,
    holderProcesses: holders.map((holder) => holder.process),
    ...summarizeHolders(holders),
    isReserved: holders[0]?.reservation !== undefined,
    heldMs: readAt - heldSince,
    observedMs: readAt - observedSince,
    waiters: waiters.length,
    waitingMs: Math.max(0, Date.now() - (now - readAt) - (waiters[0]?.since?.getTime() ?? Date.now())),
  };
}

/** Counts the holders of a key, as far as their claims show them. */
export function summarizeHolders(holders: readonly ClaimInfo[]): HolderCount {
  return {
    holderCount: holders.some(({ reservation }) => reservation !== undefined) ? 1 : holders.length,
    isShared: holders.some(({ maxHolders }) => maxHolders === Infinity),
  };
}

/** Returns whether a queue has been read, and was empty. */
export function isFree(queue: CachedQueue | undefined): boolean {
  return queue !== undefined && queue.holders.length + queue.waiters.length === 0;
}
