import { Logger } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { INTERNALS } from '../core/internals.js';
import type { LockManager } from '../core/lock-manager.js';
import { validateOptions } from '../core/utils/validate-options.js';
import { getModules, watchInstances } from '../discovery/watch-instances.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { addLockDeclaration } from '../invocation/locked-metadata.util.js';
import { injectLockService } from '../invocation/inject-lock-service.util.js';
import { captureConfigError } from '../invocation/resolve-invocation.js';
import { copyMethodMetadata } from '../invocation/wrap-method.util.js';
import { DEFAULT_MODULE_NAME } from '../lock.constants.js';
import { createKeyResolver } from './create-key-resolver.js';
import type { OnOneInstanceOptions } from './job-options.interface.js';
import { ON_ONE_INSTANCE_RULES, validateJobName, WITHOUT_OVERLAPPING_RULES } from './job-options.js';
import { JobScheduler } from './job-scheduler.js';
import type { JobTiming } from './job-definition.interface.js';
import { getCurrentRun, type Job, type Run } from './job.js';
import { isMock, OverlapGuard } from './overlap-guard.js';
import {
  hasSchedule,
  hasCronExpression,
  findSchedulerRegistries,
  ScheduleAdapter,
  waitsForCompletion,
} from './schedule.adapter.js';

/** A provider instance that has a scheduled method. */
type ScheduledInstance = Readonly<Record<string | symbol, unknown>>;
type Method = (this: object, ...args: unknown[]) => unknown;

const OPTION_RULES = { withoutOverlapping: WITHOUT_OVERLAPPING_RULES, oneInstance: ON_ONE_INSTANCE_RULES };
type DecoratorName = keyof typeof OPTION_RULES;

/** The options of one `@OnOneInstance` or `@WithoutOverlapping` decorator, and how it reads an instance. */
interface DecoratorConfig extends OnOneInstanceOptions<never> {
  readonly getLockManager: (instance: unknown) => LockManager;
  readonly getKey: (instance: object) => string;
}

/** The state of one method with `@OnOneInstance` on one provider instance. */
interface JobState {
  readonly adapter: ScheduleAdapter;
  /** Returns the job that JobScheduler runs for the method, and starts it if necessary. */
  readonly register: (timing: JobTiming) => Job;
  /** The last result of `register`. */
  job?: Job;
}

const logger = new Logger('LockModule');

/** The job of each wrapped method, keyed by the wrapper, so that both decorators on one method share the job. */
const jobsByMethod = new WeakMap<object, ScheduledJob>();

/** A decorator for methods that return nothing or a promise. */
export type JobDecorator = <Method extends (...args: never[]) => PromiseLike<unknown> | void>(
  target: object,
  name: string | symbol,
  descriptor: TypedPropertyDescriptor<Method>,
) => void;

/**
 * Returns the planned time of the current tick, inside a method with `@OnOneInstance` or a handler of JobScheduler, and
 * in any code that they call. A tick may run late, so use this time instead of `new Date()` to choose the work.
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
export function createJobDecorator(decorator: DecoratorName, options: OnOneInstanceOptions<never>): JobDecorator {
  return (target, name, descriptor) => {
    ScheduledJob.getOrCreate(target, name, descriptor).addDecorator(decorator, target, descriptor.value!, options);
  };
}

/**
 * A scheduled method with `@OnOneInstance`, `@WithoutOverlapping` or both. JobScheduler runs its ticks, and this
 * class passes the calls of `@nestjs/schedule` on to it.
 *
 * @internal
 */
export class ScheduledJob {
  private oneInstance: DecoratorConfig | undefined;
  private withoutOverlapping: DecoratorConfig | undefined;
  private readonly stateByInstance = new WeakMap<object, JobState>();
  private readonly guardByInstance = new WeakMap<object, OverlapGuard>();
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
  addDecorator(decorator: DecoratorName, target: object, method: object, options: OnOneInstanceOptions<never>): void {
    const { key, service = DEFAULT_MODULE_NAME } = options;
    const operation = this.getOperation(target);
    const configError = captureConfigError(operation, () => validateOptions(options, OPTION_RULES[decorator]));
    const resolveKey = key === undefined ? (instance: object) => this.getOperation(instance) : createKeyResolver(key);
    const getKey = (instance: object): string => {
      const name = resolveKey(instance);
      validateJobName(name);
      return name;
    };
    const config = { ...options, getKey, getLockManager: injectLockService(target, service, operation) };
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
      configError:
        configError ??
        (typeof key === 'string' ? captureConfigError(operation, () => validateJobName(key)) : undefined),
      getKey,
      isNamedByClass: key === undefined,
      ...(decorator === 'oneInstance' && { isOnOneInstance: true, start }),
    });
  }

  /**
   * Registers the job with JobScheduler, so that it catches up on missed ticks and notices crashed runs.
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
    const locks = config.getLockManager(instance);
    if (modules === undefined || isMock(locks)) return;
    const state = this.getState(instance, config, modules);
    state.adapter.watchTimeout(locks[INTERNALS].runtime.closingSignal);
    const timing = state.adapter.getTiming();
    if (timing !== undefined) state.job ??= state.register(timing);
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
    const config = this.oneInstance;
    const modules = getModules(instance);
    const body = (): Promise<unknown> => this.callMethod(instance, args);
    if (config === undefined || !this.isScheduled(instance, modules) || isMock(config.getLockManager(instance)))
      return body();
    const run = this.getOwnRun(instance);
    // The job itself is calling the method for a catch-up or a retry, and already holds the lock of the tick.
    if (run?.state === 'dispatching') {
      run.state = 'running';
      return body();
    }
    const state = this.getState(instance, config, modules);
    const resolveCall = () => state.adapter.resolveCall(Date.now());
    // If a job is due during startup, the scheduler calls the method just before it registers the job. So try again one
    // microtask later.
    const call = resolveCall() ?? (await Promise.resolve().then(resolveCall));
    if (call === undefined) return body();
    state.job = state.register(call.timing);
    return state.job.handleScheduledCall(body, call.plannedAt);
  }

  /** Returns false for an instance of a unit test, which has neither been started nor has a scheduler. */
  private isScheduled(instance: object, modules: ModulesContainer | undefined): modules is ModulesContainer {
    return (
      modules !== undefined && (this.startedInstances.has(instance) || findSchedulerRegistries(modules).length > 0)
    );
  }

  /** Calls the method, unless `@WithoutOverlapping` skips the call. */
  private async callMethod(instance: ScheduledInstance, args: unknown[]): Promise<unknown> {
    const config = this.withoutOverlapping;
    const body = (): unknown => this.method.apply(instance, args);
    if (config === undefined) return body();
    const guard =
      this.guardByInstance.get(instance) ??
      new OverlapGuard(config.getLockManager(instance), config.getKey(instance), this.getOperation(instance));
    this.guardByInstance.set(instance, guard);
    return guard.run(body, this.getOwnRun(instance));
  }

  /** Returns the current run, unless it is that of another job which calls this method. */
  private getOwnRun(instance: object): Run | undefined {
    const run = getCurrentRun();
    return run?.job === this.stateByInstance.get(instance)?.job ? run : undefined;
  }

  private getState(instance: ScheduledInstance, config: DecoratorConfig, modules: ModulesContainer): JobState {
    const existing = this.stateByInstance.get(instance);
    if (existing !== undefined) return existing;
    const method = instance[this.name] as Method;
    const register = (timing: JobTiming): Job =>
      JobScheduler.of(modules).register(config.getLockManager(instance), {
        name: config.getKey(instance),
        operation: this.getOperation(instance),
        timing,
        catchUpMs: config.catchUpMs,
        crashRetries: config.crashRetries ?? 0,
        waitsForCompletion: waitsForCompletion(method),
        // Call the method through the instance, as the scheduler does, so that the decorators above this one apply.
        call: () => (instance[this.name] as Method).call(instance),
      });
    const state = { adapter: new ScheduleAdapter(method, modules), register };
    this.stateByInstance.set(instance, state);
    return state;
  }

  /**
   * Returns the operation name, such as `'Reports.send'`. It uses the class of the instance, so that each subclass that
   * inherits the method has a separate job.
   */
  private getOperation(instance: object): string {
    return `${instance.constructor.name}.${String(this.name)}`;
  }
}
