import type { ModulesContainer } from '@nestjs/core';
import type { MissedTicks } from './catch-up.js';
import { LATE_MS, type Tick } from './job-runner.js';
import { type CronTime, nameOfTick, type Timetable, timetableOf, zoneOf } from './cron-schedule.js';
import { findProvided } from '../discovery/lock.explorer.js';

/** What is used here of `SchedulerRegistry` of `@nestjs/schedule`, and of the package `cron`. */
interface SchedulerRegistry {
  getCronJobs(): ReadonlyMap<string, CronJob>;
}
interface CronJob {
  readonly waitForCompletion?: boolean;
  readonly cronTime: CronTime;
  /** Whether its timer runs. */
  readonly isActive?: boolean;
  /** The name of `isActive` in `cron` 3, which `@nestjs/schedule` 4 and 5 use. */
  readonly running?: boolean;
  /** Whether it calls its method now. */
  isCallbackRunning?: boolean;
  /** Calls the method. */
  fireOnTick(): unknown;
  /** When it ran last. The job sets it just before it calls the method. */
  lastDate(): Date | null;
}

/** What `@Cron`, `@Interval` and `@Timeout` write into the metadata of a method. */
interface Schedule {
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

/** The decorators by the type that they write. */
const KINDS = [undefined, 'CRON', 'TIMEOUT', 'INTERVAL'] as const;

const SECOND = 1_000;
/** Longer intervals are rare, and longer leases are not possible. */
const MAX_KEPT_MS = 2 ** 30;

/** Names the ticks of a scheduled method of one instance. */
export class ScheduleTicks {
  /** When the schedule began, until the first tick of `@Timeout`. */
  startedAt: number | undefined;
  /** For when the last tick of `@Cron` was planned, and when the job called the method for it. */
  private lastCron: { readonly due: number; readonly calledAt: number } | undefined;
  /** The first run of `@Interval`, as a part of the interval. */
  private phase: number | undefined;
  /** The number of the last tick of `@Interval`, and its time. */
  private last = Number.NaN;
  private lastAt = 0;

  constructor(private readonly missed: MissedTicks) {}

  /**
   * Returns the present tick, even if the call itself is late. undefined: the method has no schedule, or `@Cron` does not
   * make this call. `now` is the time by the system clock.
   */
  present(method: object, modules: ModulesContainer | undefined, now: number): Tick | undefined {
    const { cron, interval, timeout } = scheduleOf(method);
    if (timeout !== undefined) {
      const { startedAt } = this;
      // Later calls are not those of the schedule.
      this.startedAt = undefined;
      return singleTick('start', startedAt === undefined ? now : startedAt + timeout.timeout);
    }
    if (interval !== undefined) {
      // Replicas start at any time within the interval, and a late call gets the nearest number.
      return singleTick(nameOfTick(this.intervalTick(interval.timeout, now)), now, 2 * interval.timeout);
    }
    const job = cron && modules && callingJob(cron, modules, now);
    if (job === undefined) return undefined;
    const timetable = job.cronTime.realDate ? undefined : timetableOf(job.cronTime);
    const calledAt = Number(job.lastDate());
    const at = job.isCallbackRunning ? now : calledAt;
    const due = timetable === undefined ? Number(job.cronTime.source) : this.missed.latest(timetable, at);
    // The job calls the method once. If the system clock is set back, it repeats the tick.
    if (!job.isCallbackRunning && (this.lastCron?.due === due || this.lastCron?.calledAt === calledAt))
      return undefined;
    this.lastCron = { due, calledAt };
    return timetable === undefined ? singleTick(nameOfTick(due), due) : this.missed.called(timetable, due);
  }

  /** Counts intervals since 1970. Each replica has its own phase, so that none of its ticks is near the next number. */
  private intervalTick(intervalMs: number, now: number): number {
    this.phase ??= (now / intervalMs) % 1;
    // A job that is registered twice has two timers. The calls of one may be a little less than an interval apart.
    if (Math.abs(now - this.lastAt) >= intervalMs / 2) {
      const tick = Math.round(now / intervalMs - this.phase);
      this.last = tick === this.last ? tick + 1 : tick;
      this.lastAt = now;
    }
    return this.last * intervalMs;
  }
}

/** Returns a tick without a timetable. Other replicas may be late, and due up to 30 s and `spreadMs` later. */
function singleTick(name: string, dueAt: number, spreadMs = 0): Tick {
  const keptMs = Math.min(2 * LATE_MS + spreadMs, MAX_KEPT_MS);
  return { name, dueAt, worthUntil: dueAt + LATE_MS, knownMs: LATE_MS, keptMs };
}

/** Returns whether a method has `@Cron` with an expression, and not with a date. */
export function hasTimetable(method: object): boolean {
  return typeof scheduleOf(method).cron?.cronTime === 'string';
}

export function waitsForCompletion(method: object): boolean {
  return scheduleOf(method).cron?.waitForCompletion === true;
}

/** Returns the timetable of such a method. undefined: its job is not registered yet, or does not run. */
export function activeTimetable(method: object, modules: ModulesContainer): Timetable | undefined {
  const { cron } = scheduleOf(method);
  // A job without a name cannot be told from another one with the same times.
  if (cron === undefined || (cron.disabled && cron.name === undefined)) return undefined;
  const job = jobsOf(cron, modules).find((each) => each.isActive ?? each.running);
  return job === undefined || job.cronTime.realDate ? undefined : timetableOf(job.cronTime);
}

/** Returns one for each `ScheduleModule.forRoot()` that the application imports. Each of them registers all jobs. */
export function schedulerRegistriesIn(modules: ModulesContainer): readonly SchedulerRegistry[] {
  const found = findProvided(modules, 'getCronJobs', 'addCronJob', 'getTimeouts');
  // A test may have put a mock in its place.
  return found.flatMap(({ instance }) => {
    const registry = instance as Partial<SchedulerRegistry> | undefined;
    return typeof registry?.getCronJobs === 'function' ? (registry as SchedulerRegistry) : [];
  });
}

/** Returns whether a method has `@Cron`, `@Interval` or `@Timeout`. */
export function hasSchedule(method: unknown): boolean {
  return typeof method === 'function' && Reflect.hasMetadata('SCHEDULER_TYPE', method);
}

/** Of several decorators, `@nestjs/schedule` uses only the topmost. */
function scheduleOf(method: object): Schedule {
  const kind = KINDS[Number(Reflect.getMetadata('SCHEDULER_TYPE', method) ?? 0)];
  return kind === undefined ? {} : { [kind.toLowerCase()]: Reflect.getMetadata(`SCHEDULE_${kind}_OPTIONS`, method) };
}

/**
 * Returns the job that makes this call, or has made one within 30 s. undefined: the application makes it itself. A job that
 * waits for completion counts for a second only, because its last date may be that of a tick which it has left out.
 */
function callingJob(cron: NonNullable<Schedule['cron']>, modules: ModulesContainer, now: number): CronJob | undefined {
  const recent = jobsOf(cron, modules)
    .filter((job) => isCalling(job) || now - Number(job.lastDate()) < (job.waitForCompletion ? SECOND : LATE_MS))
    .toSorted((a, b) => Number(b.lastDate()) - Number(a.lastDate()));
  // If another decorator calls the method later, the job no longer counts as running.
  return recent.find((job) => job.isCallbackRunning) ?? recent[0];
}

/** Returns whether the job calls its method now, however long ago it began: this process may have been paused. */
function isCalling({ isCallbackRunning = false, waitForCompletion = false }: CronJob): boolean {
  return isCallbackRunning && !waitForCompletion;
}

/** Returns the registered jobs that may be that of a method: those with its name, or else those with its times. */
function jobsOf(cron: NonNullable<Schedule['cron']>, modules: ModulesContainer): readonly CronJob[] {
  const { cronTime, name } = cron;
  const hasSameTimes = (other: CronTime): boolean =>
    (other.source === cronTime || Number(other.source) === Number(cronTime)) &&
    (isOfCron2(other) || zoneOf(other) === zoneOf(cron));
  return schedulerRegistriesIn(modules)
    .flatMap((registry) => [...registry.getCronJobs()])
    .filter(([each, job]) => (name === undefined ? hasSameTimes(job.cronTime) : each === name))
    .map(([, job]) => trackCallback(job));
}

/**
 * Adds `isCallbackRunning` to a job of `@nestjs/schedule` 4, which lacks it. Without it, a second call for one tick would
 * look like a call of the application, and run without the lock. That happens if a job is registered twice, or if the system
 * clock is set back.
 */
function trackCallback(job: CronJob): CronJob {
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

/** Returns whether the job of a method is one of `@nestjs/schedule` 3 or older, which stores time zones in another way. */
export function hasOutdatedJob(method: object, modules: ModulesContainer): boolean {
  const { cron } = scheduleOf(method);
  return cron !== undefined && jobsOf(cron, modules).some(({ cronTime }) => isOfCron2(cronTime));
}

function isOfCron2(cronTime: CronTime): boolean {
  return '_getNextDateFrom' in cronTime;
}
