import type { LossFacts, LossReason } from '../errors/lock-lost.error.js';
import type { Clock, Random } from './clock.js';
import type { LockBackend } from './lock-backend.interface.js';
import type { LockEvents } from './lock-events.js';
import type { Turns } from './utils/semaphore.js';
import type { Timers } from './utils/timer-heap.js';
import type { Unfinished } from './utils/wait-group.js';

/**
 * What a lock manager still does. Each stage follows the one before:
 * - `open`: it grants locks.
 * - `draining`: it grants locks, and hands keys to its own callers first.
 * - `drained`: it grants no locks.
 * - `closed`: it retries nothing.
 */
export type Stage = 'open' | 'draining' | 'drained' | 'closed';

/** What the parts of one lock manager share. */
export interface Runtime {
  readonly backend: LockBackend;
  readonly clock: Clock;
  readonly random: Random;
  readonly timers: Timers;
  readonly events: LockEvents;
  /** Orders the attempts of all claims. undefined: the backend takes any number at a time. */
  readonly turns: Turns | undefined;
  /** Orders the withdrawals of claims that no caller needs any more before they are granted. */
  readonly withdrawals: Turns | undefined;
  /** The claims of this process that are not gone, and other work with the backend that `close` waits for. */
  readonly unfinished: Unfinished;
  /**
   * Runs work for all callers of the manager outside of the async context of the caller that caused it. Otherwise a
   * timer would run in the call chain and the request of the caller that set Node's timer.
   */
  readonly detached: <T>(work: () => T) => T;
  stage: Stage;
  /** Aborts when the stage is no longer `open`. */
  readonly closing: AbortSignal;
  /** How many calls the backend has answered. */
  answers: number;
  renewedAt: number | undefined;
  /** The latest losses, in order, with the time of each. */
  readonly losses: (Loss & { readonly at: number })[];
}

/** A lost lock, with what the process measured when it noticed the loss. */
export interface Loss extends LossFacts {
  readonly key: string;
  readonly operation: string | undefined;
  readonly reason: LossReason;
}
