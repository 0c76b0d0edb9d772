import { LockBackendError } from '../../errors/lock-backend.error.js';
import type { Timer } from '../../utils/timer-heap.js';
import type { TransientMap } from '../../utils/transient-map.js';
import { WaitGroup } from '../../utils/wait-group.js';
import { waitWithTimeout } from '../../utils/wait-with-timeout.js';
import type { LockBackend } from '../contract/lock-backend.interface.js';
import type { Runtime } from '../runtime/runtime.js';
import type { LocalQueue } from './local-queue.js';

// The next two timeouts are chosen so that an application whose backend is down closes within 5 s, which is the default
// timeout of a test runner's hook.
/** How long a shutdown waits for a response before it treats the backend as unresponsive. */
const PROBE_TIMEOUT_MS = 1_250;
/** How long a shutdown waits for its last withdrawals and for the backend to close, if the backend is responsive. */
const CLEANUP_TIMEOUT_MS = 2_500;
/**
 * How late a timer may fire before the event loop counts as blocked. After the event loop was blocked, responses may
 * still be unread in a socket.
 */
const BLOCKED_THRESHOLD_MS = 50;
/** How often a shutdown looks for overdue calls when `drainMs` is over. */
const OVERDUE_CHECK_INTERVAL_MS = 100;

/**
 * The number of open lock managers that use each backend. The last one closes the backend, so 0 means that the backend
 * was closed. A backend that was never used has no entry.
 */
const backendUseCounts = new WeakMap<LockBackend, number>();

/** Shuts a lock manager down, by advancing its runtime through the stages that are listed in `runtime.ts`. */
export class Lifecycle {
  /** Counts the bodies that are running, whether or not they still hold their locks. */
  readonly runningBodies = new WaitGroup();
  /** Has one entry until the lock manager is closed. */
  readonly lifetime = new WaitGroup().add();
  /** The calls that began before the latest step of the shutdown. */
  private readonly earlierCalls: WaitGroup[] = [];
  private latestCalls = new WaitGroup();
  /** The listeners of `onWaitersRejected`, with the times at which they were added. */
  private readonly rejectionListeners = new Map<() => void, number>();
  private drainPromise: Promise<void> | undefined;
  private closePromise: Promise<void> | undefined;
  private drainTimer: Timer | undefined;
  private probeTimer: Timer | undefined;
  private drainStartedAt = Infinity;
  private drainDeadline = Infinity;
  private cleanupTimeoutMs = CLEANUP_TIMEOUT_MS;

  constructor(
    private readonly runtime: Runtime,
    private readonly drainMs: number,
    private readonly queues: TransientMap<string, LocalQueue>,
  ) {
    addUse(runtime.backend);
  }

  /** The wait group that counts new calls of `run`. */
  get calls(): WaitGroup {
    return this.latestCalls;
  }

  get isClosed(): boolean {
    const { stage } = this.runtime;
    return stage === 'drained' || stage === 'closed';
  }

  /**
   * Calls `listener` when the shutdown rejects a waiter that begins now, so that calls outside the local queues can
   * fail too. Returns a function that removes the listener.
   */
  onWaitersRejected(listener: () => void): () => void {
    this.rejectionListeners.set(listener, this.runtime.clock.now());
    return () => void this.rejectionListeners.delete(listener);
  }

  /** See `LockManagerInternals.drain`. */
  drain(otherWork?: Promise<unknown>, acceptMs = 0): Promise<void> {
    this.drainPromise ??= this.drainInFlightCalls(otherWork, acceptMs);
    return this.drainPromise;
  }

  /** See `LockManagerInternals.waitForRunningCalls`. */
  async waitForRunningCalls(): Promise<void> {
    await this.drain();
    await this.waitForCalls(this.takeRunningCalls());
    if (this.runtime.stage === 'draining' && this.probeTimer === undefined) this.watchBackend();
  }

  /** See `LockManagerInternals.waitForWrites`. */
  async waitForWrites(): Promise<void> {
    const { backend, clock, openClaims, pendingWrites, timers } = this.runtime;
    const startedAt = clock.now();
    if (backend.usesApplicationClient) this.revokeLocks(this.drainStartedAt);
    const writes = Promise.all([pendingWrites.wait(), backend.usesApplicationClient && openClaims.wait()]);
    // The application closes its client next, so there is no use in saving time for the close.
    const timeoutMs = backend.usesApplicationClient ? this.cleanupTimeoutMs : this.cleanupTimeoutMs / 2;
    await waitWithTimeout(timers, timeoutMs, writes);
    this.cleanupTimeoutMs -= Math.min(clock.now() - startedAt, timeoutMs);
  }

  /** See `LockManager.close`. */
  close(): Promise<void> {
    this.closePromise ??= this.shutDown();
    return this.closePromise;
  }

  /**
   * Waits for `otherWork` and for the calls that started before the drain, but not for later calls. Waiting for all
   * calls might never end, because message transports keep delivering messages until Nest closes them.
   */
  private async drainInFlightCalls(otherWork: Promise<unknown> | undefined, acceptMs: number): Promise<void> {
    const { clock, timers } = this.runtime;
    const timeoutMs = acceptMs + this.drainMs;
    this.drainStartedAt = clock.now();
    this.drainDeadline = this.drainStartedAt + timeoutMs;
    // Shorten the cleanup by `acceptMs`, so that `acceptMs` does not make the whole shutdown longer.
    this.cleanupTimeoutMs = Math.max(PROBE_TIMEOUT_MS, CLEANUP_TIMEOUT_MS - acceptMs);
    this.drainTimer = timers.set(this.drainDeadline, false, () => this.endOverdueCalls());
    const runningCalls = this.takeRunningCalls();
    this.runtime.advanceTo('draining');
    const work = Promise.allSettled([this.waitForCalls(runningCalls), otherWork]);
    await waitWithTimeout(timers, timeoutMs, work);
  }

  /** Returns the groups of all calls so far, and starts a new group for later calls. */
  private takeRunningCalls(): readonly WaitGroup[] {
    this.earlierCalls.push(this.latestCalls);
    this.latestCalls = new WaitGroup();
    return [...this.earlierCalls];
  }

  /**
   * Runs from the drain deadline until the close. A consumer starts jobs until its own shutdown hook stops it, so each
   * call has `drainMs` from its own start.
   */
  private endOverdueCalls(): void {
    const { clock, timers } = this.runtime;
    const now = clock.now();
    this.drainTimer = timers.set(now + OVERDUE_CHECK_INTERVAL_MS, false, () => this.endOverdueCalls());
    this.rejectWaiters(now - this.drainMs);
    this.revokeLocks(now - this.drainMs);
  }

  /**
   * Waits until the calls in `groups` have finished or the drain deadline has passed. If the backend is unresponsive
   * while no body is running, no call can make progress, so this method rejects all waiters and returns early.
   */
  private async waitForCalls(groups: readonly WaitGroup[]): Promise<void> {
    const { drainDeadline, runtime } = this;
    const { clock } = runtime;
    const haveFinished = (): boolean => groups.every(({ count }) => count === 0);
    while (!haveFinished() && clock.now() < drainDeadline) {
      const timeoutMs = Math.min(PROBE_TIMEOUT_MS, drainDeadline - clock.now());
      const isStuck = this.probeBackend(timeoutMs);
      await waitWithTimeout(runtime.timers, timeoutMs, Promise.all(groups.map((group) => group.wait())));
      if (haveFinished() || !isStuck()) continue;
      this.cleanupTimeoutMs = Math.min(this.cleanupTimeoutMs, PROBE_TIMEOUT_MS);
      this.rejectWaiters(Infinity);
      return;
    }
  }

  /**
   * Keeps probing until the close, so that a consumer's shutdown hook does not wait long for a backend that is down.
   */
  private watchBackend(): void {
    const { clock, timers } = this.runtime;
    const probedAt = clock.now();
    const isStuck = this.probeBackend(PROBE_TIMEOUT_MS);
    this.probeTimer = timers.set(probedAt + PROBE_TIMEOUT_MS, false, () => {
      if (isStuck()) this.rejectWaiters(probedAt);
      this.watchBackend();
    });
  }

  /** Probes the backend. Returns a function that tells after `timeoutMs` whether no call can make progress. */
  private probeBackend(timeoutMs: number): () => boolean {
    const { clock, responseCount } = this.runtime;
    for (const queue of this.queues.values()) queue.probeBackend();
    const dueAt = clock.now() + timeoutMs;
    return () => {
      const wasBlocked = clock.now() - dueAt > BLOCKED_THRESHOLD_MS;
      return !wasBlocked && this.runningBodies.count === 0 && this.runtime.responseCount === responseCount;
    };
  }

  /** Rejects the callers that began to wait at or before this time. */
  private rejectWaiters(latestStart: number): void {
    for (const queue of this.queues.values()) {
      const waiters = queue.getWaiters().filter(({ startedAt }) => startedAt <= latestStart);
      queue.rejectAll(() => createClosedError(queue.key), waiters);
    }
    for (const [listener, startedAt] of this.rejectionListeners) if (startedAt <= latestStart) listener();
  }

  /** Revokes the locks that were requested at or before this time. */
  private revokeLocks(latestStart: number): void {
    for (const { holders } of this.queues.values()) holders.revokeForShutdown(latestStart);
  }

  /**
   * Each wait has a timeout, because a shutdown must finish even if the backend is down. The timeouts keep the process
   * alive, so that the code after `await close()` runs.
   */
  private async shutDown(): Promise<void> {
    const { runtime } = this;
    await this.drain();
    await this.waitForCalls([...this.earlierCalls, this.latestCalls]);
    runtime.timers.cancel(this.drainTimer);
    runtime.timers.cancel(this.probeTimer);
    runtime.advanceTo('drained');
    this.rejectWaiters(Infinity);
    this.revokeLocks(Infinity);
    const cleanupDeadline = runtime.clock.now() + this.cleanupTimeoutMs;
    const pendingWork = Promise.all([runtime.openClaims.wait(), runtime.pendingWrites.wait()]);
    await waitWithTimeout(runtime.timers, this.cleanupTimeoutMs, pendingWork);
    runtime.advanceTo('closed');
    this.lifetime.done();
    try {
      await waitWithTimeout(runtime.timers, cleanupDeadline - runtime.clock.now(), closeIfUnused(runtime.backend));
    } finally {
      runtime.timers.unref();
      runtime.timeouts.unref();
    }
  }
}

/** Returns the error for a caller that does not get its lock because of the shutdown. */
export function createClosedError(key: string): LockBackendError {
  return new LockBackendError(key, 'its lock manager is closed or shutting down, and grants no new locks');
}

/** Starts one lock manager's use of a backend, and reopens the backend if an earlier lock manager has closed it. */
function addUse(backend: LockBackend): void {
  const useCount = backendUseCounts.get(backend);
  if (useCount === 0) backend.reopen?.();
  backendUseCounts.set(backend, (useCount ?? 0) + 1);
}

/** Ends one lock manager's use of a backend, and closes the backend if no other lock manager uses it. */
async function closeIfUnused(backend: LockBackend): Promise<void> {
  const useCount = backendUseCounts.get(backend)! - 1;
  backendUseCounts.set(backend, useCount);
  if (useCount === 0) await backend.close?.();
}
