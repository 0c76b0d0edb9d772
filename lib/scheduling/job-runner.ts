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
  beat,
  type Ending,
  heartbeatAgeMs,
  keyOfRun,
  type Note,
  readEnding,
  readNote,
  SILENT_MS,
  writeEnding,
} from './job-history.js';
import { overdue, sentenceOf } from './job.messages.js';

/** One time at which a job is due. Times are by the system clock, and all figures in milliseconds. */
export interface Tick {
  /** The planned time in ISO format, or `'start'` for `@Timeout`. All replicas find the same one. */
  readonly name: string;
  /** When this replica was due to run it. */
  readonly dueAt: number;
  /** Until when it is worth running. */
  readonly worthUntil: number;
  /** For how long after `dueAt` a free key proves that no replica has begun it. */
  readonly knownMs: number;
  /** How long its key stays locked: longer than `knownMs`, because other replicas may be due later. */
  readonly keptMs: number;
  /** Returns whether the backend still has what it had before the tick. Default: that is not known. */
  readonly isRemembered?: () => Promise<boolean>;
}

/** By how much the clocks of two replicas may differ, and how late each tick is still worth running. */
export const LATE_MS = 30_000;
/** How often a replica looks at the run of another one. */
const LOOK_MS = 5_000;
/**
 * A run has died if so many looks in a row find no heartbeat. Few, because this replica may not live long either. More after a
 * failed look, because the other replica may have had no connection, and if the run is too young to have had a heartbeat.
 */
const SILENT_LOOKS = { usually: 2, inDoubt: 7 };

export interface Job {
  /** The same in all replicas. */
  readonly name: string;
  /** Class and method. */
  readonly operation: string;
  readonly crashRetries: number;
  /** Whether its schedule starts no run while an earlier one of this process goes on. */
  readonly waitsForCompletion: boolean;
  /** Returns false while the application has stopped it, or has replaced the timetable of this name. */
  isActive(timetable?: string): boolean;
  /** Calls the method for a run that the schedule has not called it for. */
  call(): unknown;
  log(error: unknown): void;
}

/** A run of this process, as the method and its decorators see it. */
export interface Run {
  readonly runner: TickRunner;
  readonly plannedAt: Date;
  /** Whether it repeats a run that has died. */
  readonly isRepetition: boolean;
  /** `calling`: `Job.call` has not reached the method yet. `skipped`: an earlier run goes on. */
  state: 'calling' | 'running' | 'skipped';
}

/** The first try of a tick, or a repetition. `dueAt` of a repetition is a time before the run before it was found dead. */
interface Try extends Tick {
  readonly number: number;
}

const runs = new WeakMap<Lock, Run>();

/** Returns the run that the running code belongs to. */
export function currentRun(): Run | undefined {
  for (const { lock } of lockContextStorage.getStore()?.walkOutward() ?? [])
    if (lock && runs.has(lock)) return runs.get(lock);
  return undefined;
}

/**
 * Sees each tick of a job through to its outcome. Every replica asks for the key of the tick. The one that gets it runs the
 * method, or reports the tick as missed if it is too late for that. The others watch that run, and one of them reports it if
 * it dies. See docs/adr/0029-kept-keys-are-the-history-of-a-job.md.
 */
export class TickRunner {
  readonly runtime: Runtime;
  /** How many runs of this process go on. */
  private running = 0;

  constructor(
    private readonly locks: LockManager,
    readonly job: Job,
  ) {
    this.runtime = locks[INTERNALS].runtime;
  }

  /** Runs `body` unless another replica runs the tick. Returns its result, and rethrows its error. */
  run(tick: Tick, body: () => unknown): Promise<unknown> {
    return this.compete({ ...tick, number: 1 }, body);
  }

  /** The same for a tick that the schedule has left out. */
  makeUp(tick: Tick, number = 1): void {
    if (this.locks.isClosing || !this.job.isActive()) return;
    this.runtime.runDetached(() => this.compete({ ...tick, number })).catch(this.job.log);
  }

  keyOf({ name }: Tick, number = 1): string {
    return keyOfRun({ job: this.job.name, tick: name, number });
  }

  private async compete(attempt: Try, body?: () => unknown): Promise<unknown> {
    const { locks, runtime } = this;
    const { dueAt, keptMs, knownMs, worthUntil } = attempt;
    const key = this.keyOf(attempt, attempt.number);
    const knownUntil = dueAt + knownMs;
    // The lease is longer than the key is kept, so that a short run needs no renewal.
    const terms = {
      operation: this.job.operation,
      waitMs: 0,
      minHoldMs: keptMs,
      leaseMs: keptMs * 1.25,
      onLost: 'ignore',
    } as const;
    for (let failures = 1; runtime.clock.wall() <= knownUntil; failures += 1) {
      const now = runtime.clock.wall();
      // `backendTimeoutMs` does not count the time in which this process is busy. So only the backend can make it too late.
      const isInTime = now < worthUntil;
      const backendTimeoutMs = (isInTime ? Math.min(worthUntil, knownUntil) : knownUntil) - now;
      let isGranted = false;
      try {
        return await locks.run(key, { ...terms, backendTimeoutMs }, (lock) => {
          isGranted = true;
          const isKnown = runtime.clock.wall() <= knownUntil;
          const mustWait = this.job.waitsForCompletion && this.running > 0;
          if (isKnown && isInTime && !mustWait) return this.perform(attempt, lock, body);
          const ending = {
            outcome: isKnown ? (isInTime ? 'skipped' : 'missed') : 'unknown',
            ranMs: undefined,
          } as const;
          this.report(attempt, ending);
          return this.end(attempt, ending);
        });
      } catch (error) {
        if (isGranted || !isLockError(error)) throw error;
        if (error.code === 'LOCK_NOT_ACQUIRED') return runtime.runDetached(() => void this.watch(attempt));
        if (error.code === 'LOCK_CONFIG') this.report(attempt, { outcome: 'unknown', ranMs: undefined });
        if (error.code !== 'LOCK_BACKEND') throw error;
        if (!(await sleep(runtime, getRetryDelayMs(runtime, failures), runtime.closingSignal))) return undefined;
        if (isInTime && runtime.clock.wall() >= worthUntil) this.job.log(overdue(this.job.name, attempt.name));
      }
    }
    return this.report(attempt, { outcome: 'unknown', ranMs: undefined });
  }

  private async perform(attempt: Try, lock: Lock, body: (() => unknown) | undefined): Promise<unknown> {
    const { clock, runDetached: detached } = this.runtime;
    const isRepetition = attempt.number > 1;
    const run: Run = { runner: this, plannedAt: plannedAt(attempt), isRepetition, state: body ? 'running' : 'calling' };
    const ended = new AbortController();
    const begunAt = clock.now();
    let outcome: TickOutcome = 'failed';
    runs.set(lock, run);
    this.running += 1;
    void detached(() => beat(this.runtime, lock.key, ended.signal));
    try {
      const result = await (body ?? this.job.call)();
      outcome = run.state === 'skipped' ? 'skipped' : 'completed';
      return result;
    } finally {
      const ending = { outcome, ranMs: clock.now() - begunAt };
      this.running -= 1;
      // `@WithoutOverlapping` has reported its skip, with the run that goes on.
      if (outcome !== 'skipped') this.report(attempt, ending);
      this.end(attempt, ending, ended);
    }
  }

  /** Writes how a tick with a key of this replica has ended. The caller does not wait for the backend, but a shutdown does. */
  private end(attempt: Try, ending: Ending, heartbeat?: AbortController): void {
    const unfinished = this.runtime.pendingWork.add();
    void this.runtime.runDetached(async () => {
      await this.write(attempt, ending);
      heartbeat?.abort();
      unfinished.done();
    });
  }

  /** Looks at the run of another replica until it has ended or died. */
  private async watch(attempt: Try): Promise<void> {
    const { runtime } = this;
    // The run had not ended by then.
    let openAt: number | undefined;
    let aliveAt: number | undefined;
    let hasFailed = false;
    let begun: Note | undefined;
    let ending: Ending | undefined;
    for (let silentLooks = 0; ending === undefined;) {
      if (!(await sleep(runtime, LOOK_MS, runtime.closingSignal))) return;
      const now = runtime.clock.wall();
      const seen = await this.look(attempt, begun).catch(() => undefined);
      hasFailed = seen === undefined || (hasFailed && seen.heartbeatAgeMs === undefined);
      silentLooks = seen !== undefined && seen.heartbeatAgeMs === undefined ? silentLooks + 1 : 0;
      if (seen === undefined) continue;
      ({ begun, ending } = seen);
      if (ending !== undefined) break;
      if (seen.isWithdrawn) return this.makeUp(attempt, attempt.number);
      if (seen.heartbeatAgeMs !== undefined) aliveAt = now - seen.heartbeatAgeMs;
      // The note of its end may have come and gone since the look before.
      else if (runtime.clock.wall() - (openAt ?? Math.min(attempt.dueAt, begun?.since ?? now)) > attempt.keptMs) {
        return this.report(attempt, { outcome: 'unknown', ranMs: undefined });
      }
      openAt = now;
      const isInDoubt = hasFailed || now - (begun?.since ?? now) < SILENT_MS;
      if (silentLooks < (isInDoubt ? SILENT_LOOKS.inDoubt : SILENT_LOOKS.usually)) continue;
      const ranMs = (aliveAt ?? 0) - (begun?.since ?? Infinity);
      ending = { outcome: 'crashed', ranMs: ranMs > 0 ? ranMs : undefined };
      if (await this.write(attempt, ending)) this.report(attempt, ending, begun?.owner);
    }
    if (ending.outcome !== 'crashed' || attempt.number > this.job.crashRetries) return;
    this.makeUp({ ...attempt, dueAt: openAt ?? attempt.dueAt, worthUntil: Infinity }, attempt.number + 1);
  }

  /** Returns what the keys of a run say. `before`: who had begun it, by the earlier looks. */
  private async look(attempt: Try, before: Note | undefined) {
    const { runtime } = this;
    const key = this.keyOf(attempt, attempt.number);
    // In this order, because a run writes how it has ended before its heartbeat stops.
    const ageMs = await heartbeatAgeMs(runtime, key);
    const ending = await readEnding(runtime, key);
    if (ageMs !== undefined && before !== undefined) return { heartbeatAgeMs: ageMs, ending, begun: before };
    const begun = ending === undefined ? await readNote(runtime, key) : before;
    // The other replica has not learned that it had the key, and has given up. Or the backend has lost its data.
    const isFree =
      begun === undefined && ending === undefined && runtime.clock.wall() <= attempt.dueAt + attempt.knownMs;
    const isWithdrawn = isFree && (await attempt.isRemembered?.()) === true;
    return { heartbeatAgeMs: ageMs, ending, begun: begun ?? before, isWithdrawn };
  }

  /** The note outlasts the key of the run, so that a replica which finds that key locked finds the note, too. */
  private write(attempt: Try, ending: Ending): Promise<boolean> {
    return writeEnding(this.runtime, this.keyOf(attempt, attempt.number), ending, attempt.keptMs + LATE_MS);
  }

  private report(attempt: Try, { outcome, ranMs }: Ending, owner?: LockOwner): void {
    const { name: job, operation, log } = this.job;
    const key = this.keyOf(attempt, attempt.number);
    this.runtime.events.emit({
      type: 'tick',
      key,
      operation,
      job,
      plannedAt: plannedAt(attempt),
      outcome,
      ranMs,
      owner,
    });
    // The schedule logs the error of a method.
    if (outcome === 'completed' || outcome === 'failed' || outcome === 'skipped') return;
    const replica = owner && `${owner.host} (pid ${owner.pid})`;
    log(sentenceOf({ job, tick: attempt.name, outcome, ranMs, replica }).join(' '));
  }
}

function plannedAt({ name, dueAt }: Tick): Date {
  return new Date(name === 'start' ? dueAt : name);
}
