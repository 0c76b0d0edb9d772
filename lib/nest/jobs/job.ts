import { setTimeout as sleep } from 'node:timers/promises';
import { Inject, Logger, Optional } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { checkNames, readKeys } from '../../core/options.js';
import { LockManager } from '../../core/lock-manager.js';
import { runLocked } from '../locked/on-busy.js';
import { problemOf } from '../locked/keys-and-options.js';
import { declareLocked, imitate } from '../locked/metadata.js';
import { DEFAULT_NAME, onStart } from '../service.js';
import { hasSchedule, MAX_LATE_MS, schedulerRegistriesIn, ScheduleTicks, type Tick } from './tick.js';

const MODULES = Symbol.for('nestjs-locked:modules');

/** An instance with a scheduled method. */
type Scheduled = object & { readonly [MODULES]?: ModulesContainer } & Readonly<Record<string | symbol, unknown>>;
type Method = (this: object, ...args: unknown[]) => unknown;

/** Options of `@OnOneInstance` and `@WithoutOverlapping`. */
export interface JobOptions {
  /** Name of the job, the same in all replicas. Jobs with one name count as one. Default: class and method. */
  readonly key?: string | undefined;
  /** Name of the LockModule whose locks are used. Default: `'default'`. */
  readonly service?: string | undefined;
}

const OPTIONS: Record<keyof JobOptions, true> = { key: true, service: true };

/** One rule of a job, with the lock that it uses. */
interface JobRule {
  readonly key: string | undefined;
  readonly locksOf: (instance: unknown) => LockManager;
}

/** How long a replica that shuts down leaves a tick to the others, in milliseconds. */
const HAND_OVER_MS = 1_000;

const logger = new Logger('LockModule');

/**
 * The methods of jobs that have asked for a lock, such as `'Reports.send'`. By them, metrics tell a skipped job from
 * contention.
 */
export const sitesOfJobs = new Set<string>();

/** The jobs by their methods, as the classes have them. */
const jobs = new WeakMap<object, ScheduledJob>();

/** Fits methods that return nothing or a promise. */
type JobDecorator = <Method extends (...args: never[]) => PromiseLike<unknown> | void>(
  target: object,
  name: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void;

/**
 * Runs each tick of a scheduled method on one replica. Put it above or below `@Cron`, `@Interval` or `@Timeout`:
 *
 * ```ts
 * @Cron('0 7 * * *')
 * @OnOneInstance()
 * async sendReports() { … }
 * ```
 *
 * Each time the job is due, every replica asks for the lock of that time, and the first one runs the job. A replica that is
 * busy, or gets no answer from the backend, asks for up to 30 seconds. Then it logs the error. If a replica crashes, only
 * the run that it had started is lost. `@Timeout` runs once for all replicas that start within 30 seconds.
 *
 * Without a schedule decorator, each call runs. Runs may overlap, unless you add `@WithoutOverlapping()`.
 *
 * What it cannot promise: a time at which no replica was running is not made up for. A replica that is more than 30 seconds
 * late just before the method begins skips the run, although it may be the one that got the lock. The job may run twice if
 * the clocks of the replicas differ by more than 30 seconds, or if the backend loses its locks.
 *
 * @throws LockConfigError at start-up if there is no LockModule, if an option is wrong, or if two classes have a job with
 * the same name and no `key`.
 */
export function OnOneInstance(options: JobOptions = {}): JobDecorator {
  return withRule('oneInstance', options);
}

/**
 * Skips a tick of a scheduled method while an earlier run goes on, on any replica. Put it above or below `@Cron` or
 * `@Interval`. Alone, it does not choose a replica: add `@OnOneInstance()` if each tick should run only once.
 *
 * After a crash, ticks are skipped until the lease of the dead replica has expired, because the
 * others cannot know whether it still runs.
 *
 * @throws LockConfigError at start-up, as `@OnOneInstance`.
 */
export function WithoutOverlapping(options: JobOptions = {}): JobDecorator {
  return withRule('withoutOverlapping', options);
}

function withRule(rule: 'oneInstance' | 'withoutOverlapping', options: JobOptions): JobDecorator {
  return (target, name, descriptor) => {
    ScheduledJob.of(target, name, descriptor).add(rule, target, descriptor.value!, options);
  };
}

/** A scheduled method with `@OnOneInstance`, `@WithoutOverlapping` or both. */
export class ScheduledJob {
  private oneInstance: JobRule | undefined;
  private withoutOverlapping: JobRule | undefined;
  private readonly ticks = new WeakMap<object, ScheduleTicks>();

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
  add(rule: 'oneInstance' | 'withoutOverlapping', target: object, method: object, options: JobOptions): void {
    const { key, service = DEFAULT_NAME } = options;
    const site = this.siteOf(target);
    const problem = problemOf(site, () => {
      checkNames(options, OPTIONS);
      if (key !== undefined) readKeys(key);
    });
    declareLocked(target, { name: this.name, site, method, service, isNamedByClass: key === undefined, problem });
    const locksOf = onStart(target, service, site, (instance) => {
      this.ticksOf(instance).startedAt = Date.now();
      if (rule === 'oneInstance') this.warnIfNotScheduled(site, [target, instance], (instance as Scheduled)[MODULES]);
    });
    this[rule] = { key, locksOf };
  }

  /** A subclass may override the method and add the schedule. */
  private warnIfNotScheduled(site: string, objects: readonly object[], modules: ModulesContainer | undefined): void {
    if (!objects.some((each) => hasSchedule(Reflect.get(each, this.name)))) {
      logger.warn(`${site} has @OnOneInstance, but no schedule, so each call runs. Add @Cron, @Interval or @Timeout.`);
    } else if (modules !== undefined && schedulerRegistriesIn(modules).length === 0) {
      logger.warn(`${site} has a schedule, but never runs. Import ScheduleModule.forRoot() of @nestjs/schedule.`);
    }
  }

  /** The tick is taken first. A replica that loses it must not keep another one from running the job. */
  private async run(instance: Scheduled, args: unknown[]): Promise<unknown> {
    const { oneInstance, withoutOverlapping } = this;
    const body = (): unknown => this.method.apply(instance, args);
    const apart = withoutOverlapping ? () => this.unlessLocked(instance, withoutOverlapping, '', 0, body) : body;
    const tick = oneInstance && (await this.presentTick(instance));
    if (tick === undefined) return apart();
    const inTime = (run: () => unknown): unknown => {
      if (Date.now() - tick.dueAt <= MAX_LATE_MS) return run();
      const job = oneInstance!.key ?? this.siteOf(instance);
      logger.warn(`Skipped ${job}@${tick.name}, because this replica is late, and another one may have run it.`);
      return undefined;
    };
    // This replica may have been busy or paused until it got the lock.
    const once = () => this.unlessLocked(instance, oneInstance!, `@${tick.name}`, tick.keptMs, () => inTime(apart));
    return inTime(once);
  }

  /** Returns undefined if the schedule does not make this call. */
  private async presentTick(instance: Scheduled): Promise<Tick | undefined> {
    const find = (): Tick | undefined =>
      this.ticksOf(instance).present(instance[this.name] as object, instance[MODULES], Date.now());
    const tick = find();
    if (tick !== undefined) return tick;
    // A job that is due while the application starts is called just before it is registered.
    await Promise.resolve();
    return find();
  }

  private ticksOf(instance: object): ScheduleTicks {
    const ticks = this.ticks.get(instance) ?? new ScheduleTicks();
    this.ticks.set(instance, ticks);
    return ticks;
  }

  private async unlessLocked(
    instance: Scheduled,
    { key, locksOf }: JobRule,
    suffix: string,
    keptMs: number,
    body: () => unknown,
  ): Promise<unknown> {
    const locks = locksOf(instance);
    // A replica that shuts down asks after the others. But a tick that it has won must run.
    if (locks.isClosing && LockManager.current() === undefined) {
      await sleep(HAND_OVER_MS);
      if (locks.isClosed) return undefined;
    }
    // Longer than the tick is kept, so that a short job needs no renewal.
    const kept = keptMs > 0 && { minHoldMs: keptMs, leaseMs: keptMs * 1.25 };
    const site = this.siteOf(instance);
    sitesOfJobs.add(site);
    const options = { site, waitMs: 0, answerWithinMs: MAX_LATE_MS, ...kept };
    return runLocked({ locks, keys: [(key ?? site) + suffix], options, onBusy: 'skip' }, body);
  }

  /** Jobs that a class inherits are its own, so the name comes from the class of the instance. */
  private siteOf(instance: object): string {
    return `${instance.constructor.name}.${String(this.name)}`;
  }
}
