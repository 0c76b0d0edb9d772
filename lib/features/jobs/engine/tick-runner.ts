import { INTERNALS } from '../../../core/api/internals.js';
import { TICK_KEY_PREFIX } from '../../../core/api/keys.js';
import type { TickOutcome } from '../../../core/api/lock-event.interface.js';
import type { TaskRuntime } from '../../../core/api/lock-manager-internals.interface.js';
import type { Lock } from '../../../core/api/lock.interface.js';
import type { LockManager } from '../../../core/lock-manager.js';
import { isLockError } from '../../../errors/is-lock-error.js';
import { retry } from '../../../utils/retry.js';
import { sleep } from '../../../utils/sleep.js';
import { describeError } from '../records/describe-error.js';
import { GRACE_PERIOD_MS, type JobRecord, type RunEntry } from '../records/job-record.js';
import { POLL_INTERVAL_MS } from './crash-detector.js';
import type { JobDefinition } from './job-definition.interface.js';
import type { JobReporter } from './job-reporter.js';
import type { Decision, JobStore } from './job-store.js';
import { cancelRun, finishRun, hasRun, type StartWindow } from './job-transitions.js';
import { sendHeartbeats } from './run-heartbeat.js';

/** How long a run waits for its key at least, which an earlier request of this replica may still occupy. */
const LOCK_WAIT_MS = 5_000;
/** How long the key of a tick stays locked after its window has closed, for replicas whose clocks are behind. */
const KEY_RETENTION_MS = 2 * GRACE_PERIOD_MS;
/**
 * The time before each of the two reads that follow a run. A `CrashDetector` reads the outcome within one poll, and
 * needs one more poll to declare a crash. So the reads cover more than one poll, and are less than one poll apart.
 */
const RECHECK_DELAY_MS = 0.8 * POLL_INTERVAL_MS;

/** A run that this replica has won. */
export interface WonRun {
  readonly entry: RunEntry;
  readonly window: StartWindow;
  /** For how long the backend may still fail before the run is 'missed'. */
  readonly catchUpLeftMs: number;
  /** Calls the method. */
  call(lock: Lock): unknown;
  /** Returns whether `@WithoutOverlapping` has skipped the method, and has reported that. */
  wasSkipped(): boolean;
  /** Returns whether the next ticks of the job follow each other within this time. */
  ticksEvery(periodMs: number): boolean;
}

/** Takes the lock of a run that this replica has won, calls the method, and records the outcome. */
export class TickRunner {
  private readonly runtime: TaskRuntime;
  /** The controller that ends the heartbeats of each run in progress, by the ID of its entry. */
  private readonly heartbeats = new Map<string, AbortController>();

  constructor(
    private readonly locks: LockManager,
    private readonly definition: JobDefinition,
    private readonly store: JobStore,
    private readonly reporter: JobReporter,
  ) {
    this.runtime = locks[INTERNALS].taskRuntime;
  }

  /** Resolves when the method has ended, or will not be called. An error of the method is reported, and not thrown. */
  async run(run: WonRun): Promise<void> {
    const { runtime } = this;
    const { entry } = run;
    const heartbeat = new AbortController();
    this.heartbeats.set(entry.id, heartbeat);
    const heartbeats = runtime.runDetached(() => sendHeartbeats(runtime, entry, heartbeat.signal));
    const cancelAs =
      (outcome: TickOutcome): Decision =>
      (record) =>
        cancelRun(record, { ...entry, outcome });
    let recordOutcome = cancelAs('missed');
    try {
      await this.runUnderLock(
        run,
        (outcome) => (recordOutcome = cancelAs(outcome)),
        async (lock) => {
          if (this.isReplaced(run.window)) {
            // After its window, the run counts as missed.
            if (runtime.clock.wall() >= run.window.closesAt) return;
            // Report the skip at once. If its write gets no response, the record may soon no longer show it.
            const skip = { ...entry, outcome: 'skipped', isReplaced: true } as const;
            recordOutcome = (record) => finishRun(record, skip);
            return this.reporter.reportOutcome(skip);
          }
          const startedAt = runtime.clock.now();
          const finish = (outcome: TickOutcome, error?: unknown, errorText?: string): void => {
            const result = { ...entry, outcome, ranMs: Math.round(runtime.clock.now() - startedAt) };
            recordOutcome = (record) => finishRun(record, result, errorText);
            if (outcome !== 'skipped') this.reporter.reportOutcome(result, error);
          };
          try {
            await run.call(lock);
          } catch (error) {
            return finish('failed', error, describeError(error));
          }
          finish(run.wasSkipped() ? 'skipped' : 'completed');
        },
      );
    } finally {
      // The caller does not wait for the last write, but a shutdown does. The heartbeats continue until then.
      const pendingWrite = runtime.addPendingWrite();
      void runtime.runDetached(async () => {
        await this.updateUntilDone(recordOutcome);
        this.store.forgetRun(entry);
        this.endHeartbeats(entry.id);
        await heartbeats;
        pendingWrite.done();
        if (!run.ticksEvery(RECHECK_DELAY_MS)) await this.recheckRecord();
      });
    }
  }

  /** Ends the heartbeats of the runs that the record no longer lists, because no replica reads them. */
  endUnlistedHeartbeats({ running }: JobRecord): void {
    for (const id of this.heartbeats.keys()) if (!running.some((run) => run.id === id)) this.endHeartbeats(id);
  }

  private endHeartbeats(id: string): void {
    this.heartbeats.get(id)?.abort();
    this.heartbeats.delete(id);
  }

  /**
   * Calls `body` under the lock of the run, and retries after backend errors while the window of the run is open.
   *
   * @param onRefused Called instead of `body` if the key is taken.
   */
  private async runUnderLock(
    run: WonRun,
    onRefused: (outcome: TickOutcome) => void,
    body: (lock: Lock) => Promise<void>,
  ): Promise<void> {
    const { locks, runtime, definition } = this;
    const { entry, window, catchUpLeftMs } = run;
    const { closesAt, closesEverywhereAt = closesAt } = window;
    const giveUpAt = Math.min(closesAt, runtime.clock.wall() + catchUpLeftMs);
    const key = `${TICK_KEY_PREFIX}${this.reporter.getRunName(entry)}`;
    const isLate = (): boolean => runtime.clock.wall() >= closesAt;
    // The run is recorded as missed if it is late after a recent backend failure. If only this process was blocked,
    // the run may still start.
    if (catchUpLeftMs < 0 || (isLate() && runtime.clock.now() - this.store.lastFailureAt < GRACE_PERIOD_MS)) return;
    let isGranted = false;
    const runOnce = (attempt: number): Promise<void> => {
      const sentAt = runtime.clock.wall();
      const leftMs = Math.max(0, Math.ceil(closesEverywhereAt - sentAt));
      const minHoldMs = (this.isTimeout ? 0 : leftMs) + KEY_RETENTION_MS;
      // A failed attempt may have left a claim on the key, which stays until the backend gets the withdrawal or ends
      // the session. That claim must not be mistaken for the run of another replica, so the next attempt waits longer.
      const retryWaitMs = Math.ceil(Math.min(giveUpAt - sentAt, GRACE_PERIOD_MS));
      const options = {
        operation: definition.operation,
        waitMs: attempt === 1 ? LOCK_WAIT_MS : Math.max(LOCK_WAIT_MS, retryWaitMs),
        backendTimeoutMs: LOCK_WAIT_MS,
        minHoldMs,
        // The lease is longer than `minHoldMs`, so that a short run needs no renewal.
        leaseMs: Math.ceil(minHoldMs * 1.25),
        onLost: 'ignore',
      } as const;
      return locks[INTERNALS].run(key, options, async (lock) => {
        isGranted = true;
        if (!isLate() || (await this.confirmRun(entry))) await body(lock);
      });
    };
    try {
      await retry(runtime, runOnce, {
        shouldRetry: (error) => !isGranted && !locks.isClosed && isLockError(error) && error.code === 'LOCK_BACKEND',
        beforeRetry: (error) => {
          if (locks.isClosed || runtime.clock.wall() >= giveUpAt) throw error;
        },
      });
    } catch (error) {
      if (isGranted || !isLockError(error)) throw error;
      // All ticks of a `@Timeout` have the same key, which an earlier run may hold. Any other key is taken only if the
      // record has gone back in time.
      if (error.code === 'LOCK_NOT_ACQUIRED') onRefused(this.isTimeout ? 'skipped' : 'unknown');
      else if (error.code !== 'LOCK_BACKEND') throw error;
    }
  }

  private get isTimeout(): boolean {
    return this.definition.timing.kind === 'timeout';
  }

  /**
   * Returns whether a backend failure has delayed a run until the next tick is due. A backend can store records while
   * it grants no locks, as Redis does without its standbys. All ticks of that time would otherwise start together.
   * The failures of other locks count too, because the requests of this run may have waited behind theirs.
   */
  private isReplaced({ dueAt, nextDueAt }: StartWindow): boolean {
    const { clock, lastFailedAttemptAt } = this.runtime;
    const sinceFailureMs = clock.now() - Math.max(lastFailedAttemptAt, this.store.lastFailureAt);
    return !this.isTimeout && clock.wall() >= nextDueAt && sinceFailureMs < clock.wall() - dueAt;
  }

  /**
   * Returns whether a run may still start although this process was blocked beyond its window. The key of the tick
   * proves nothing by then, because an earlier claim on it may have expired.
   */
  private async confirmRun(entry: RunEntry): Promise<boolean> {
    let isRecorded = false;
    await this.store.update((record) => void (isRecorded = hasRun(record, entry))).catch(() => undefined);
    return isRecorded;
  }

  /**
   * Reads the record twice more, which repairs it if the backend has lost the outcome of a run. Otherwise, a replica
   * that has not seen the outcome would take the run for crashed.
   */
  private async recheckRecord(): Promise<void> {
    const { runtime } = this;
    for (let reads = 0; reads < 2 && (await sleep(runtime, RECHECK_DELAY_MS, runtime.closingSignal)); reads += 1)
      await this.updateUntilDone(() => undefined);
  }

  private updateUntilDone(decide: Decision): Promise<void> {
    return retry(this.runtime, async () => {
      if (!this.runtime.hasClosed) await this.store.update(decide);
    });
  }
}
