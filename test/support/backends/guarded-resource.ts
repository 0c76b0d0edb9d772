import { setTimeout as sleep } from 'node:timers/promises';
import { type Lock } from '../../../lib/core/index.js';

/**
 * The resource that a lock protects: a counter in a store that checks fencing tokens. The store rejects a token that is
 * smaller than the largest one before. Each visit reads the counter and writes it a moment later.
 */
export class GuardedResource {
  /** How many visits have begun. */
  visits = 0;
  /** How many visits began during another visit. */
  overlaps = 0;
  /** Writes that the store has accepted, and accesses that it has rejected. */
  accepted = 0;
  refused = 0;
  /** Less than `accepted` if two visits have read the same value. */
  counter = 0;
  private activeCount = 0;
  private highestToken = 0n;

  async visit({ fencingToken }: Lock, forMs = 1): Promise<void> {
    this.visits += 1;
    if (this.activeCount > 0) this.overlaps += 1;
    this.activeCount += 1;
    const counter = this.acceptsToken(fencingToken) ? this.counter : undefined;
    await sleep(forMs);
    if (counter !== undefined && this.acceptsToken(fencingToken)) {
      this.counter = counter + 1;
      this.accepted += 1;
    }
    this.activeCount -= 1;
  }

  /** Returns whether the store accepts a read or a write with this token. */
  acceptsToken(token: bigint): boolean {
    if (token < this.highestToken) {
      this.refused += 1;
      return false;
    }
    this.highestToken = token;
    return true;
  }
}
