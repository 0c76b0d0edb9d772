import { INTERNALS } from '../core/internals.js';
import { lockContextStorage } from '../core/lock-context.js';
import { isLockError } from '../errors/lock.error.js';
import type { LockOwner, TickOutcome } from '../core/lock-event.interface.js';
import type { LockManager } from '../core/lock-manager.js';
import type { Lock } from '../core/lock.interface.js';
import type { Runtime } from '../core/runtime.js';
import { getRetryDelayMs } from '../core/utils/backoff.js';
import { sleep } from '../core/utils/sleep.js';
import {
  sendHeartbeats,
  type RunResult,
  readHeartbeatAgeMs,
  getRunKey,
  type FirstClaim,
  readRunResult,
  readFirstClaim,
  HEARTBEAT_TIMEOUT_MS,
  writeRunResult,
} from './job-history.js';
import { describeOverdueTick, describeOutcome } from './job.messages.js';

/** One point in time at which a job is due. Times are by the wall clock, and all values are in milliseconds. */
export interface Tick {
  /** The planned time in ISO format, or `'start'` for `@Timeout`. All replicas calculate the same name. */
  readonly name: string;
  /** When this replica was due to run the tick. */
  readonly dueAt: number;
  /** The latest time at which a run may start. After that time, the tick counts as missed. */
  readonly startDeadline: number;
  /**
   * The length of the history window, which begins at `dueAt`. Within this window, a free key proves that no replica
   * has started the tick.
   */
  readonly historyWindowMs: number;
  /**
   * How long the key of the tick stays locked. This period is longer than `historyWindowMs`, because other replicas may
   * be due later.
   */
  readonly retentionMs: number;
  /**
   * Checks whether the backend still has the data that it had before the tick. If this function is omitted, the data is
   * not assumed to be intact.
   */
  readonly isHistoryIntact?: () => Promise<boolean>;
}

/**
 * The delay that is allowed for the start of every tick. It is also the largest clock difference that is allowed
 * between two replicas.
 */
export const GRACE_PERIOD_MS = 30_000;
/** The interval at which a replica polls the status of a run on another replica. */
const POLL_INTERVAL_MS = 5_000;
/**
 * A run counts as crashed after this many consecutive polls that find no heartbeat. The normal limit is low, because
 * the polling replica may soon stop too. The extended limit applies after a failed poll, because the replica that runs
 * the job may also have lost its connection. It also applies while the run is younger than `HEARTBEAT_TIMEOUT_MS`,
 * because the first heartbeat may not have arrived yet.
 */
const MAX_POLLS_WITHOUT_HEARTBEAT = { normal: 2, extended: 7 };

/** The description of a job that a `JobRunner` needs. */
export interface Job {
  /** The name of the job, which is the same in all replicas. */
  readonly name: string;
  /** The names of the class and the method, such as `'Reports.send'`. */
  readonly operation: string;
  readonly crashRetries: number;
  /** Whether the scheduler skips ticks while an earlier run of this process is still in progress. */
  readonly waitsForCompletion: boolean;
  /**
   * Returns false if the application has stopped the job, or if `scheduleName` is given and is no longer the name of
   * its schedule.
   */
  isActive(scheduleName?: string): boolean;
  /** Calls the method for a catch-up or a retry. The scheduler does not start these runs. */
  call(): unknown;
  log(error: unknown): void;
}

/** A run in this process, as seen by the method and its decorators. */
export interface Run {
  readonly runner: JobRunner;
  readonly plannedAt: Date;
  /** Whether this run retries a run that has crashed. */
  readonly isRetry: boolean;
  /**
   * | State   | Meaning                                                                          |
   * | ------- | -------------------------------------------------------------------------------- |
   * | calling | `Job.call` was called, and the call has not reached the method yet               |
   * | running | the call has reached the method, or came from the scheduler                      |
   * | skipped | `@WithoutOverlapping` skipped the method, because an earlier run is still active |
   */
  state: 'calling' | 'running' | 'skipped';
}

/**
 * The first attempt to run a tick, or a retry after a crash. For a retry, `dueAt` is the last time at which the
 * previous attempt was seen unfinished.
 */
interface Attempt extends Tick {
  readonly attemptNumber: number;
}

const runsByLock = new WeakMap<Lock, Run>();

/** Returns the run that the calling code belongs to, or undefined outside of a run. */
export function getCurrentRun(): Run | undefined {
  for (const { lock } of lockContextStorage.getStore()?.walkOutward() ?? [])
    if (lock && runsByLock.has(lock)) return runsByLock.get(lock);
  return undefined;
}

/**
 * Runs each tick of a job on one replica, and makes sure that the tick gets an outcome:
 *
 * 1. Every replica tries to acquire the key of the tick.
 * 2. The replica that gets the key runs the method, or reports the tick as missed if its start deadline has passed.
 * 3. The other replicas monitor that run. If it crashes, one of them reports the crash.
 *
 * See docs/adr/0029-kept-keys-are-the-history-of-a-job.md.
 */
export class JobRunner {
  readonly runtime: Runtime;
  /** The number of runs of this job that are in progress in this process. */
  private activeRunCount = 0;

  constructor(
    private readonly locks: LockManager,
    readonly job: Job,
  ) {
    this.runtime = locks[INTERNALS].runtime;
  }

  /** Runs `body` unless another replica runs the tick. Returns the result of `body`, and rethrows its error. */
  run(tick: Tick, body: () => unknown): Promise<unknown> {
    return this.competeForTick({ ...tick, attemptNumber: 1 }, body);
  }

  /**
   * Competes in the background for a retry, or for a tick that the scheduler did not start. Does nothing if the job is
   * stopped or the lock service is closing.
   */
  catchUp(tick: Tick, attemptNumber = 1): void {
    if (this.locks.isClosing || !this.job.isActive()) return;
    this.runtime.runDetached(() => this.competeForTick({ ...tick, attemptNumber })).catch(this.job.log);
  }

  /** Returns the key of the lock for one attempt of a tick. */
  getKey({ name }: Tick, attemptNumber = 1): string {
    return getRunKey({ job: this.job.name, tick: name, attemptNumber });
  }

  /**
   * Tries to acquire the key of an attempt, and retries after backend errors until the history window has passed.
   *
   * @param body Continues the call from the scheduler. Without `body`, the method is called through `Job.call`.
   */
  private async competeForTick(attempt: Attempt, body?: () => unknown): Promise<unknown> {
    const { locks, runtime } = this;
    const { dueAt, retentionMs, historyWindowMs, startDeadline } = attempt;
    const key = this.getKey(attempt, attempt.attemptNumber);
    const historyDeadline = dueAt + historyWindowMs;
    // The lease is longer than the retention period, so that a short run needs no renewal.
    const lockOptions = {
      operation: this.job.operation,
      waitMs: 0,
      minHoldMs: retentionMs,
      leaseMs: retentionMs * 1.25,
      onLost: 'ignore',
    } as const;
    for (let failures = 1; runtime.clock.wall() <= historyDeadline; failures += 1) {
      const now = runtime.clock.wall();
      // `backendTimeoutMs` does not count the time in which this process is busy. So if `locks.run` is called before
      // the start deadline, only a slow backend can make the tick miss that deadline.
      const isInTime = now < startDeadline;
      const backendTimeoutMs = (isInTime ? Math.min(startDeadline, historyDeadline) : historyDeadline) - now;
      let isGranted = false;
      try {
        return await locks.run(key, { ...lockOptions, backendTimeoutMs }, (lock) => {
          isGranted = true;
          const isWithinHistory = runtime.clock.wall() <= historyDeadline;
          const shouldSkip = this.job.waitsForCompletion && this.activeRunCount > 0;
          if (isWithinHistory && isInTime && !shouldSkip) return this.execute(attempt, lock, body);
          const result = {
            outcome: isWithinHistory ? (isInTime ? 'skipped' : 'missed') : 'unknown',
            ranMs: undefined,
          } as const;
          this.reportOutcome(attempt, result);
          return this.finish(attempt, result);
        });
      } catch (error) {
        if (isGranted || !isLockError(error)) throw error;
        if (error.code === 'LOCK_NOT_ACQUIRED') return runtime.runDetached(() => void this.monitorRun(attempt));
        if (error.code === 'LOCK_CONFIG') this.reportOutcome(attempt, { outcome: 'unknown', ranMs: undefined });
        if (error.code !== 'LOCK_BACKEND') throw error;
        if (!(await sleep(runtime, getRetryDelayMs(runtime, failures), runtime.closingSignal))) return undefined;
        if (isInTime && runtime.clock.wall() >= startDeadline)
          this.job.log(describeOverdueTick(this.job.name, attempt.name));
      }
    }
    return this.reportOutcome(attempt, { outcome: 'unknown', ranMs: undefined });
  }

  /** Calls the method under the lock of the tick, sends heartbeats meanwhile, and reports and records the result. */
  private async execute(attempt: Attempt, lock: Lock, body: (() => unknown) | undefined): Promise<unknown> {
    const { clock, runDetached } = this.runtime;
    const isRetry = attempt.attemptNumber > 1;
    const run: Run = { runner: this, plannedAt: getPlannedTime(attempt), isRetry, state: body ? 'running' : 'calling' };
    const heartbeat = new AbortController();
    const startedAt = clock.now();
    let outcome: TickOutcome = 'failed';
    runsByLock.set(lock, run);
    this.activeRunCount += 1;
    void runDetached(() => sendHeartbeats(this.runtime, lock.key, heartbeat.signal));
    try {
      const returnValue = await (body ?? this.job.call)();
      outcome = run.state === 'skipped' ? 'skipped' : 'completed';
      return returnValue;
    } finally {
      const result = { outcome, ranMs: clock.now() - startedAt };
      this.activeRunCount -= 1;
      // `@WithoutOverlapping` has already reported a skipped run, with the details of the run that is still in
      // progress.
      if (outcome !== 'skipped') this.reportOutcome(attempt, result);
      this.finish(attempt, result, heartbeat);
    }
  }

  /**
   * Records the result of an attempt, and then stops the heartbeat. This replica must hold the key of the attempt. The
   * caller does not wait for the write, but a shutdown does.
   */
  private finish(attempt: Attempt, result: RunResult, heartbeat?: AbortController): void {
    const pendingWrite = this.runtime.pendingWork.add();
    void this.runtime.runDetached(async () => {
      await this.writeResult(attempt, result);
      heartbeat?.abort();
      pendingWrite.done();
    });
  }

  /** Polls the run of another replica until it has ended or crashed. Retries a crashed run if `crashRetries` allows. */
  private async monitorRun(attempt: Attempt): Promise<void> {
    const { runtime } = this;
    let lastSeenUnfinishedAt: number | undefined;
    let lastHeartbeatAt: number | undefined;
    let hasPollFailedSinceHeartbeat = false;
    let runClaim: FirstClaim | undefined;
    let result: RunResult | undefined;
    for (let pollsWithoutHeartbeat = 0; result === undefined;) {
      if (!(await sleep(runtime, POLL_INTERVAL_MS, runtime.closingSignal))) return;
      const now = runtime.clock.wall();
      const status = await this.pollRun(attempt, runClaim).catch(() => undefined);
      hasPollFailedSinceHeartbeat =
        status === undefined || (hasPollFailedSinceHeartbeat && status.heartbeatAgeMs === undefined);
      pollsWithoutHeartbeat =
        status !== undefined && status.heartbeatAgeMs === undefined ? pollsWithoutHeartbeat + 1 : 0;
      if (status === undefined) continue;
      ({ runClaim, result } = status);
      if (result !== undefined) break;
      if (status.isWithdrawn) return this.catchUp(attempt, attempt.attemptNumber);
      if (status.heartbeatAgeMs !== undefined) lastHeartbeatAt = now - status.heartbeatAgeMs;
      // The previous poll was so long ago that the result may have been recorded and have expired since then.
      else if (
        runtime.clock.wall() - (lastSeenUnfinishedAt ?? Math.min(attempt.dueAt, runClaim?.since ?? now)) >
        attempt.retentionMs
      ) {
        return this.reportOutcome(attempt, { outcome: 'unknown', ranMs: undefined });
      }
      lastSeenUnfinishedAt = now;
      const needsMorePolls = hasPollFailedSinceHeartbeat || now - (runClaim?.since ?? now) < HEARTBEAT_TIMEOUT_MS;
      const maxPolls = MAX_POLLS_WITHOUT_HEARTBEAT[needsMorePolls ? 'extended' : 'normal'];
      if (pollsWithoutHeartbeat < maxPolls) continue;
      const ranMs = (lastHeartbeatAt ?? 0) - (runClaim?.since ?? Infinity);
      result = { outcome: 'crashed', ranMs: ranMs > 0 ? ranMs : undefined };
      if (await this.writeResult(attempt, result)) this.reportOutcome(attempt, result, runClaim?.owner);
    }
    if (result.outcome !== 'crashed' || attempt.attemptNumber > this.job.crashRetries) return;
    this.catchUp(
      { ...attempt, dueAt: lastSeenUnfinishedAt ?? attempt.dueAt, startDeadline: Infinity },
      attempt.attemptNumber + 1,
    );
  }

  /**
   * Reads the heartbeat, the result and the lock of a run.
   *
   * @param knownRunClaim The claim of the replica that started the run, if an earlier poll has found it.
   */
  private async pollRun(attempt: Attempt, knownRunClaim: FirstClaim | undefined) {
    const { runtime } = this;
    const key = this.getKey(attempt, attempt.attemptNumber);
    // Read the heartbeat before the result. A run records its result before it stops its heartbeat. So in this order, a
    // poll of a finished run always finds the heartbeat or the result.
    const ageMs = await readHeartbeatAgeMs(runtime, key);
    const result = await readRunResult(runtime, key);
    if (ageMs !== undefined && knownRunClaim !== undefined)
      return { heartbeatAgeMs: ageMs, result, runClaim: knownRunClaim };
    const runClaim = result === undefined ? await readFirstClaim(runtime, key) : knownRunClaim;
    // A free key without a result has two possible causes. Either the replica that won the key never received its grant
    // and withdrew its claim, so the tick still has to run, or the backend has lost its data.
    const isFreeWithinHistory =
      runClaim === undefined && result === undefined && runtime.clock.wall() <= attempt.dueAt + attempt.historyWindowMs;
    const isWithdrawn = isFreeWithinHistory && (await attempt.isHistoryIntact?.()) === true;
    return { heartbeatAgeMs: ageMs, result, runClaim: runClaim ?? knownRunClaim, isWithdrawn };
  }

  /**
   * Writes the result record. It is retained longer than the key of the run, so that a replica that finds the key
   * locked also finds the result.
   */
  private writeResult(attempt: Attempt, result: RunResult): Promise<boolean> {
    return writeRunResult(
      this.runtime,
      this.getKey(attempt, attempt.attemptNumber),
      result,
      attempt.retentionMs + GRACE_PERIOD_MS,
    );
  }

  /** Emits the `'tick'` event, and logs an error if the tick crashed, was missed or has an unknown outcome. */
  private reportOutcome(attempt: Attempt, { outcome, ranMs }: RunResult, owner?: LockOwner): void {
    const { name: job, operation, log } = this.job;
    const key = this.getKey(attempt, attempt.attemptNumber);
    this.runtime.events.emit({
      type: 'tick',
      key,
      operation,
      job,
      plannedAt: getPlannedTime(attempt),
      outcome,
      ranMs,
      owner,
    });
    // A failed run needs no log entry here, because the error of the method is logged by its caller.
    if (outcome === 'completed' || outcome === 'failed' || outcome === 'skipped') return;
    const replica = owner && `${owner.host} (pid ${owner.pid})`;
    log(describeOutcome({ job, tick: attempt.name, outcome, ranMs, replica }).join(' '));
  }
}

function getPlannedTime({ name, dueAt }: Tick): Date {
  return new Date(name === 'start' ? dueAt : name);
}
