import { expect, it, jest } from '@jest/globals';
import { Injectable, Module, type Type } from '@nestjs/common';
import { Cron, type CronOptions, Interval, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import type { CronJob } from 'cron';
import { currentTick, LockModule, OnOneInstance } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { SeededRandom } from '../simulation/kernel/seeded-random.js';
import { LogCollector, startApp } from '../support/applications/apps.js';
import { cacheCronDates } from '../support/time/cron-cache.js';

const SECOND = 1_000;
const START = Date.parse('2026-12-24T06:00:00.500Z');
const STEPS = 30;
/** `SEEDS=1000` makes a long run of it. */
const SEEDS = Array.from({ length: Number(process.env['SEEDS'] ?? 25) }, (_, index) => index + 1);

/** The ticks that have run, in seconds since 1970, and the number of calls that were no tick. */
interface Runs {
  readonly cron: number[];
  readonly interval: number[];
  direct: number;
}

interface Jobs {
  report(): void;
  poll(): void;
}

/** What the application of one replica has done to its schedules. */
interface Replica {
  readonly jobs: Jobs;
  readonly registry: SchedulerRegistry;
  /** Undefined if the module has `cronJobs: false`. */
  readonly cronJob: CronJob | undefined;
}

const every = (seconds: number): string => `*/${seconds} * * * * *`;

cacheCronDates();

function createJobs(rng: SeededRandom, periodSeconds: number, runs: Runs): Type<Jobs> {
  const options: CronOptions = {
    ...rng.oneOf({}, { name: 'report' }, { name: '' }),
    ...rng.oneOf({}, { timeZone: '' }, { timeZone: 'Asia/Kolkata' }, { utcOffset: 0 }, { utcOffset: 90 }),
    ...rng.oneOf({}, {}, { disabled: true }, { initialDelay: 3 * SECOND - 100 }),
    waitForCompletion: rng.chance(0.5),
  };
  const record = (ticks: number[]): void => {
    const tick = currentTick();
    if (tick === undefined) runs.direct += 1;
    else ticks.push(tick.getTime() / SECOND);
  };
  const interval = rng.chance(0.5) ? Interval(SECOND) : Interval('poll', SECOND);
  @Injectable()
  class RandomJobs {
    @Cron(every(periodSeconds), options)
    @OnOneInstance()
    report(): void {
      record(runs.cron);
    }

    @OnOneInstance()
    @interval
    poll(): void {
      record(runs.interval);
    }

    @Cron(every(periodSeconds), { disabled: rng.chance(0.5) })
    neighbor(): void {}
  }
  return RandomJobs;
}

/** Makes one call of the application. Returns how many runs it must cause at once. */
async function act(replica: Replica, rng: SeededRandom): Promise<number> {
  const { jobs, registry, cronJob } = replica;
  const action = rng.oneOf(
    'stop',
    'start',
    'start',
    'fireOnTick',
    'call',
    rng.oneOf('deleteCronJob', 'deleteInterval'),
  );
  if (action === 'call') return (jobs[rng.oneOf('report', 'poll')](), 1);
  if (action === 'deleteInterval') for (const name of registry.getIntervals()) registry.deleteInterval(name);
  if (cronJob === undefined) return 0;
  if (action === 'stop') void cronJob.stop();
  if (action === 'start') cronJob.start();
  for (const [name, job] of action === 'deleteCronJob' ? registry.getCronJobs() : [])
    if (job === cronJob) registry.deleteCronJob(name);
  if (action !== 'fireOnTick') return 0;
  await cronJob.fireOnTick();
  return 1;
}

it.each(SEEDS)(
  'runs each tick once, whatever the options and the calls of SchedulerRegistry are (seed %d)',
  async (seed) => {
    jest.useFakeTimers({ now: START });
    const rng = new SeededRandom(seed);
    const [backend, log, periodSeconds] = [new MemoryBackend(), new LogCollector(), rng.oneOf(2, 3, 5)];
    const runs: Runs = { cron: [], interval: [], direct: 0 };
    const type = createJobs(rng, periodSeconds, runs);
    const replicas: Replica[] = [];
    for (let count = 0; count < 3; count += 1) {
      @Module({ providers: [type] })
      class JobsModule {}
      const schedule = ScheduleModule.forRoot({ cronJobs: rng.chance(0.8), intervals: rng.chance(0.7) });
      const imports = [schedule, LockModule.forRoot({ backend }), JobsModule];
      const app = await startApp({ imports: rng.chance(0.5) ? imports : imports.toReversed() }, log);
      const registry = app.get(SchedulerRegistry);
      // The application does not know which job is whose, so it tries them.
      let cronJob: CronJob | undefined;
      for (const job of registry.getCronJobs().values()) {
        await job.fireOnTick();
        if (runs.direct > 0) cronJob = job;
        runs.direct = 0;
      }
      replicas.push({ jobs: app.get(type), registry, cronJob });
    }

    const due: Runs = { cron: [], interval: [], direct: 0 };
    for (let step = 0; step < STEPS; step += 1) {
      for (const replica of replicas) if (rng.chance(0.3)) due.direct += await act(replica, rng);
      const second = Math.ceil(Date.now() / SECOND);
      if (replicas.some((each) => each.cronJob?.isActive && second % periodSeconds === 0)) due.cron.push(second);
      if (replicas.some(({ registry }) => registry.getIntervals().length > 0)) due.interval.push(second);
      await jest.advanceTimersByTimeAsync(SECOND);
    }

    // A job that is started again may also catch up on the tick before.
    expect(runs.cron.filter((tick) => due.cron.includes(tick))).toEqual(due.cron);
    expect(runs.cron).toEqual([...new Set(runs.cron)]);
    expect([runs.interval, runs.direct, log.errors, log.warnings]).toEqual([due.interval, due.direct, [], []]);
  },
);
