import { setTimeout as delay } from 'node:timers/promises';
import { Logger } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { INTERNALS } from '../core/internals.js';
import { normalizeKeys } from '../core/keys.js';
import { LockManager } from '../core/lock-manager.js';
import { sleep } from '../core/utils/sleep.js';
import { assertKnownOptions } from '../core/utils/validate-options.js';
import { getModules, watchInstances } from '../discovery/watch-instances.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { formatDuration, formatValue } from '../errors/messages.js';
import { addLockDeclaration } from '../invocation/locked-metadata.util.js';
import { injectLockService } from '../invocation/inject-lock-service.util.js';
import { captureConfigError } from '../invocation/resolve-invocation.js';
import { runLocked } from '../invocation/run-locked.js';
import { copyMethodMetadata } from '../invocation/wrap-method.util.js';
import { DEFAULT_MODULE_NAME } from '../lock.constants.js';
import { MAX_CATCH_UP_MS, MissedTickDetector } from './missed-tick-detector.js';
import { readFirstClaim } from './job-history.js';
import type { JobOptions, OnOneInstanceOptions } from './job-options.interface.js';
import { getCurrentRun, GRACE_PERIOD_MS, type Tick, JobRunner } from './job-runner.js';
import {
  findActiveSchedule,
  hasSchedule,
  hasCronExpression,
  findSchedulerRegistries,
  ScheduleAdapter,
  waitsForCompletion,
} from './schedule.adapter.js';

/** A provider instance that has a scheduled method. */
type ScheduledInstance = Readonly<Record<string | symbol, unknown>>;
type Method = (this: object, ...args: unknown[]) => unknown;

const JOB_OPTIONS: Record<keyof JobOptions, true> = { key: true, service: true };
const KNOWN_OPTIONS = {
  withoutOverlapping: JOB_OPTIONS,
  oneInstance: { ...JOB_OPTIONS, catchUpMs: true, crashRetries: true } satisfies Record<
    keyof OnOneInstanceOptions,
    true
  >,
};
type DecoratorName = keyof typeof KNOWN_OPTIONS;

/** The options of one `@OnOneInstance` or `@WithoutOverlapping` decorator, and the accessor for its lock service. */
interface DecoratorConfig extends OnOneInstanceOptions {
  readonly getLockManager: (instance: unknown) => LockManager;
}

/** The state of one scheduled method on one provider instance. */
interface JobState {
  readonly runner: JobRunner;
  readonly missedTickDetector: MissedTickDetector;
  readonly adapter: ScheduleAdapter;
}

/**
 * How long a replica that is shutting down waits before it competes for a tick, so that another replica gets the tick.
 */
const SHUTDOWN_DELAY_MS = 1_000;

const logger = new Logger('LockModule');

/**
 * The operation names of the scheduled methods that use a lock, such as `'Reports.send'`. The metrics use this set to
 * distinguish a skipped job from lock contention.
 *
 * @internal
 */
export const jobOperations = new Set<string>();

/** The job of each wrapped method, keyed by the wrapper, so that both decorators on one method share the job. */
const jobsByMethod = new WeakMap<object, ScheduledJob>();

/** A decorator for methods that return nothing or a promise. */
export type JobDecorator = <Method extends (...args: never[]) => PromiseLike<unknown> | void>(
  target: object,
  name: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void;

/**
 * Returns the planned time of the current tick, inside a method with `@OnOneInstance` and in any code that it calls. A
 * tick may run late, so use this time instead of `new Date()` to decide which work to do.
 *
 * Returns undefined outside of a tick, for example when your own code calls a `@Cron` method.
 */
export function currentTick(): Date | undefined {
  return getCurrentRun()?.plannedAt;
}

/**
 * Creates the `@OnOneInstance` or `@WithoutOverlapping` decorator.
 *
 * @internal
 */
export function createJobDecorator(decorator: DecoratorName, options: OnOneInstanceOptions): JobDecorator {
  return (target, name, descriptor) => {
    ScheduledJob.getOrCreate(target, name, descriptor).addDecorator(decorator, target, descriptor.value!, options);
  };
}

/** @throws LockConfigError if an option is unknown or invalid. */
function validateOptions(decorator: DecoratorName, options: OnOneInstanceOptions): void {
  const { key, catchUpMs = 0, crashRetries = 0 } = options;
  assertKnownOptions(options, KNOWN_OPTIONS[decorator]);
  if (key !== undefined) normalizeKeys(key);
  if (typeof catchUpMs !== 'number' || !(catchUpMs >= 0 && catchUpMs <= MAX_CATCH_UP_MS))
    throw new LockConfigError(
      `catchUpMs must be from 0 to ${MAX_CATCH_UP_MS} milliseconds (7 days), not ${formatValue(catchUpMs)}`,
    );
  if (!Number.isSafeInteger(crashRetries) || crashRetries < 0)
    throw new LockConfigError(`crashRetries must be a whole number from 0, not ${formatValue(crashRetries)}`);
}

/**
 * A scheduled method with `@OnOneInstance`, `@WithoutOverlapping` or both.
 *
 * @internal
 */
export class ScheduledJob {
  private oneInstance: DecoratorConfig | undefined;
  private withoutOverlapping: DecoratorConfig | undefined;
  private readonly stateByInstance = new WeakMap<object, JobState>();
  private readonly startedInstances = new WeakSet<object>();

  /**
   * Returns the job of a method. The first call creates the job, and replaces the method with a wrapper that runs it.
   */
  static getOrCreate(target: object, name: string | symbol, descriptor: PropertyDescriptor): ScheduledJob {
    const method = descriptor.value as Method;
    const existing = jobsByMethod.get(method);
    if (existing !== undefined) return existing;
    const job = new ScheduledJob(name, method);
    const wrapper = async function (this: ScheduledInstance, ...args: unknown[]): Promise<unknown> {
      return job.run(this, args);
    };
    copyMethodMetadata(wrapper, method);
    jobsByMethod.set(wrapper, job);
    descriptor.value = wrapper;
    watchInstances(target);
    return job;
  }

  private constructor(
    private readonly name: string | symbol,
    private readonly method: Method,
  ) {}

  /** Applies one of the two decorators to the job. Invalid options are reported when the application starts. */
  addDecorator(decorator: DecoratorName, target: object, method: object, options: OnOneInstanceOptions): void {
    const { key, service = DEFAULT_MODULE_NAME } = options;
    const operation = this.getOperation(target);
    const configError = captureConfigError(operation, () => validateOptions(decorator, options));
    const config = { ...options, getLockManager: injectLockService(target, service, operation) };
    this[decorator] = config;
    const start = (instance: object): void => {
      if (this.startedInstances.has(instance)) return;
      this.startedInstances.add(instance);
      this.warnIfNotScheduled(operation, [target, instance], getModules(instance));
      this.start(instance as ScheduledInstance, config);
    };
    addLockDeclaration(target, {
      kind: 'job',
      name: this.name,
      operation,
      method,
      service,
      configError,
      isNamedByClass: key === undefined,
      ...(decorator === 'oneInstance' && { needsScheduledTimes: true, start }),
    });
  }

  /**
   * Starts the detection of missed ticks as soon as the scheduler has started the cron job.
   *
   * @throws LockConfigError if `catchUpMs` is set on a method without a cron expression.
   */
  private start(instance: ScheduledInstance, config: DecoratorConfig): void {
    const method = instance[this.name] as object;
    const modules = getModules(instance);
    if (config.catchUpMs !== undefined && !hasCronExpression(method))
      throw new LockConfigError(
        `${this.getOperation(instance)}: catchUpMs needs @Cron with an expression, such as '0 3 * * *'`,
      );
    if (isMock(config.getLockManager(instance))) return;
    // The scheduler starts its timers earlier, so a `@Timeout` may have fired during a slow bootstrap hook.
    const hasBeenCalled = this.stateByInstance.has(instance);
    const { missedTickDetector, runner, adapter } = this.getState(instance, config);
    const { runtime } = runner;
    if (!hasBeenCalled) adapter.startedAt = Date.now();
    if (modules === undefined || !hasCronExpression(method)) return;
    const startWhenActive = async (): Promise<void> => {
      for (
        let waitMs = 100;
        await sleep(runtime, waitMs, runtime.closingSignal);
        waitMs = Math.min(2 * waitMs, GRACE_PERIOD_MS)
      ) {
        const schedule = findActiveSchedule(method, modules);
        if (schedule !== undefined) return missedTickDetector.start(schedule);
      }
    };
    runtime.runDetached(startWhenActive).catch(runner.job.log);
  }

  /**
   * Logs a warning if the scheduler will never call the method.
   *
   * @param objects The prototype that declares the method, and the instance. Both are checked, because a subclass may
   * override the method and add the schedule.
   */
  private warnIfNotScheduled(
    operation: string,
    objects: readonly object[],
    modules: ModulesContainer | undefined,
  ): void {
    if (!objects.some((target) => hasSchedule(Reflect.get(target, this.name)))) {
      logger.warn(
        `${operation} has @OnOneInstance, but no schedule, so each call runs. Add @Cron, @Interval or @Timeout.`,
      );
    } else if (modules !== undefined && findSchedulerRegistries(modules).length === 0) {
      logger.warn(`${operation} has a schedule, but never runs. Import ScheduleModule.forRoot() of @nestjs/schedule.`);
    }
  }

  /**
   * Handles a call of the method. Acquires the lock of the tick before the lock of `@WithoutOverlapping`, so that a
   * replica that does not get the tick cannot block the replica that does.
   */
  private async run(instance: ScheduledInstance, args: unknown[]): Promise<unknown> {
    const { oneInstance, withoutOverlapping } = this;
    const body = (): unknown => this.method.apply(instance, args);
    const guardedBody = withoutOverlapping ? () => this.runWithoutOverlap(instance, withoutOverlapping, body) : body;
    if (oneInstance === undefined || isMock(oneInstance.getLockManager(instance))) return guardedBody();
    const { runner, adapter } = this.getState(instance, oneInstance);
    const run = getCurrentRun();
    // The runner itself is calling the method for a catch-up or a retry, and already holds the lock of the tick.
    if (run?.runner === runner && run.state === 'calling') {
      run.state = 'running';
      return guardedBody();
    }
    const resolveTick = (): Tick | undefined =>
      adapter.resolveTick(instance[this.name] as object, getModules(instance), Date.now());
    // If a job is due during startup, the scheduler calls the method just before it registers the job. So try again one
    // microtask later.
    const tick = resolveTick() ?? (await Promise.resolve().then(resolveTick));
    if (tick === undefined) return guardedBody();
    return (await shouldCompete(oneInstance.getLockManager(instance))) ? runner.run(tick, guardedBody) : undefined;
  }

  private getState(
    instance: ScheduledInstance,
    { catchUpMs, crashRetries = 0, key, getLockManager }: DecoratorConfig,
  ): JobState {
    const existing = this.stateByInstance.get(instance);
    if (existing !== undefined) return existing;
    const operation = this.getOperation(instance);
    // Call the method through the instance, as the scheduler does, so that the decorators above this one also apply.
    const call = (): unknown => (instance[this.name] as Method).call(instance);
    const log = (error: unknown): void => logger.error(error);
    const [method, modules] = [instance[this.name] as object, getModules(instance)];
    const isActive = (scheduleName?: string): boolean => {
      const schedule = modules && findActiveSchedule(method, modules);
      return (
        !hasCronExpression(method) || (schedule !== undefined && schedule.name === (scheduleName ?? schedule.name))
      );
    };
    const job = { name: key ?? operation, operation, crashRetries, waitsForCompletion: waitsForCompletion(method) };
    const runner = new JobRunner(getLockManager(instance), { ...job, isActive, call, log });
    const missedTickDetector = new MissedTickDetector(runner, catchUpMs, (message) => logger.warn(message));
    const state = { runner, missedTickDetector, adapter: new ScheduleAdapter(missedTickDetector) };
    jobOperations.add(operation);
    this.stateByInstance.set(instance, state);
    return state;
  }

  /**
   * Runs `body` unless an earlier run is still in progress. In that case, reports the start time and the host of the
   * earlier run, in the log and in a `'tick'` event.
   */
  private async runWithoutOverlap(
    instance: ScheduledInstance,
    { key, getLockManager }: DecoratorConfig,
    body: () => unknown,
  ): Promise<unknown> {
    const locks = getLockManager(instance);
    const operation = this.getOperation(instance);
    const job = key ?? operation;
    // A mock has no events, and does not know whether the application is shutting down.
    if (isMock(locks))
      return runLocked({ locks, keys: [job], options: { operation, waitMs: 0 }, onBusy: 'skip' }, body);
    const currentRun = getCurrentRun();
    const run = currentRun?.runner === this.stateByInstance.get(instance)?.runner ? currentRun : undefined;
    const reportSkip = async (): Promise<void> => {
      const runtime = locks[INTERNALS].runtime;
      if (run !== undefined) run.state = 'skipped';
      const { owner, since } = (await readFirstClaim(runtime, job).catch(() => undefined)) ?? {};
      const ranMs = since && Math.max(0, Date.now() - since);
      const plannedAt = run?.plannedAt;
      runtime.events.emit({ type: 'tick', key: job, operation, job, plannedAt, outcome: 'skipped', ranMs, owner });
      const tickText = plannedAt === undefined ? '' : ` of ${plannedAt.toISOString()}`;
      const earlierRunText = since === undefined ? 'an earlier run' : `the run of ${new Date(since).toISOString()}`;
      const locationText = owner === undefined ? '' : ` at ${owner.host} (pid ${owner.pid})`;
      const durationText = ranMs ? `, for ${formatDuration(ranMs)} now` : '';
      logger.log(
        `Skipped \`${job}\`${tickText}, because ${earlierRunText} is still going on${locationText}${durationText}.`,
      );
    };
    if (!(await shouldCompete(locks))) return undefined;
    jobOperations.add(operation);
    // A retry waits for the lock, because the crashed run may hold it until its lease expires.
    const waitMs = run?.isRetry ? Infinity : 0;
    return runLocked(
      { locks, keys: [job], options: { operation, waitMs, backendTimeoutMs: GRACE_PERIOD_MS }, onBusy: reportSkip },
      body,
    );
  }

  /**
   * Returns the operation name, such as `'Reports.send'`. It uses the class of the instance, so that each subclass that
   * inherits the method has a separate job.
   */
  private getOperation(instance: object): string {
    return `${instance.constructor.name}.${String(this.name)}`;
  }
}

/**
 * Returns whether this replica should try to acquire the lock of a job. During shutdown, first waits one second so that
 * another replica gets the tick, and returns false if the lock service has closed meanwhile. As an exception, does not
 * wait if the call already holds a lock, because a tick that this replica has won must run.
 */
async function shouldCompete(locks: LockManager): Promise<boolean> {
  if (!locks.isClosing || LockManager.current() !== undefined) return true;
  await delay(SHUTDOWN_DELAY_MS);
  return !locks.isClosed;
}

/** Returns whether a test has replaced the lock service with a mock. */
function isMock(locks: LockManager): boolean {
  return typeof locks[INTERNALS]?.runtime?.stage !== 'string';
}
