import { Claim } from './claim.js';
import type { CallChain } from './lock-context.js';
import { SharingSet } from './sharing-set.js';
import { KeyLock } from './single-lock-handle.js';
import type { Timer } from './utils/timer-heap.js';
import { Caller } from './waiter.js';

export class KeyCaller extends Caller<KeyLock> {
  /** The claim that asks the backend for this caller; undefined while the caller waits in memory. */
  claim: KeyClaim | undefined = undefined;
  /** Whether `waitMs` is over. Then the next answer of the backend decides. */
  isLate = this.request.waitMs === 0;
  /** How many calls the backend had answered by then. */
  answersBefore = this.runtime.answers;
  /** How many claims and callers were ahead of it when it began to wait. */
  ahead: number | undefined = undefined;
  /** The locks that its code holds meanwhile. A report shows them, so that people can see a deadlock. */
  callChain: CallChain | undefined = undefined;
  readonly maxHolders = this.request.maxHolders;
}

export class KeyClaim extends Claim {
  /** The caller that it asks for, until it is granted. */
  caller: KeyCaller | undefined = undefined;
  /**
   * The locks of its callers once it is granted, also those whose `minHoldMs` is not over yet, and those that were lost to a
   * pause while their bodies run on.
   */
  readonly locks = new SharingSet<KeyLock>();
  /** How many times it was handed to another caller. A claim with a limit is never handed over, and has its `ordinal`. */
  handOffs = 0;
  /** Fires when it goes to no more callers of this process. */
  handOffsEnd: Timer | undefined = undefined;
}
