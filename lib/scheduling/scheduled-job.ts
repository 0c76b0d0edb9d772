import { setTimeout as delay } from 'node:timers/promises';
import { Inject, Logger, Optional } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { INTERNALS } from '../core/internals.js';
import { normalizeKeys } from '../core/keys.js';
import { LockManager } from '../core/lock-manager.js';
import { sleep } from '../core/utils/sleep.js';
import { assertKnownOptions } from '../core/utils/validate-options.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { duration, show } from '../errors/messages.js';
import { declareLocked } from '../invocation/lock-metadata.util.js';
import { onStart } from '../invocation/lock-service-injection.util.js';
import { problemOf } from '../invocation/resolve-invocation.js';
import { runLocked } from '../invocation/run-locked.js';
import { imitate } from '../invocation/wrap-method.util.js';
import { DEFAULT_NAME } from '../lock.constants.js';
import { MAX_CATCH_UP_MS, MissedTicks } from './catch-up.js';
import { readNote } from './job-history.js';
import type { JobOptions, OnOneInstanceOptions } from './job-options.interface.js';
import { currentRun, LATE_MS, type Tick, TickRunner } from './job-runner.js';
import {
  activeTimetable,
  hasSchedule,
  hasTimetable,
  schedulerRegistriesIn,
  ScheduleTicks,
  waitsForCompletion,
} from './schedule.adapter.js';

const MODULES = Symbol.for('nestjs-locked:modules');

/** An instance with a scheduled method. */
type Scheduled = object & { readonly [MODULES]?: ModulesContainer } & Readonly<Record<string | symbol, unknown>>;
type Method = (this: object, ...args: unknown[]) => unknown;

const JOB_OPTIONS: Record<keyof JobOptions, true> = { key: true, service: true };
const OPTIONS = {
  withoutOverlapping: JOB_OPTIONS,
  oneInstance: { ...JOB_OPTIONS, catchUpMs: true, crashRetries: true } satisfies Record<
    keyof OnOneInstanceOptions,
    true
  >,
};
type RuleName = keyof typeof OPTIONS;

/** One rule of a job, with the lock that it uses. */
interface JobRule extends OnOneInstanceOptions {
  readonly locksOf: (instance: unknown) => LockManager;
}

/** What sees the ticks of a job of one instance through. */
interface Keepers {
  readonly runner: TickRunner;
  readonly missed: MissedTicks;
  readonly ticks: ScheduleTicks;
}

/** How long a replica that shuts down leaves a tick to the others, in milliseconds. */
const HAND_OVER_MS = 1_000;

const logger = new Logger('LockModule');

/**
 * The methods of jobs that have asked for a lock, such as `'Reports.send'`. By them, metrics tell a skipped job from
 * contention.
 */
export const operationsOfJobs = new Set<string>();

/** The jobs by their methods, as the classes have them. */
const jobs = new WeakMap<object, ScheduledJob>();

/** Fits methods that return nothing or a promise. */
export type JobDecorator = <Method extends (...args: never[]) => PromiseLike<unknown> | void>(
  target: object,
  name: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void;

/**
 * Returns the time for which the running tick of a method with `@OnOneInstance` was planned, also in the code that the method
 * calls. A tick may run late, so use it in place of `new Date()` to choose the work. undefined: no tick runs, as
 * when your code has called a method with `@Cron`.
 */
export function currentTick(): Date | undefined {
  return currentRun()?.plannedAt;
}

export function withRule(rule: RuleName, options: OnOneInstanceOptions): JobDecorator {
  return (target, name, descriptor) => {
    ScheduledJob.of(target, name, descriptor).add(rule, target, descriptor.value!, options);
  };
}

/** @throws LockConfigError if an option is wrong. */
function checkOptions(rule: RuleName, options: OnOneInstanceOptions): void {
  const { key, catchUpMs = 0, crashRetries = 0 } = options;
  assertKnownOptions(options, OPTIONS[rule]);
  if (key !== undefined) normalizeKeys(key);
  if (typeof catchUpMs !== 'number' || !(catchUpMs >= 0 && catchUpMs <= MAX_CATCH_UP_MS))
    throw new LockConfigError(
      `catchUpMs must be from 0 to ${MAX_CATCH_UP_MS} milliseconds (7 days), not ${show(catchUpMs)}`,
    );
  if (!Number.isSafeInteger(crashRetries) || crashRetries < 0)
    throw new LockConfigError(`crashRetries must be a whole number from 0, not ${show(crashRetries)}`);
}

/** A scheduled method with `@OnOneInstance`, `@WithoutOverlapping` or both. */
export class ScheduledJob {
  private oneInstance: JobRule | undefined;
  private withoutOverlapping: JobRule | undefined;
  private readonly keepers = new WeakMap<object, Keepers>();

  /** Returns the job of a method. The first call puts it in the place of the method. */
  static of(target: object, name: string | symbol, descriptor: PropertyDescriptor): ScheduledJob {
    const method = descriptor.value as Method;
    const existing = jobs.get(method);
    if (existing !== undefined) return existing;
    const job = new ScheduledJob(name, method);
    const run = async function (this: Scheduled, ...args: unknown[]): Promise<unknown> {
      return job.run(this, args);
    };
    imitate(run, method);
    jobs.set(run, job);
    descriptor.value = run;
    Inject(ModulesContainer)(target, MODULES);
    Optional()(target, MODULES);
    return job;
  }

  private constructor(
    private readonly name: string | symbol,
    private readonly method: Method,
  ) {}

  /** Adds a rule. It is checked when the application has started. */
  add(rule: RuleName, target: object, method: object, options: OnOneInstanceOptions): void {
    const { key, service = DEFAULT_NAME } = options;
    const operation = this.operationOf(target);
    const problem = problemOf(operation, () => checkOptions(rule, options));
    const job = { isNamedByClass: key === undefined, needsTicks: rule === 'oneInstance' };
    declareLocked(target, { name: this.name, operation, method, service, problem, ...job });
    const locksOf = onStart(target, service, operation, (instance) => {
      if (rule === 'withoutOverlapping' || problem !== undefined) return;
      this.warnIfNotScheduled(operation, [target, instance], (instance as Scheduled)[MODULES]);
      this.start(instance as Scheduled, { ...options, locksOf });
    });
    this[rule] = { ...options, locksOf };
  }

  /** Looks for missed ticks as soon as the schedule runs the job. */
  private start(instance: Scheduled, rule: JobRule): void {
    const method = instance[this.name] as object;
    const modules = instance[MODULES];
    if (rule.catchUpMs !== undefined && !hasTimetable(method))
      throw new LockConfigError(
        `${this.operationOf(instance)}: catchUpMs needs @Cron with an expression, such as '0 3 * * *'`,
      );
    const { missed, runner, ticks } = this.keepersOf(instance, rule);
    const { runtime } = runner;
    ticks.startedAt = Date.now();
    if (modules === undefined || !hasTimetable(method) || isMock(rule.locksOf(instance))) return;
    const whenActive = async (): Promise<void> => {
      for (
        let waitMs = 100;
        await sleep(runtime, waitMs, runtime.closingSignal);
        waitMs = Math.min(2 * waitMs, LATE_MS)
      ) {
        const timetable = activeTimetable(method, modules);
        if (timetable !== undefined) return missed.start(timetable);
      }
    };
    runtime.runDetached(whenActive).catch(runner.job.log);
  }

  /** A subclass may override the method and add the schedule. */
  private warnIfNotScheduled(
    operation: string,
    objects: readonly object[],
    modules: ModulesContainer | undefined,
  ): void {
    if (!objects.some((each) => hasSchedule(Reflect.get(each, this.name)))) {
      logger.warn(
        `${operation} has @OnOneInstance, but no schedule, so each call runs. Add @Cron, @Interval or @Timeout.`,
      );
    } else if (modules !== undefined && schedulerRegistriesIn(modules).length === 0) {
      logger.warn(`${operation} has a schedule, but never runs. Import ScheduleModule.forRoot() of @nestjs/schedule.`);
    }
  }

  /** The tick is taken first. A replica that loses it must not keep another one from running the job. */
  private async run(instance: Scheduled, args: unknown[]): Promise<unknown> {
    const { oneInstance, withoutOverlapping } = this;
    const body = (): unknown => this.method.apply(instance, args);
    const apart = withoutOverlapping ? () => this.runApart(instance, withoutOverlapping, body) : body;
    if (oneInstance === undefined || isMock(oneInstance.locksOf(instance))) return apart();
    const { runner, ticks } = this.keepersOf(instance, oneInstance);
    const run = currentRun();
    if (run?.runner === runner && run.state === 'calling') {
      run.state = 'running';
      return apart();
    }
    const find = (): Tick | undefined => ticks.present(instance[this.name] as object, instance[MODULES], Date.now());
    // A job that is due while the application starts is called just before it is registered.
    const tick = find() ?? (await Promise.resolve().then(find));
    if (tick === undefined) return apart();
    return (await mayAsk(oneInstance.locksOf(instance))) ? runner.run(tick, apart) : undefined;
  }

  private keepersOf(instance: Scheduled, { catchUpMs, crashRetries = 0, key, locksOf }: JobRule): Keepers {
    const existing = this.keepers.get(instance);
    if (existing !== undefined) return existing;
    const operation = this.operationOf(instance);
    // With the decorators above this one, as the schedule would call it.
    const call = (): unknown => (instance[this.name] as Method).call(instance);
    const log = (error: unknown): void => logger.error(error);
    const [method, modules] = [instance[this.name] as object, instance[MODULES]];
    const isActive = (timetable?: string): boolean => {
      const active = modules && activeTimetable(method, modules);
      return !hasTimetable(method) || (active !== undefined && active.name === (timetable ?? active.name));
    };
    const job = { name: key ?? operation, operation, crashRetries, waitsForCompletion: waitsForCompletion(method) };
    const runner = new TickRunner(locksOf(instance), { ...job, isActive, call, log });
    const missed = new MissedTicks(runner, catchUpMs, (text) => logger.warn(text));
    const keepers = { runner, missed, ticks: new ScheduleTicks(missed) };
    operationsOfJobs.add(operation);
    this.keepers.set(instance, keepers);
    return keepers;
  }

  /** Runs `body` unless an earlier run goes on. Otherwise, it tells since when and where. */
  private async runApart(instance: Scheduled, { key, locksOf }: JobRule, body: () => unknown): Promise<unknown> {
    const locks = locksOf(instance);
    const operation = this.operationOf(instance);
    const job = key ?? operation;
    const current = currentRun();
    const run = current?.runner === this.keepers.get(instance)?.runner ? current : undefined;
    const skip = async (): Promise<void> => {
      const runtime = locks[INTERNALS].runtime;
      if (run !== undefined) run.state = 'skipped';
      const { owner, since } = (await readNote(runtime, job).catch(() => undefined)) ?? {};
      const ranMs = since && Math.max(0, Date.now() - since);
      const plannedAt = run?.plannedAt;
      runtime.events.emit({ type: 'tick', key: job, operation, job, plannedAt, outcome: 'skipped', ranMs, owner });
      const tick = plannedAt === undefined ? '' : ` of ${plannedAt.toISOString()}`;
      const earlier = since === undefined ? 'an earlier run' : `the run of ${new Date(since).toISOString()}`;
      const where = owner === undefined ? '' : ` at ${owner.host} (pid ${owner.pid})`;
      logger.log(
        `Skipped \`${job}\`${tick}, because ${earlier} is still going on${where}${ranMs ? `, for ${duration(ranMs)} now` : ''}.`,
      );
    };
    if (!(await mayAsk(locks))) return undefined;
    operationsOfJobs.add(operation);
    // The run that has died may still hold the key.
    const waitMs = run?.isRepetition ? Infinity : 0;
    return runLocked(
      { locks, keys: [job], options: { operation, waitMs, backendTimeoutMs: LATE_MS }, onBusy: skip },
      body,
    );
  }

  /** Jobs that a class inherits are its own, so the name comes from the class of the instance. */
  private operationOf(instance: object): string {
    return `${instance.constructor.name}.${String(this.name)}`;
  }
}

/** A replica that shuts down asks after the others, if it has not closed by then. But a tick that it has won must run. */
async function mayAsk(locks: LockManager): Promise<boolean> {
  if (!locks.isClosing || LockManager.current() !== undefined) return true;
  await delay(HAND_OVER_MS);
  return !locks.isClosed;
}

/** A test may have put a mock in the place of the lock service. */
function isMock(locks: LockManager): boolean {
  return typeof locks[INTERNALS]?.runtime?.stage !== 'string';
}
