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
 * second, minute, … dayOfWeek                    CronTime, private   the planned times
 * timeZone, utcOffset                            CronTime, optional  the planned times
 * _getNextDateFrom                               CronTime of cron 2  rejecting `@nestjs/schedule` 3 and older
 */
import type { ModulesContainer } from '@nestjs/core';
import { GRACE_PERIOD_MS } from '../job-records/job-record.js';
import type { JobTiming } from './job-definition.interface.js';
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
  readonly isCallbackRunning?: boolean;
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

interface CallState {
  /** Whether `fireOnTick()` is on the call stack. */
  isCalling: boolean;
  /** The `lastDate()` of the latest tick that the job has not skipped. */
  firedAt: Date | null;
}

/** The options that `@Cron`, `@Interval` and `@Timeout` store in the metadata of a method. */
interface ScheduleMetadata {
  readonly cron?: {
    readonly cronTime: unknown;
    readonly name?: string;
    readonly timeZone?: string;
    readonly utcOffset?: number;
    readonly waitForCompletion?: boolean;
  };
  readonly interval?: { readonly timeout: number };
  readonly timeout?: { readonly timeout: number };
}

/** The names of the `SchedulerType` enum of `@nestjs/schedule`, indexed by their values. */
const SCHEDULER_TYPES = [undefined, 'CRON', 'TIMEOUT', 'INTERVAL'] as const;

/** The key under which `@nestjs/schedule` registers a job without a name, which is a UUID. */
const GENERATED_NAME = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/;

/** What `watchCalls` has seen of each cron job. */
const callStates = new WeakMap<CronJob, CallState>();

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
  /**
   * The cron job that calls the method, or several if it is not known which of them does. Until the first call, they
   * are the jobs that were registered at startup. So a job that replaces them counts only after it has called.
   */
  private ownJobs: readonly CronJob[] | undefined;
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
    if (timeout !== undefined) return { kind: 'once', isTimeout: true, getTime: () => this.timeoutDueAt };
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
    if (cron !== undefined) return this.resolveCronCall(findAndPatchCronJobs(cron, this.modules), now);
    const timing = this.getTiming();
    if (timing === undefined || this.isTimeoutOver) return undefined;
    if (timing.kind === 'interval') return { timing, plannedAt: this.getIntervalTickTime(timing.intervalMs, now) };
    return { timing, plannedAt: Math.min(now, this.timeoutDueAt ?? now) };
  }

  private resolveCronCall(jobs: readonly CronJob[], now: number): ScheduledCall | undefined {
    const recentJobs = findRecentJobs(jobs, now);
    const [latest] = recentJobs;
    const isNew = ({ firedAt }: FiredJob): boolean => !this.handledDates.has(firedAt);
    // A job that is in its callback counts even if it repeats a tick, which happens if the method is registered twice
    // or the system clock was set back. Otherwise, another decorator may have delayed the call of the latest job.
    const caller =
      recentJobs.find((fired) => isKnownToBeCaller(fired.job) && isNew(fired)) ??
      recentJobs.find((fired) => fired.job.isCallbackRunning && this.ownJobs?.includes(fired.job) && isNew(fired)) ??
      (latest !== undefined && isNew(latest) && !this.isTickHandled(latest) ? latest : undefined);
    if (caller === undefined) return undefined;
    this.handledDates.add(caller.firedAt);
    this.lastHandledDate = caller.firedAt;
    this.ownJobs = isKnownToBeCaller(caller.job) ? [caller.job] : jobs.filter(isStarted);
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
    if (hasDate) return { kind: 'once', isTimeout: false, getTime: () => findDate(this.method, this.modules) };
    return {
      kind: 'cron',
      getSchedule: () => this.findActiveSchedule(),
      isCalledByScheduler: true,
    };
  }

  /**
   * Returns the current schedule of a method with a cron expression. Returns undefined if its cron job is not
   * registered, or may be stopped.
   */
  private findActiveSchedule(): CronSchedule | undefined {
    const { cron } = getScheduleMetadata(this.method);
    if (cron === undefined) return undefined;
    const jobs = findAndPatchCronJobs(cron, this.modules);
    this.ownJobs ??= cron.name === undefined ? omitNamedJobs(jobs, this.modules) : jobs;
    const [job] = this.ownJobs;
    const isActive = this.ownJobs.every((each) => jobs.includes(each) && isStarted(each));
    return job === undefined || !isActive || job.cronTime.realDate ? undefined : createCronSchedule(job.cronTime);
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

function isStarted({ isActive, running }: CronJob): boolean {
  return isActive ?? running ?? false;
}

function omitNamedJobs(jobs: readonly CronJob[], modules: ModulesContainer): readonly CronJob[] {
  const entries = findSchedulerRegistries(modules).flatMap((registry) => [...registry.getCronJobs()]);
  return entries.filter(([name, job]) => GENERATED_NAME.test(name) && jobs.includes(job)).map(([, job]) => job);
}

/** Returns the current date of a method that has `@Cron` with a date, or undefined if its job is not registered. */
function findDate(method: object, modules: ModulesContainer): number | undefined {
  const { cron } = getScheduleMetadata(method);
  const job = cron && findAndPatchCronJobs(cron, modules).find(({ cronTime }) => cronTime.realDate);
  return job && Number(job.cronTime.source);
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
 */
function findRecentJobs(jobs: readonly CronJob[], now: number): FiredJob[] {
  return jobs
    .flatMap((job) => {
      const firedAt = callStates.get(job)?.firedAt ?? job.lastDate();
      if (!firedAt) return [];
      // A job that is known to be the caller counts however long ago it fired, because this process may have been
      // paused.
      return isKnownToBeCaller(job) || now - Number(firedAt) < GRACE_PERIOD_MS ? { job, firedAt } : [];
    })
    .toSorted((a, b) => Number(b.firedAt) - Number(a.firedAt));
}

/** Returns whether this job is making the current call. */
function isKnownToBeCaller(job: CronJob): boolean {
  return callStates.get(job)?.isCalling ?? job.isCallbackRunning === true;
}

/**
 * Returns the registered cron jobs that may belong to a method: those with the same name or, if the method has no job
 * name, those with the same expression and time zone. (With `cron` 2, the time zone is not compared.) Applies
 * `watchCalls` to each of these jobs.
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
    .map(watchCalls);
}

/**
 * Wraps `fireOnTick()` of a cron job whose own properties do not tell whether it is calling for a tick. A job of
 * `@nestjs/schedule` 4 lacks `isCallbackRunning`. With `waitForCompletion`, that property stays true for the whole run,
 * and `lastDate()` may be the time of a skipped tick.
 */
function watchCalls(job: CronJob): CronJob {
  if (callStates.has(job) || (job.isCallbackRunning !== undefined && !job.waitForCompletion)) return job;
  // A version of `cron` without these methods is reported by `checkScheduleVersion`.
  if (typeof job.lastDate !== 'function' || typeof job.fireOnTick !== 'function') return job;
  const { fireOnTick } = job;
  let lastDate = job.lastDate();
  const state: CallState = { isCalling: false, firedAt: lastDate };
  callStates.set(job, state);
  job.fireOnTick = () => {
    const isSkipped = job.isCallbackRunning === true;
    if (!isSkipped && job.lastDate() !== lastDate) state.firedAt = job.lastDate();
    lastDate = job.lastDate();
    state.isCalling = true;
    try {
      return fireOnTick.call(job);
    } finally {
      state.isCalling = false;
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
