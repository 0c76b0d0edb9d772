import { AsyncResource } from 'node:async_hooks';
import type { Clock, Random } from '../../utils/clock.js';
import { ResponseTimeouts } from '../../utils/response-timeouts.js';
import { Semaphore } from '../../utils/semaphore.js';
import { TimerHeap } from '../../utils/timer-heap.js';
import { WaitGroup } from '../../utils/wait-group.js';
import type { EventOrigin } from '../api/lock-event.interface.js';
import type { LockObserver } from '../api/lock-observer.interface.js';
import type { LockBackend } from '../contract/lock-backend.interface.js';
import { LockEvents } from './lock-events.js';
import { RenewalGroups } from './renewal-groups.js';

/** The shutdown stages of a lock manager, in their order. `Lifecycle` describes them. */
const STAGES = ['open', 'draining', 'overdue', 'drained', 'closed'] as const;
type Stage = (typeof STAGES)[number];

/** The default of `LockBackend.maxConcurrentAttempts`. */
const DEFAULT_MAX_CONCURRENT_ATTEMPTS = 1_000;

/** The services and the state that all queues, claims and locks of one lock manager share. */
export class Runtime {
  /** The timers that run by the clock, such as those of leases and of `waitMs`. */
  readonly timers: TimerHeap;
  /** The timeouts of requests to the backend. */
  readonly timeouts: ResponseTimeouts;
  readonly events: LockEvents;
  readonly renewalGroups = new RenewalGroups();
  /** Limits the concurrent attempts of all claims. Renewals and the releases of held claims never wait for it. */
  readonly attemptSemaphore: Semaphore;
  /** Limits the concurrent withdrawals of claims that were canceled before their grant. */
  readonly withdrawalSemaphore: Semaphore;
  /** Limits the concurrent requests about reservations. Attempts must not wait behind their backlog. */
  readonly reservationSemaphore: Semaphore;
  /** The withdrawals of claims, and the last writes of background tasks. A shutdown waits for them. */
  readonly pendingWrites = new WaitGroup();
  /**
   * Runs a callback in the async context in which the lock manager was created. Timers and requests serve all callers,
   * so they must not inherit the locks or the tracing context of the caller that happened to start them.
   */
  readonly runDetached: <T>(callback: () => T) => T;

  private currentStage: Stage = 'open';
  private readonly closingController = new AbortController();
  private responses = 0;
  private lastFailedAttemptTime = -Infinity;
  private readonly observers: LockObserver[] = [];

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

  /** The monotonic time at which the attempt of any claim last failed. */
  get lastFailedAttemptAt(): number {
    return this.lastFailedAttemptTime;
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

  recordFailedAttempt(): void {
    this.lastFailedAttemptTime = this.clock.now();
  }

  addObserver(observer: LockObserver): void {
    this.observers.push(observer);
  }

  /** Calls `notify` with each observer. An observer that throws must not interrupt a state change. */
  notify(notify: (observer: LockObserver) => void): void {
    for (const observer of this.observers) {
      try {
        notify(observer);
      } catch (error) {
        const message = error instanceof Error ? error.message : typeof error;
        process.emitWarning(`an observer of locks threw: ${message}`, 'LockListenerWarning');
      }
    }
  }
}
