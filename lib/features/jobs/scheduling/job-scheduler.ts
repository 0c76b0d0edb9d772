import type { ModulesContainer } from '@nestjs/core';
import { createOptionsOrderError } from '../../../core/api/resolve-callback-arguments.js';
import type { LockManager } from '../../../core/lock-manager.js';
import { getLockModules } from '../../../discovery/get-lock-modules.util.js';
import { runsBackgroundTasks } from '../../../discovery/runs-background-tasks.js';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import { formatValue } from '../../../errors/messages.js';
import { formatModuleImport } from '../../../invocation/inject-lock-service.util.js';
import { MockSubstitute } from '../../../invocation/mock-substitute.js';
import { DEFAULT_MODULE_NAME } from '../../../lock.constants.js';
import { createInvalidOptionError, validateOptions } from '../../../utils/validate-options.js';
import type { JobTiming } from '../engine/job-definition.interface.js';
import { getCurrentRun, type Job } from '../engine/job.js';
import { parseCronExpression } from '../interop/cron.adapter.js';
import { SCHEDULER_OPERATION } from '../records/job-operations.js';
import type { CronSchedule } from '../schedules/cron-schedule.js';
import type { ScheduledJobOptions } from './job-options.interface.js';
import { SCHEDULED_JOB_RULES, validateJobKey } from './job-options.js';
import { OverlapGuard } from './overlap-guard.js';
import { startJob } from './start-job.js';

const schedulers = new WeakMap<ModulesContainer, JobScheduler>();

/** A job that was added with `set`. */
interface RuntimeJob {
  readonly key: string;
  /** The schedule of the cron expression, or the time of a job that runs once. */
  readonly schedule: CronSchedule | number;
  readonly settings: JobSettings;
  /** See `getFingerprint`. */
  readonly fingerprint: string;
  handler: () => unknown;
  /** Undefined until the job has started. */
  job?: Job | undefined;
}

/** The options of `set` other than the schedule, with their defaults. */
interface JobSettings {
  readonly service: string;
  readonly catchUpMs: number | undefined;
  readonly withoutOverlapping: boolean;
}

/**
 * Adds, changes and removes jobs whose schedule is known only at run time. Each tick runs on one replica, with the same
 * guarantees, `currentTick()` and history as a method with `@OnOneInstance`. LockModule provides this class:
 *
 * ```ts
 * async onModuleInit(): Promise<void> {
 *   await this.scheduler.set('report', { cron: this.config.getOrThrow('REPORT_CRON') }, () => this.send());
 * }
 * ```
 *
 * A call affects only this replica, so make the same calls on every replica. Calls for one key take effect in the
 * order in which they were made. Cron expressions need the package `cron`, but not ScheduleModule.
 *
 * @experimental A minor version may change this API.
 */
export class JobScheduler {
  private readonly runtimeJobs = new Map<string, RuntimeJob>();
  /** The last pending call of `set` or `remove` for each key. */
  private readonly pendingCalls = new Map<string, Promise<unknown>>();
  /** The keys of the jobs with `@OnOneInstance`. It is undefined until the application has started. */
  private decoratedKeys: ReadonlySet<string> | undefined;
  private isShuttingDown = false;

  /**
   * Returns the scheduler of an application. All of its LockModules share it.
   *
   * @internal
   */
  static of(modules: ModulesContainer): JobScheduler {
    const scheduler = schedulers.get(modules) ?? new JobScheduler(modules);
    schedulers.set(modules, scheduler);
    return scheduler;
  }

  /** @internal */
  constructor(private readonly modules: ModulesContainer) {}

  /**
   * Adds a job, or replaces the job with this key. If the schedule is unchanged, no tick is lost or repeated. A job
   * that is set during startup starts after all `onApplicationBootstrap` hooks. An error of the handler is logged.
   * A date that has passed runs if it is within `catchUpMs`. Otherwise it is reported as missed, once.
   *
   * @param key The key of the job, which must be the same in all replicas. At most 800 bytes.
   * @throws LockConfigError if an argument is invalid, if `cron` is not installed, if no LockModule has the name in
   * `service`, or if a method with `@OnOneInstance` has this key. An existing job is then left as it is.
   */
  async set(key: string, options: ScheduledJobOptions, handler: () => unknown): Promise<void> {
    if (typeof options === 'function') throw createOptionsOrderError('JobScheduler.set');
    // The options are copied, because the caller may change them before this call has its turn.
    const copiedOptions = { ...options };
    return this.runInOrder('set', key, async () => {
      validateArguments(key, copiedOptions, handler);
      // An unchanged job keeps running, so that it still notices a crash if the application sets it every few seconds.
      // Its expression is not parsed again, because that is slow.
      const existing = this.runtimeJobs.get(key);
      if (existing?.fingerprint === getFingerprint(copiedOptions)) {
        existing.handler = handler;
        return;
      }
      const next = await createRuntimeJob(key, copiedOptions, handler);
      this.assertNotDecorated(key);
      this.findLockService(next.settings.service);
      const previous = this.runtimeJobs.get(key);
      if (previous?.job !== undefined)
        await this.stop(previous.job, previous.settings.service !== next.settings.service);
      this.runtimeJobs.set(key, next);
      if (this.decoratedKeys !== undefined) this.startRuntimeJob(next);
    });
  }

  /**
   * Removes a job from this replica. A run that is in progress continues. Resolves to false if there is no such job.
   * The job's record notes the removal, so the job is no longer reported as overdue, and no tick is caught up later.
   *
   * @throws LockConfigError if a method with `@OnOneInstance` has this key.
   */
  async remove(key: string): Promise<boolean> {
    return this.runInOrder('remove', key, async () => {
      this.assertNotDecorated(key);
      const { job } = this.runtimeJobs.get(key) ?? {};
      const hasExisted = this.runtimeJobs.delete(key);
      if (job !== undefined) await this.stop(job, true);
      return hasExisted;
    });
  }

  /**
   * Returns the keys of the jobs that were added with `set` on this replica. A job with a date is listed until its
   * tick has been missed, or a few seconds after its run has ended on any replica.
   */
  list(): readonly string[] {
    return [...this.runtimeJobs.keys()];
  }

  /**
   * Starts the jobs that were set during startup.
   *
   * @throws LockConfigError if one of them has the key of a method with `@OnOneInstance`.
   * @internal
   */
  start(decoratedKeys: ReadonlySet<string>): void {
    this.decoratedKeys = decoratedKeys;
    for (const key of this.runtimeJobs.keys()) this.assertNotDecorated(key);
    for (const job of this.runtimeJobs.values()) this.startRuntimeJob(job);
  }

  /**
   * Notes that the application is shutting down. A job that is removed from now on keeps its schedule in its record, so
   * that the ticks until the restart are caught up or reported.
   *
   * @internal
   */
  beginShutdown(): void {
    this.isShuttingDown = true;
  }

  private stop(job: Job, isRemoved: boolean): Promise<void> {
    return job.stop(isRemoved && !this.isShuttingDown ? 'removed' : 'replaced');
  }

  private startRuntimeJob(runtimeJob: RuntimeJob): void {
    if (!runsBackgroundTasks(this.modules)) return;
    const { key, schedule, settings } = runtimeJob;
    const locks = this.findLockService(settings.service);
    const guard = settings.withoutOverlapping ? new OverlapGuard(locks, key, SCHEDULER_OPERATION) : undefined;
    const callHandler = (): unknown => runtimeJob.handler.call(undefined);
    const call = (): unknown => (guard === undefined ? callHandler() : guard.run(callHandler, getCurrentRun()));
    // A job with a date can be released, because its record prevents a second run if the application sets it again.
    const onFinished = async (): Promise<void> => {
      if (this.runtimeJobs.get(key) !== runtimeJob) return;
      this.runtimeJobs.delete(key);
      await runtimeJob.job?.stop('replaced');
    };
    const timing: JobTiming =
      typeof schedule === 'number'
        ? { kind: 'date', time: schedule, onFinished }
        : { kind: 'cron', getSchedule: () => schedule, isCalledByScheduler: false };
    runtimeJob.job = startJob(locks, {
      name: key,
      operation: SCHEDULER_OPERATION,
      timing,
      catchUpMs: settings.catchUpMs,
      call,
    });
  }

  /**
   * Returns the lock service with this name.
   *
   * @throws LockConfigError if no LockModule has this name, or if its service is a mock in production.
   */
  private findLockService(name: string): LockManager {
    const module = getLockModules(this.modules).find((each) => each.name === name);
    if (module?.injected !== undefined) return MockSubstitute.resolve(module.injected, SCHEDULER_OPERATION);
    throw new LockConfigError(`there is no lock service '${name}'. Import ${formatModuleImport(name)}.`);
  }

  private assertNotDecorated(key: string): void {
    if (this.decoratedKeys?.has(key) !== true) return;
    throw new LockConfigError(
      `${formatValue(key)} is the key of a method with @OnOneInstance, which JobScheduler cannot change. Choose ` +
        'another key.',
    );
  }

  /** Runs `call` after the earlier calls for the same key, and adds the key to its configuration errors. */
  private async runInOrder<T>(method: string, key: string, call: () => Promise<T>): Promise<T> {
    const result = (this.pendingCalls.get(key) ?? Promise.resolve()).then(call, call);
    this.pendingCalls.set(key, result);
    try {
      return await result;
    } catch (cause) {
      if (!(cause instanceof LockConfigError)) throw cause;
      throw new LockConfigError(`JobScheduler.${method}(${formatValue(key)}): ${cause.message}`, cause.key, { cause });
    } finally {
      if (this.pendingCalls.get(key) === result) this.pendingCalls.delete(key);
    }
  }
}

/** @throws LockConfigError if an argument of `set` has the wrong form. */
function validateArguments(key: string, options: ScheduledJobOptions, handler: () => unknown): void {
  validateJobKey(key);
  validateOptions(options, SCHEDULED_JOB_RULES);
  if (typeof handler !== 'function') throw createInvalidOptionError('the handler', handler, 'a function');
}

/** @throws LockConfigError if the cron expression is invalid. */
async function createRuntimeJob(
  key: string,
  options: ScheduledJobOptions,
  handler: () => unknown,
): Promise<RuntimeJob> {
  const { cron } = options;
  const schedule = typeof cron === 'string' ? await parseCronExpression(cron, options) : cron.getTime();
  return { key, schedule, settings: getSettings(options), fingerprint: getFingerprint(options), handler };
}

function getSettings(options: ScheduledJobOptions): JobSettings {
  const { service = DEFAULT_MODULE_NAME, catchUpMs, withoutOverlapping = false } = options;
  return { service, catchUpMs, withoutOverlapping };
}

/** Returns a text that is equal for two calls of `set` if they have the same schedule and settings. */
function getFingerprint(options: ScheduledJobOptions): string {
  const { cron, timeZone, utcOffset } = options;
  return JSON.stringify([typeof cron === 'string' ? cron : cron.getTime(), timeZone, utcOffset, getSettings(options)]);
}
