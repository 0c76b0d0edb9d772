/*
 * This file has everything that the library knows about `@nestjs/schedule`. Tested with versions 4.0, 4.1, 5.0, 6.0,
 * 6.1 and 12.0, and with the version of `cron` that each of them installs.
 *
 * NAME                                           WHERE               USED FOR
 * getCronJobs, addCronJob, getTimeouts           SchedulerRegistry   recognizing the package, and finding its jobs
 * SCHEDULER_TYPE                                 method metadata     the kind of schedule
 * SCHEDULE_{CRON,INTERVAL,TIMEOUT}_OPTIONS       method metadata     the expression or the delay
 * cronTime, lastDate, fireOnTick                 CronJob             the tick that a call belongs to
 * isCallbackRunning, waitForCompletion           CronJob, optional   whether the scheduler is the caller
 * isActive, or running in cron 3                 CronJob             whether missed ticks count
 * source, realDate, getNextDateFrom              CronTime            the planned times
 * timeZone, utcOffset                            CronTime, optional  the planned times
 * _getNextDateFrom                               CronTime of cron 2  rejecting `@nestjs/schedule` 3 and older
 */
import type { ModulesContainer } from '@nestjs/core';
import type { MissedTickDetector } from './missed-tick-detector.js';
import { GRACE_PERIOD_MS, type Tick } from './job-runner.js';
import { type CronTime, formatTickName, type CronSchedule, createCronSchedule, getTimeZone } from './cron-schedule.js';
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
/**
 * The longest time for which the key of a tick stays locked. Longer intervals are rare, and backends do not accept
 * longer leases.
 */
const MAX_RETENTION_MS = 2 ** 30;

/**
 * Determines which tick a call from `@nestjs/schedule` belongs to, because the scheduler does not pass that
 * information. There is one adapter for each scheduled method of each provider instance.
 */
export class ScheduleAdapter {
  /** When the application started the job. Cleared by the first call of a `@Timeout` method. */
  startedAt: number | undefined;
  /** The planned time of the last `@Cron` tick, and when the cron job called the method for it. */
  private lastCronCall: { readonly dueAt: number; readonly calledAt: number } | undefined;
  /** The offset of the first `@Interval` call within its interval, as a fraction from 0 to 1. */
  private intervalPhase: number | undefined;
  /** The index of the last `@Interval` tick, counted in intervals since the Unix epoch. */
  private lastIntervalIndex = Number.NaN;
  private lastIntervalCallAt = 0;

  constructor(private readonly missedTickDetector: MissedTickDetector) {}

  /**
   * Returns the tick that the current call belongs to, even if the call is late. Returns undefined if the method has no
   * schedule, or if the application itself is calling a `@Cron` method.
   *
   * @param now The current time by the wall clock.
   */
  resolveTick(method: object, modules: ModulesContainer | undefined, now: number): Tick | undefined {
    const { cron, interval, timeout } = getScheduleMetadata(method);
    if (timeout !== undefined) {
      const { startedAt } = this;
      // The scheduler calls the method only once, so later calls come from the application and are due at once.
      this.startedAt = undefined;
      return createStandaloneTick('start', startedAt === undefined ? now : startedAt + timeout.timeout);
    }
    if (interval !== undefined) {
      // On other replicas, the call for this tick may come up to two intervals later: their timers start at any point
      // within an interval, and a late call is rounded to the nearest tick.
      return createStandaloneTick(
        formatTickName(this.getIntervalTickTime(interval.timeout, now)),
        now,
        2 * interval.timeout,
      );
    }
    const job = cron && modules && findCallingJob(cron, modules, now);
    if (job === undefined) return undefined;
    const schedule = job.cronTime.realDate ? undefined : createCronSchedule(job.cronTime);
    const calledAt = Number(job.lastDate());
    const referenceTime = job.isCallbackRunning ? now : calledAt;
    const dueAt =
      schedule === undefined
        ? Number(job.cronTime.source)
        : this.missedTickDetector.getLatestDueTime(schedule, referenceTime);
    // The cron job calls the method once per tick, so a further call for the same tick comes from the application. The
    // exception is a call during the callback of the cron job, because the cron job repeats a tick if the system clock
    // was set back.
    if (!job.isCallbackRunning && (this.lastCronCall?.dueAt === dueAt || this.lastCronCall?.calledAt === calledAt))
      return undefined;
    this.lastCronCall = { dueAt, calledAt };
    return schedule === undefined
      ? createStandaloneTick(formatTickName(dueAt), dueAt)
      : this.missedTickDetector.handleScheduledCall(schedule, dueAt);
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

/**
 * Creates a tick that has no cron schedule: that of a `@Timeout`, an `@Interval`, or a `@Cron` with a date. On another
 * replica, the tick may become due up to `GRACE_PERIOD_MS + spreadMs` later, and may then start up to `GRACE_PERIOD_MS`
 * late. The key of the tick stays locked long enough to cover both delays.
 */
function createStandaloneTick(name: string, dueAt: number, spreadMs = 0): Tick {
  const retentionMs = Math.min(2 * GRACE_PERIOD_MS + spreadMs, MAX_RETENTION_MS);
  return { name, dueAt, startDeadline: dueAt + GRACE_PERIOD_MS, historyWindowMs: GRACE_PERIOD_MS, retentionMs };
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
export function findActiveSchedule(method: object, modules: ModulesContainer): CronSchedule | undefined {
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
  const providers = findProvidersWithMethods(modules, 'getCronJobs', 'addCronJob', 'getTimeouts');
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
 * Returns the cron job that is making the current call, or that fired within the last 30 seconds. If there is no such
 * job, returns undefined, which means that the application itself is calling the method.
 *
 * For a job with `waitForCompletion`, the limit is one second instead of 30, because its `lastDate()` may be the time
 * of a skipped tick.
 */
function findCallingJob(
  cron: NonNullable<ScheduleMetadata['cron']>,
  modules: ModulesContainer,
  now: number,
): CronJob | undefined {
  // A job that is known to be the caller counts however long ago it fired, because this process may have been paused.
  const recentJobs = findAndPatchCronJobs(cron, modules)
    .filter(
      (job) =>
        isKnownToBeCaller(job) || now - Number(job.lastDate()) < (job.waitForCompletion ? SECOND_MS : GRACE_PERIOD_MS),
    )
    .toSorted((a, b) => Number(b.lastDate()) - Number(a.lastDate()));
  // Fall back to the job that fired last, because its callback may already have returned if another decorator delays
  // the call.
  return recentJobs.find((job) => job.isCallbackRunning) ?? recentJobs[0];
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
    .flatMap((registry) => [...registry.getCronJobs()])
    .filter(([jobName, job]) => (name === undefined ? hasSameSchedule(job.cronTime) : jobName === name))
    .map(([, job]) => patchCallbackRunning(job));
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

function isCronV2(cronTime: CronTime): boolean {
  return '_getNextDateFrom' in cronTime;
}
