import type { ModulesContainer } from '@nestjs/core';
import { findProvided } from '../startup/find-providers.js';

/** What is used here of `SchedulerRegistry` of `@nestjs/schedule`, and of the package `cron`. */
interface SchedulerRegistry {
  getCronJobs(): ReadonlyMap<string, CronJob>;
}
interface CronJob {
  readonly waitForCompletion?: boolean;
  readonly cronTime: {
    /** An expression, or the only date of the job. */
    readonly source: unknown;
    readonly realDate: boolean;
    readonly timeZone?: string;
    readonly utcOffset?: number;
    getNextDateFrom(start: Date, zone: string | number | undefined): { toMillis(): number };
  };
  /** Whether it calls its method now. */
  readonly isCallbackRunning?: boolean;
  /** When it ran last. The job sets it just before it calls the method. */
  lastDate(): Date | null;
}

/** What `@Cron`, `@Interval` and `@Timeout` write into the metadata of a method. */
interface Schedule {
  readonly cron?: { readonly cronTime: unknown; readonly name?: string };
  readonly interval?: { readonly timeout: number };
  readonly timeout?: { readonly timeout: number };
}

/** The decorators by the type that they write. */
const KINDS = [undefined, 'CRON', 'TIMEOUT', 'INTERVAL'] as const;

export interface Tick {
  /** The time for which it was planned, in ISO format, or `'start'` for `@Timeout`. All replicas find the same one. */
  readonly name: string;
  /** When this replica was due to run it, by the system clock. */
  readonly dueAt: number;
  /** How long the replica that runs it keeps its key, in milliseconds. */
  readonly keptMs: number;
}

const SECOND = 1_000;
/**
 * How late a replica may begin a tick, in milliseconds. Later, the key of the tick may be free again, although another
 * replica has run it.
 */
export const MAX_LATE_MS = 30 * SECOND;
/** Other replicas may be late, and due up to 30 s later: by their clocks, or because they started later. */
const KEPT_MS = MAX_LATE_MS + 30 * SECOND;
/** Longer intervals are rare, and longer leases are not possible. */
const MAX_KEPT_MS = 2 ** 30;

/** Names the ticks of a scheduled method of one instance. */
export class ScheduleTicks {
  /** When the schedule began, until the first tick of `@Timeout`. */
  startedAt: number | undefined;
  /** For when the last tick of `@Cron` was planned. */
  private lastCronTick: number | undefined;
  /** The first run of `@Interval`, as a part of the interval. */
  private phase: number | undefined;
  /** The number of the last tick of `@Interval`, and its time. */
  private last = Number.NaN;
  private lastAt = 0;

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
      return { name: 'start', dueAt: startedAt === undefined ? now : startedAt + timeout.timeout, keptMs: KEPT_MS };
    }
    if (interval !== undefined) {
      // Replicas start at any time within the interval, and a late call gets the nearest number.
      const keptMs = Math.min(KEPT_MS + 2 * interval.timeout, MAX_KEPT_MS);
      return { name: iso(this.intervalTick(interval.timeout, now)), dueAt: now, keptMs };
    }
    const job = cron && modules && callingJob(cron, modules, now);
    if (job === undefined) return undefined;
    const due = latestTick(job, now);
    // The job calls the method once. If the system clock is set back, it repeats the tick.
    if (!job.isCallbackRunning && this.lastCronTick === due) return undefined;
    this.lastCronTick = due;
    return { name: iso(due), dueAt: due, keptMs: KEPT_MS };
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

/** Returns the job that makes this call, or has made one within a second. undefined: the application makes it itself. */
function callingJob(
  { cronTime, name }: NonNullable<Schedule['cron']>,
  modules: ModulesContainer,
  now: number,
): CronJob | undefined {
  const recent = schedulerRegistriesIn(modules)
    .flatMap((registry) => [...registry.getCronJobs()])
    .filter(([each, job]) => (name === undefined ? isSameTime(job.cronTime.source, cronTime) : each === name))
    .map(([, job]) => job)
    .filter((job) => isCalling(job) || now - Number(job.lastDate()) < SECOND)
    .toSorted((a, b) => Number(b.lastDate()) - Number(a.lastDate()));
  // If another decorator calls the method later, the job no longer counts as running.
  return recent.find((job) => job.isCallbackRunning) ?? recent[0];
}

/** Returns whether the job calls its method now, however long ago it began: this process may have been paused. */
function isCalling({ isCallbackRunning = false, waitForCompletion = false }: CronJob): boolean {
  return isCallbackRunning && !waitForCompletion;
}

/** Compares two expressions, or two dates. */
function isSameTime(one: unknown, other: unknown): boolean {
  return one === other || Number(one) === Number(other);
}

/** Returns when the job was due last. Doubles the time to look back until it finds a tick, then halves it. */
function latestTick({ cronTime }: CronJob, now: number): number {
  if (cronTime.realDate) return Number(cronTime.source);
  // `cron` takes an offset of 0 for none.
  const zone = cronTime.timeZone ?? (cronTime.utcOffset || 'UTC');
  const after = (time: number): number => cronTime.getNextDateFrom(new Date(time), zone).toMillis();
  let backMs = SECOND;
  while (after(now - backMs) > now) backMs *= 2;
  let from = now - backMs;
  for (let stepMs = backMs / 2; stepMs >= SECOND; stepMs /= 2) {
    if (after(from + stepMs) <= now) from += stepMs;
  }
  return after(from);
}

function iso(time: number): string {
  return new Date(time).toISOString().replace('.000', '');
}
