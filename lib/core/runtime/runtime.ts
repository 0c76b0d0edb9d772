import { AsyncResource } from 'node:async_hooks';
import { wrapBackendError } from '../../errors/lock-backend.error.js';
import type { LossDetails, LossReason } from '../../errors/lock-lost.error.js';
import type { LockError } from '../../errors/lock.error.js';
import type { Clock, Random } from '../../utils/clock.js';
import { ResponseTimeouts } from '../../utils/response-timeouts.js';
import { Semaphore } from '../../utils/semaphore.js';
import { TimerHeap } from '../../utils/timer-heap.js';
import { WaitGroup } from '../../utils/wait-group.js';
import type { EventOrigin } from '../api/lock-event.interface.js';
import type { LockBackend } from '../contract/lock-backend.interface.js';
import { LockEvents } from './lock-events.js';
import { RefusalCounter } from './refusal-counter.js';
import { RenewalGroups } from './renewal-groups.js';

/** The shutdown stages of a lock manager, in their order. `Lifecycle` describes them. */
const STAGES = ['open', 'draining', 'overdue', 'drained', 'closed'] as const;
type Stage = (typeof STAGES)[number];

/** The default of `LockBackend.maxConcurrentAttempts`. */
const DEFAULT_MAX_CONCURRENT_ATTEMPTS = 1_000;

/** The number of recent losses that a lock manager keeps for diagnostics. */
const MAX_LOSSES = 1_000;
/** The number of keys whose last failed leader a lock manager keeps for diagnostics. */
const MAX_LEADER_FAILURES = 10;

/** A lost lock, with the measurements that the process took when it noticed the loss. */
export interface Loss extends LossDetails {
  readonly key: string;
  readonly operation: string | undefined;
  readonly reason: LossReason;
}

/** A loss with the monotonic time at which the process noticed it. */
export interface RecordedLoss extends Loss {
  readonly at: number;
}

/** A term of `runAsLeader` that has ended with an error of its body, at the monotonic time `at`. */
export interface LeaderFailure {
  readonly key: string;
  readonly operation: string | undefined;
  readonly error: unknown;
  /** How long the term has lasted, in milliseconds. */
  readonly ledMs: number;
  readonly at: number;
}

/**
 * The calls that have failed because of the backend or of the fence of their transaction, and the error and the
 * monotonic time of the latest.
 */
export interface FailedCalls {
  readonly count: number;
  readonly lastError: unknown;
  readonly lastAt: number;
}

/** The services and the state that all queues, claims and locks of one lock manager share. */
export class Runtime {
  /** The timers that run by the clock, such as those of leases and of `waitMs`. */
  readonly timers: TimerHeap;
  /** The timeouts of requests to the backend. */
  readonly timeouts: ResponseTimeouts;
  readonly events: LockEvents;
  readonly renewalGroups = new RenewalGroups();
  readonly refusals = new RefusalCounter();
  /** Limits the concurrent attempts of all claims. Renewals and the releases of held claims never wait for it. */
  readonly attemptSemaphore: Semaphore;
  /** Limits the concurrent withdrawals of claims that were canceled before their grant. */
  readonly withdrawalSemaphore: Semaphore;
  /** Limits the concurrent requests about reservations. Attempts must not wait behind their backlog. */
  readonly reservationSemaphore: Semaphore;
  /** The withdrawals of claims, and the last writes of jobs and of the reporter. A shutdown waits for them. */
  readonly pendingWrites = new WaitGroup();
  /**
   * Runs a callback in the async context in which the lock manager was created. Timers and requests serve all callers,
   * so they must not inherit the locks or the tracing context of the caller that happened to start them.
   */
  readonly runDetached: <T>(callback: () => T) => T;

  private currentStage: Stage = 'open';
  private readonly closingController = new AbortController();
  private responses = 0;
  private readonly recentLosses: RecordedLoss[] = [];
  private failures: FailedCalls | undefined = undefined;
  private recentLeaderFailures: readonly LeaderFailure[] = [];

  constructor(
    readonly backend: LockBackend,
    readonly clock: Clock,
    readonly random: Random,
    origin: EventOrigin,
  ) {
    const context = new AsyncResource('LockManager');
    this.runDetached = (callback) => context.runInAsyncScope(callback);
    this.timers = new TimerHeap(clock, this.runDetached);
    this.timeouts = new ResponseTimeouts(clock, this.runDetached);
    this.events = new LockEvents(origin, this.runDetached);
    const { maxConcurrentAttempts = DEFAULT_MAX_CONCURRENT_ATTEMPTS } = backend;
    this.attemptSemaphore = new Semaphore(maxConcurrentAttempts);
    this.withdrawalSemaphore = new Semaphore(maxConcurrentAttempts);
    this.reservationSemaphore = new Semaphore(maxConcurrentAttempts);
  }

  get stage(): Stage {
    return this.currentStage;
  }

  /** Aborts when the shutdown begins. */
  get closingSignal(): AbortSignal {
    return this.closingController.signal;
  }

  /** The number of responses from the backend so far. A change shows that the backend is still responsive. */
  get responseCount(): number {
    return this.responses;
  }

  /** The most recent losses, the oldest first. */
  get losses(): readonly RecordedLoss[] {
    return this.recentLosses;
  }

  /** Undefined if no call has failed so far. */
  get failedCalls(): FailedCalls | undefined {
    return this.failures;
  }

  /** The last failure of each key, the latest first. */
  get leaderFailures(): readonly LeaderFailure[] {
    return this.recentLeaderFailures;
  }

  advanceTo(stage: Exclude<Stage, 'open'>): void {
    if (STAGES.indexOf(stage) < STAGES.indexOf(this.currentStage)) {
      throw new Error(`This is a bug in nestjs-locked: a ${this.currentStage} lock manager cannot become ${stage}.`);
    }
    this.currentStage = stage;
    this.closingController.abort();
  }

  recordResponse(): void {
    this.responses += 1;
  }

  /** Counts a call that fails because of this error of the backend, and returns the error for the caller. */
  failCall(key: string, error: unknown): LockError {
    this.recordFailedCall(error);
    return wrapBackendError(error, { key, backend: this.backend.name });
  }

  recordFailedCall(error: unknown): void {
    this.failures = { count: (this.failures?.count ?? 0) + 1, lastError: error, lastAt: this.clock.now() };
  }

  recordLeaderFailure(failure: LeaderFailure): void {
    const others = this.recentLeaderFailures.filter(({ key }) => key !== failure.key);
    this.recentLeaderFailures = [failure, ...others].slice(0, MAX_LEADER_FAILURES);
  }

  recordLoss(loss: RecordedLoss): void {
    this.recentLosses.push(loss);
    if (this.recentLosses.length > MAX_LOSSES) this.recentLosses.shift();
  }
}
