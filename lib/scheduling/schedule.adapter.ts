/*
 * This file has everything that the library knows about `@nestjs/schedule`. Tested with versions 4.0, 4.1, 5.0, 6.0,
 * 6.1 and 12.0, and with the version of `cron` that each of them installs.
 *
 * NAME                                           WHERE               USED FOR
 * getCronJobs, addCronJob, getTimeouts           SchedulerRegistry   recognizing the package, and finding its jobs
 * SCHEDULER_TYPE                                 method metadata     the kind of schedule
 * SCHEDULE_{CRON,INTERVAL,TIMEOUT}_OPTIONS       method metadata     the expression or the delay
 * cronTime, lastDate, fireOnTick                 CronJob             whether a call is a planned tick
 * isCallbackRunning, waitForCompletion           CronJob, optional   whether the scheduler is the caller
 * isActive, or running in cron 3                 CronJob             whether missed ticks count
 * source, realDate, getNextDateFrom              CronTime            the planned times
 * second, minute, hour, dayOfMonth, month, …     CronTime, optional  calculating the planned times quickly
 * second, minute, … dayOfWeek                    CronTime, private   the planned times
 * timeZone, utcOffset                            CronTime, optional  the planned times
 * _getNextDateFrom                               CronTime of cron 2  rejecting `@nestjs/schedule` 3 and older
 */
import type { ModulesContainer } from '@nestjs/core';
import { GRACE_PERIOD_MS } from './job-record.js';
import type { JobTiming } from './job.js';
import { type CronTime, type CronSchedule, createCronSchedule, getTimeZone } from './cron-schedule.js';
import { onAbort } from '../core/utils/abort.js';
import type { InstanceWrapper } from '../discovery/adapters/nest-core.adapter.js';
import { warnProtectionOff } from '../discovery/adapters/warn-protection-off.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { findProvidersWithMethods } from '../discovery/providers.util.js';

/** The `SchedulerRegistry` of `@nestjs/schedule`, reduced to the members that this library uses. */
interface SchedulerRegistry {
  getCronJobs(): ReadonlyMap<string, CronJob>;
}

/** The `CronJob` of the `cron` package, reduced to the members that this library uses. */
interface CronJob {
  readonly waitForCompletion?: boolean;
  readonly cronTime: CronTime;
  /** Whether the job is started. */
  readonly isActive?: boolean;
  /** The name of `isActive` in `cron` 3, which `@nestjs/schedule` 4 and 5 use. */
  readonly running?: boolean;
  /** Whether the job is currently calling its method. */
  isCallbackRunning?: boolean;
  /** Calls the method. */
  fireOnTick(): unknown;
  /** Returns when the job last fired. The job sets this date just before it calls the method. */
  lastDate(): Date | null;
}

/** A cron job, and when it last fired. */
interface FiredJob {
  readonly job: CronJob;
  readonly firedAt: Date;
}

/** The options that `@Cron`, `@Interval` and `@Timeout` store in the metadata of a method. */
interface ScheduleMetadata {
  readonly cron?: {
    readonly cronTime: unknown;
    readonly name?: string;
    readonly timeZone?: string;
    readonly utcOffset?: number;
    readonly disabled?: boolean;
    readonly waitForCompletion?: boolean;
  };
  readonly interval?: { readonly timeout: number };
  readonly timeout?: { readonly timeout: number };
}

/** The names of the `SchedulerType` enum of `@nestjs/schedule`, indexed by their values. */
const SCHEDULER_TYPES = [undefined, 'CRON', 'TIMEOUT', 'INTERVAL'] as const;

const SECOND_MS = 1_000;

/** The providers of the `SchedulerRegistry` in each application. Cached, because every call of a job needs them. */
const registryProviders = new WeakMap<ModulesContainer, readonly InstanceWrapper[]>();

/** A call that the scheduler has made. */
export interface ScheduledCall {
  readonly timing: JobTiming;
  /** The planned time of the tick. It is undefined for a cron expression, whose ticks the job calculates itself. */
  readonly plannedAt?: number;
}

/**
 * Determines whether a call comes from `@nestjs/schedule`, and which tick it belongs to, because the scheduler does not
 * pass that information. There is one adapter for each scheduled method of each provider instance.
 */
export class ScheduleAdapter {
  /** When the `@Timeout` is due. It is undefined until the application has started the job. */
  private timeoutDueAt: number | undefined;
  private isTimeoutOver = false;
  /**
   * The values of `lastDate()` that have led to a call. A cron job creates a new Date for each planned call, but not
   * when the application calls `fireOnTick()`.
   */
  private readonly handledDates = new WeakSet<Date>();
  private lastHandledDate: Date | undefined;
  /** The offset of the first `@Interval` call within its interval, as a fraction from 0 to 1. */
  private intervalPhase: number | undefined;
  /** The index of the last `@Interval` tick, counted in intervals since the Unix epoch. */
  private lastIntervalIndex = Number.NaN;
  private lastIntervalCallAt = 0;

  constructor(
    private readonly method: object,
    private readonly modules: ModulesContainer,
  ) {}

  /** Returns the kind of schedule that the decorator of the method has, or undefined if the method has no schedule. */
  getTiming(): JobTiming | undefined {
    const { cron, interval, timeout } = getScheduleMetadata(this.method);
    if (timeout !== undefined) return { kind: 'once', isTimeout: true };
    if (interval !== undefined) return { kind: 'interval', intervalMs: interval.timeout };
    return cron && this.getCronTiming(typeof cron.cronTime !== 'string');
  }

  /**
   * Starts to measure the delay of a `@Timeout`. Call it after the scheduler has started its timers. A method may be
   * registered several times, so all calls count as the scheduler's until 30 seconds after these timers have fired.
   */
  watchTimeout(closingSignal: AbortSignal): void {
    const delayMs = getScheduleMetadata(this.method).timeout?.timeout;
    if (delayMs === undefined) return;
    this.timeoutDueAt = Date.now() + delayMs;
    // Timers with the same delay fire in the order of their creation, even after a pause of the process.
    let timer = setTimeout(() => {
      timer = setTimeout(() => (this.isTimeoutOver = true), GRACE_PERIOD_MS).unref();
    }, delayMs).unref();
    onAbort(closingSignal, () => clearTimeout(timer));
  }

  /**
   * Describes the current call if the scheduler makes it, even if the call is late. Returns undefined if the method has
   * no schedule, or if the application itself is calling it. Every call of an `@Interval` counts as the scheduler's.
   *
   * @param now The current time by the wall clock.
   */
  resolveCall(now: number): ScheduledCall | undefined {
    const { cron } = getScheduleMetadata(this.method);
    if (cron !== undefined) return this.resolveCronCall(findRecentJobs(cron, this.modules, now));
    const timing = this.getTiming();
    if (timing === undefined || this.isTimeoutOver) return undefined;
    if (timing.kind === 'interval') return { timing, plannedAt: this.getIntervalTickTime(timing.intervalMs, now) };
    return { timing, plannedAt: Math.min(now, this.timeoutDueAt ?? now) };
  }

  private resolveCronCall(recentJobs: readonly FiredJob[]): ScheduledCall | undefined {
    const [latest] = recentJobs;
    const isNew = ({ firedAt }: FiredJob): boolean => !this.handledDates.has(firedAt);
    // A job that is in its callback counts even if it repeats a tick, which happens if the method is registered twice
    // or the system clock was set back. Otherwise, another decorator may have delayed the call of the latest job.
    const caller =
      recentJobs.find((fired) => fired.job.isCallbackRunning && isNew(fired)) ??
      (latest !== undefined && isNew(latest) && !this.isTickHandled(latest) ? latest : undefined);
    if (caller === undefined) return undefined;
    this.handledDates.add(caller.firedAt);
    this.lastHandledDate = caller.firedAt;
    // The kind of schedule is taken from the cron job, because the application may have changed it with `setTime`.
    const { realDate, source } = caller.job.cronTime;
    return { timing: this.getCronTiming(realDate), ...(realDate && { plannedAt: Number(source) }) };
  }

  /**
   * Returns whether the method has been called for the tick of a cron job. That job may belong to another method with
   * the same expression, so its date alone does not tell.
   */
  private isTickHandled({ job: { cronTime }, firedAt }: FiredJob): boolean {
    if (this.lastHandledDate === undefined) return false;
    if (cronTime.realDate) return Number(this.lastHandledDate) >= Number(cronTime.source);
    const schedule = createCronSchedule(cronTime);
    return schedule.getLatestTick(Number(firedAt)) === schedule.getLatestTick(Number(this.lastHandledDate));
  }

  private getCronTiming(hasDate: boolean): JobTiming {
    if (hasDate) return { kind: 'once', isTimeout: false };
    return {
      kind: 'cron',
      getSchedule: () => findActiveSchedule(this.method, this.modules),
      isCalledByScheduler: true,
    };
  }

  /**
   * Returns the planned time of an `@Interval` tick, which is a multiple of the interval since the Unix epoch. This
   * replica's `intervalPhase` is subtracted before rounding, so that timer jitter does not move a call to a neighboring
   * tick.
   */
  private getIntervalTickTime(intervalMs: number, now: number): number {
    this.intervalPhase ??= (now / intervalMs) % 1;
    // A job that is registered twice has two timers, so calls within half an interval belong to the same tick. The
    // threshold is not a full interval, because two calls of one timer may be slightly less than an interval apart.
    if (Math.abs(now - this.lastIntervalCallAt) >= intervalMs / 2) {
      const index = Math.round(now / intervalMs - this.intervalPhase);
      this.lastIntervalIndex = index === this.lastIntervalIndex ? index + 1 : index;
      this.lastIntervalCallAt = now;
    }
    return this.lastIntervalIndex * intervalMs;
  }
}

/** Returns whether a method has `@Cron` with a cron expression rather than a date. */
export function hasCronExpression(method: object): boolean {
  return typeof getScheduleMetadata(method).cron?.cronTime === 'string';
}

/** Returns whether a method has `@Cron` with the `waitForCompletion` option. */
export function waitsForCompletion(method: object): boolean {
  return getScheduleMetadata(method).cron?.waitForCompletion === true;
}

/**
 * Returns the current schedule of a method with a cron expression. Returns undefined if its cron job is not registered
 * yet, or is stopped.
 */
function findActiveSchedule(method: object, modules: ModulesContainer): CronSchedule | undefined {
  const { cron } = getScheduleMetadata(method);
  // A disabled job without a name counts as stopped, because it cannot be distinguished from an active job with the
  // same schedule.
  if (cron === undefined || (cron.disabled && cron.name === undefined)) return undefined;
  const job = findAndPatchCronJobs(cron, modules).find(({ isActive, running }) => isActive ?? running);
  return job === undefined || job.cronTime.realDate ? undefined : createCronSchedule(job.cronTime);
}

/**
 * Returns the `SchedulerRegistry` of each `ScheduleModule.forRoot()` that the application imports. Each registry
 * contains all jobs.
 */
export function findSchedulerRegistries(modules: ModulesContainer): readonly SchedulerRegistry[] {
  const providers =
    registryProviders.get(modules) ?? findProvidersWithMethods(modules, 'getCronJobs', 'addCronJob', 'getTimeouts');
  registryProviders.set(modules, providers);
  // A test may have replaced the registry with a mock.
  return providers.flatMap(({ instance }) => {
    const registry = instance as Partial<SchedulerRegistry> | undefined;
    return typeof registry?.getCronJobs === 'function' ? (registry as SchedulerRegistry) : [];
  });
}

/** Returns whether a method has `@Cron`, `@Interval` or `@Timeout`. */
export function hasSchedule(method: unknown): boolean {
  return typeof method === 'function' && Reflect.hasMetadata('SCHEDULER_TYPE', method);
}

/**
 * Returns the schedule options of a method. If the method has several schedule decorators, `@nestjs/schedule` uses only
 * the topmost one, and so does this function.
 */
function getScheduleMetadata(method: object): ScheduleMetadata {
  const type = getSchedulerType(method);
  return type === undefined ? {} : { [type.toLowerCase()]: Reflect.getMetadata(`SCHEDULE_${type}_OPTIONS`, method) };
}

function getSchedulerType(method: object): (typeof SCHEDULER_TYPES)[number] {
  return SCHEDULER_TYPES[Number(Reflect.getMetadata('SCHEDULER_TYPE', method) ?? 0)];
}

/**
 * Returns the cron jobs that may be making the current call, the latest first: those that are in their callback, and
 * those that fired within the last 30 seconds.
 *
 * For a job with `waitForCompletion`, the limit is one second instead of 30, because its `lastDate()` may be the time
 * of a skipped tick.
 */
function findRecentJobs(
  cron: NonNullable<ScheduleMetadata['cron']>,
  modules: ModulesContainer,
  now: number,
): FiredJob[] {
  return findAndPatchCronJobs(cron, modules)
    .flatMap((job) => {
      const firedAt = job.lastDate();
      if (!firedAt) return [];
      const maxAgeMs = job.waitForCompletion ? SECOND_MS : GRACE_PERIOD_MS;
      // A job that is known to be the caller counts however long ago it fired, because this process may have been
      // paused.
      return isKnownToBeCaller(job) || now - Number(firedAt) < maxAgeMs ? { job, firedAt } : [];
    })
    .toSorted((a, b) => Number(b.firedAt) - Number(a.firedAt));
}

/**
 * Returns whether `isCallbackRunning` proves that this job is making the current call. With `waitForCompletion`, it
 * proves nothing, because it then stays true for the whole run.
 */
function isKnownToBeCaller({ isCallbackRunning = false, waitForCompletion = false }: CronJob): boolean {
  return isCallbackRunning && !waitForCompletion;
}

/**
 * Returns the registered cron jobs that may belong to a method: those with the same name or, if the method has no job
 * name, those with the same expression and time zone. (With `cron` 2, the time zone is not compared.) Applies
 * `patchCallbackRunning` to each of these jobs.
 */
function findAndPatchCronJobs(
  cron: NonNullable<ScheduleMetadata['cron']>,
  modules: ModulesContainer,
): readonly CronJob[] {
  const { cronTime, name } = cron;
  const hasSameSchedule = (other: CronTime): boolean =>
    (other.source === cronTime || Number(other.source) === Number(cronTime)) &&
    (isCronV2(other) || getTimeZone(other) === getTimeZone(cron));
  return findSchedulerRegistries(modules)
    .flatMap((registry) => {
      const jobs = registry.getCronJobs();
      if (name !== undefined) return jobs.get(name) ?? [];
      return [...jobs.values()].filter((job) => hasSameSchedule(job.cronTime));
    })
    .map(patchCallbackRunning);
}

/**
 * Adds `isCallbackRunning` to a cron job of `@nestjs/schedule` 4, which lacks that property. Without the property, a
 * second call for one tick would be treated as a call from the application, and would run without the lock. A second
 * call occurs if a job is registered twice, or if the system clock is set back.
 */
function patchCallbackRunning(job: CronJob): CronJob {
  if (job.isCallbackRunning !== undefined) return job;
  const { fireOnTick } = job;
  job.isCallbackRunning = false;
  job.fireOnTick = () => {
    job.isCallbackRunning = true;
    try {
      return fireOnTick.call(job);
    } finally {
      job.isCallbackRunning = false;
    }
  };
  return job;
}

/**
 * Checks that the ticks of a method with `@OnOneInstance` can be determined, and logs a warning if a private name is
 * missing. Call it after the scheduler has registered its jobs.
 *
 * @throws LockConfigError if the cron job comes from `@nestjs/schedule` 3 or older, which stores time zones differently
 * from later versions.
 */
export function checkScheduleVersion(operation: string, method: object, modules: ModulesContainer): void {
  const { cron } = getScheduleMetadata(method);
  const missingName = cron === undefined ? findMissingMetadataKey(method) : findMissingCronJobMember(modules);
  if (missingName !== undefined) {
    const protection = 'running each tick of an @OnOneInstance job on exactly one replica';
    warnProtectionOff(modules, { packageName: '@nestjs/schedule', missingName, protection });
  } else if (cron !== undefined && findAndPatchCronJobs(cron, modules).some(({ cronTime }) => isCronV2(cronTime))) {
    throw new LockConfigError(
      `${operation}: @OnOneInstance cannot read the cron jobs of @nestjs/schedule 3 or older. Update @nestjs/schedule ` +
        'to 4 or later.',
    );
  }
}

/** A schedule decorator sets two metadata keys. Returns the name of the other key if a method has only one of them. */
function findMissingMetadataKey(method: object): string | undefined {
  const hasOptions = SCHEDULER_TYPES.some((type) => Reflect.hasMetadata(`SCHEDULE_${type}_OPTIONS`, method));
  const type = getSchedulerType(method);
  if (type === undefined) return hasOptions || hasSchedule(method) ? 'SCHEDULER_TYPE' : undefined;
  const key = `SCHEDULE_${type}_OPTIONS`;
  return Reflect.hasMetadata(key, method) ? undefined : key;
}

/**
 * Returns the name of a required member that no registered cron job has. One job with the member is enough, because the
 * application may have added jobs from another version of `cron`.
 */
function findMissingCronJobMember(modules: ModulesContainer): string | undefined {
  const jobs = findSchedulerRegistries(modules).flatMap((registry) => [...registry.getCronJobs().values()]);
  if (jobs.length === 0) return undefined;
  const cronTimes = jobs.flatMap(({ cronTime }: Partial<CronJob>) => cronTime ?? []);
  if (cronTimes.length === 0) return 'cronTime';
  if (cronTimes.some(isCronV2)) return undefined;
  const isMissingIn = (objects: readonly object[], name: string): boolean => !objects.some((object) => name in object);
  if (isMissingIn(jobs, 'isActive') && isMissingIn(jobs, 'running')) return 'isActive';
  return (
    ['lastDate', 'fireOnTick'].find((name) => isMissingIn(jobs, name)) ??
    ['source', 'realDate', 'getNextDateFrom'].find((name) => isMissingIn(cronTimes, name))
  );
}

/** Returns whether a `CronTime` or its prototype comes from `cron` 2, which stores time zones differently. */
export function isCronV2(cronTime: object): boolean {
  return '_getNextDateFrom' in cronTime;
}
