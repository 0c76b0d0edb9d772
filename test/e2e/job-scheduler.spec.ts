import { afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { type INestApplication, Inject, Injectable, type OnModuleInit, type Provider } from '@nestjs/common';
import { Interval, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { CronTime } from 'cron';
import {
  currentTick,
  JobScheduler,
  LeaderElection,
  LockConfigError,
  LockModule,
  LockService,
  OnOneInstance,
  type ScheduledJobOptions,
} from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import {
  captureError,
  CriticalSection,
  getQueueCounts,
  held,
  LogCollector,
  startApp,
} from '../support/applications/apps.js';

const SECOND = 1_000;
const MINUTE = 60_000;
const EACH_TEN_SECONDS = { cron: '*/10 * * * * *' };

let backend: MemoryBackend;
let log: LogCollector;
/** The planned time of each run, such as `'06:00:10'`. */
let runs: string[];
let outcomes: string[];

// The first import of the package must not depend on the timers of a test.
beforeAll(() => import('cron'));
beforeEach(() => {
  jest.useFakeTimers({ now: new Date('2026-12-24T06:00:01Z') });
  [backend, log, runs, outcomes] = [new MemoryBackend(), new LogCollector(), [], []];
});

const pass = (ms: number): Promise<void> => jest.advanceTimersByTimeAsync(ms);
const timeOf = (date: Date | undefined): string => date?.toISOString().slice(11, 19) ?? 'no tick';
const record = (): number => runs.push(timeOf(currentTick()));

async function startReplica(...providers: Provider[]): Promise<INestApplication> {
  const app = await startApp({ imports: [LockModule.forRoot({ backend })], providers }, log);
  app.get(LockService).subscribe((event) => {
    if (event.type === 'tick') outcomes.push(`${event.key} ${timeOf(event.plannedAt)} ${event.outcome}`);
  });
  return app;
}

/** Starts three replicas, and returns a function that makes a call on each of their schedulers. */
async function startReplicas() {
  const schedulers: JobScheduler[] = [];
  for (let n = 0; n < 3; n += 1) schedulers.push((await startReplica()).get(JobScheduler));
  return <T>(call: (scheduler: JobScheduler) => T) => Promise.all(schedulers.map(call));
}

/** Returns a provider that sets the job `report` during startup. */
function provideReport(options: ScheduledJobOptions): Provider {
  @Injectable()
  class Reports implements OnModuleInit {
    constructor(@Inject(JobScheduler) private readonly scheduler: JobScheduler) {}

    onModuleInit(): Promise<void> {
      return this.scheduler.set('report', options, record);
    }
  }
  return Reports;
}

describe('JobScheduler', () => {
  it('runs each tick on one replica while a job is added, changed and removed', async () => {
    const onEach = await startReplicas();
    await onEach((scheduler) => scheduler.set('report', EACH_TEN_SECONDS, record));
    await pass(20 * SECOND);
    await onEach((scheduler) => scheduler.set('report', { cron: '*/15 * * * * *' }, record));
    await pass(25 * SECOND);
    expect(await onEach((scheduler) => scheduler.list())).toEqual([['report'], ['report'], ['report']]);
    expect(await onEach((scheduler) => scheduler.remove('report'))).toEqual([true, true, true]);
    await pass(MINUTE);
    expect(await onEach((scheduler) => scheduler.remove('report'))).toEqual([false, false, false]);
    await onEach((scheduler) => scheduler.set('report', { cron: '*/15 * * * * *' }, record));
    await pass(15 * SECOND);
    const ticks = ['06:00:10', '06:00:20', '06:00:30', '06:00:45', '06:02:00'];
    expect([runs, outcomes]).toEqual([ticks, ticks.map((tick) => `report ${tick} completed`)]);
    expect([log.errors, log.warnings]).toEqual([[], []]);
  });

  it.each([
    ['the same options', () => ({})],
    ['other options', (n: number) => ({ catchUpMs: n })],
  ])('loses and repeats no tick if the job is set each second with %s', async (_what, getOptions) => {
    const onEach = await startReplicas();
    for (let n = 0; n < 25; n += 1) {
      const handler = () => runs.push(`${timeOf(currentTick())} by handler ${n}`);
      await onEach((scheduler) => scheduler.set('report', { ...EACH_TEN_SECONDS, ...getOptions(n) }, handler));
      await pass(n === 0 ? SECOND / 2 : SECOND);
    }
    expect(runs).toEqual(['06:00:10 by handler 9', '06:00:20 by handler 19']);
  });

  it('applies the calls for one key in their order, although nobody awaits them', async () => {
    const scheduler = (await startReplica()).get(JobScheduler);
    const results = await Promise.allSettled([
      scheduler.set('report', EACH_TEN_SECONDS, record),
      scheduler.remove('report'),
      scheduler.set('report', EACH_TEN_SECONDS, record),
      scheduler.set('report', { cron: new Date('2026-12-24T06:00:05Z') }, record),
      scheduler.set('report', { cron: 'never' }, record),
    ]);
    await pass(MINUTE);
    expect(results.slice(1, 2)).toEqual([{ status: 'fulfilled', value: true }]);
    expect([results.at(-1)?.status, runs]).toEqual(['rejected', ['06:00:05']]);
  });

  it.each([{ timeZone: 'Asia/Kolkata' }, { utcOffset: 330 }])('reads the expression with %j', async (zone) => {
    await startReplica(provideReport({ cron: '31 11 * * *', ...zone }));
    await pass(2 * MINUTE);
    expect(runs).toEqual(['06:01:00']);
  });

  it('runs a job with a date once, also if a replica sets it again later', async () => {
    const provider = provideReport({ cron: new Date('2026-12-24T06:03:00Z') });
    await startReplica(provider);
    await startReplica(provider);
    await pass(10 * MINUTE);
    await startReplica(provider);
    await pass(MINUTE);
    expect([outcomes, log.errors]).toEqual([['report 06:03:00 completed'], []]);
  });

  it.each([
    ['06:00:05', 'completed'],
    ['05:00:00', 'missed'],
  ])('forgets a job for %s after its tick, which is %s once however often it is set', async (time, outcome) => {
    const onEach = await startReplicas();
    for (let n = 0; n < 4; n += 1) {
      await onEach((scheduler) => scheduler.set('report', { cron: new Date(`2026-12-24T${time}Z`) }, record));
      await pass(20 * SECOND);
      expect(await onEach((scheduler) => scheduler.list())).toEqual([[], [], []]);
    }
    expect([outcomes, log.errors.length]).toEqual([[`report ${time} ${outcome}`], Number(outcome === 'missed')]);
  });

  it('runs a job once whose date has passed within catchUpMs', async () => {
    const onEach = await startReplicas();
    const options = { cron: new Date('2026-12-24T05:30:00Z'), catchUpMs: 60 * MINUTE };
    await onEach((scheduler) => scheduler.set('report', options, record));
    await pass(MINUTE);
    expect(outcomes).toEqual(['report 05:30:00 completed']);
  });

  it('does not parse the expression of an unchanged job again', async () => {
    const scheduler = (await startReplica()).get(JobScheduler);
    await scheduler.set('report', EACH_TEN_SECONDS, record);
    const parse = jest.spyOn(CronTime.prototype as unknown as { _parse(): void }, '_parse');
    await scheduler.set('report', { ...EACH_TEN_SECONDS }, record);
    const callsIfUnchanged = parse.mock.calls.length;
    await scheduler.set('report', { ...EACH_TEN_SECONDS, timeZone: 'Asia/Kolkata' }, record);
    expect([callsIfUnchanged, parse.mock.calls.length]).toEqual([0, 1]);
    parse.mockRestore();
  });

  describe('with 100 jobs that are due at once, on a backend that needs 4 s for a read', () => {
    let app: INestApplication;
    // The shutdown waits for the slow reads, which end only in fake time.
    afterEach(() => Promise.all([app.close(), pass(MINUTE)]));

    async function startJobs(catchUpMs: number, cron = '0 7 * * *') {
      app = await startReplica();
      const scheduler = app.get(JobScheduler);
      for (let n = 0; n < 100; n += 1) await scheduler.set(`job ${n}`, { cron, timeZone: 'UTC', catchUpMs }, record);
      await pass(Date.parse('2026-12-24T06:59:59Z') - Date.now());
      const { records } = backend;
      const read = records.read.bind(records);
      const state = { isDown: false, reads: 0 };
      jest.spyOn(records, 'read').mockImplementation(async (name) => {
        state.reads += 1;
        await new Promise((resolve) => setTimeout(resolve, 4 * SECOND));
        if (state.isDown) throw new Error('connection reset');
        return read(name);
      });
      return state;
    }

    it('claims a few ticks at a time, and runs all of them, whatever catchUpMs is', async () => {
      const state = await startJobs(0);
      await pass(2 * SECOND);
      expect(state.reads).toBe(8);
      await pass(2 * MINUTE);
      expect([runs.length, log.errors]).toEqual([100, []]);
    });

    it('serves each job in turn if it cannot serve all between two ticks', async () => {
      await startJobs(0, '*/10 * 7 * * *');
      await pass(2 * MINUTE);
      expect(new Set(outcomes.map((each) => each.split(' ')[1])).size).toBe(100);
    });

    it('counts an outage also against the jobs that were still waiting for their turn', async () => {
      const state = await startJobs(10 * SECOND);
      state.isDown = true;
      await pass(20 * SECOND);
      state.isDown = false;
      await pass(2 * MINUTE);
      expect([runs, outcomes.filter((each) => each.endsWith('missed')).length]).toEqual([[], 100]);
    });
  });

  it('keeps a job with a date while its run is in progress on any replica', async () => {
    const onEach = await startReplicas();
    const room = new CriticalSection();
    await onEach((scheduler) => scheduler.set('report', { cron: new Date('2026-12-24T06:00:05Z') }, () => room.run()));
    await pass(MINUTE);
    const keys = await onEach((scheduler) => scheduler.list());
    room.open();
    await pass(MINUTE);
    expect([keys.flat().length, await onEach((scheduler) => scheduler.list())]).toEqual([3, [[], [], []]]);
  });

  it('catches up on a job that a shutdown hook has removed', async () => {
    const provider = provideReport({ cron: '5 6 * * *', timeZone: 'UTC', catchUpMs: 60 * MINUTE });
    const hook = {
      provide: 'hook',
      inject: [JobScheduler],
      useFactory: (scheduler: JobScheduler) => ({ beforeApplicationShutdown: () => scheduler.remove('report') }),
    };
    const app = await startReplica(provider, hook);
    await pass(SECOND);
    await Promise.all([app.close(), pass(10 * MINUTE)]);
    await startReplica(provider);
    await pass(SECOND);
    expect(runs).toEqual(['06:05:00']);
  });

  it('catches up on a tick for which no replica was running', async () => {
    const provider = provideReport({ cron: '5 6 * * *', timeZone: 'UTC', catchUpMs: 60 * MINUTE });
    const app = await startReplica(provider);
    await pass(SECOND);
    await Promise.all([app.close(), pass(10 * MINUTE)]);
    await startReplica(provider);
    await pass(SECOND);
    expect(runs).toEqual(['06:05:00']);
  });

  it('skips ticks with withoutOverlapping while an earlier run is in progress', async () => {
    const onEach = await startReplicas();
    const room = new CriticalSection();
    const options = { ...EACH_TEN_SECONDS, withoutOverlapping: true };
    await onEach((scheduler) => scheduler.set('report', options, () => room.run()));
    await pass(20 * SECOND);
    room.open();
    await pass(10 * SECOND);
    expect(outcomes).toEqual(['report 06:00:20 skipped', 'report 06:00:10 completed', 'report 06:00:30 completed']);
  });

  it('lets a handler remove its own job, and logs its error', async () => {
    const scheduler = (await startReplica()).get(JobScheduler);
    await scheduler.set('report', EACH_TEN_SECONDS, async () => {
      await scheduler.remove('report');
      throw new Error('out of paper');
    });
    await pass(MINUTE);
    expect([outcomes, log.errors]).toEqual([
      ['report 06:00:10 failed'],
      [expect.stringMatching(/^`report` of .* out of paper$/)],
    ]);
  });

  it('uses the lock service in service, and not the locks of the caller', async () => {
    const other = new MemoryBackend();
    const imports = [LockModule.forRoot({ backend }), LockModule.forRoot({ name: 'other', backend: other })];
    const app = await startApp({ imports });
    const options = { ...EACH_TEN_SECONDS, service: 'other' };
    await app.get(LockService).run('admin', () => app.get(JobScheduler).set('report', options, record));
    await pass(10 * SECOND);
    expect([runs, await backend.records.read('job/report')]).toEqual([['06:00:10'], undefined]);
    expect(await other.records.read('job/report')).toBeDefined();
  });

  it('never calls the handler if the lock service is a mock', async () => {
    const module = await Test.createTestingModule({
      imports: [LockModule.forRoot()],
      providers: [provideReport(EACH_TEN_SECONDS)],
    })
      .overrideProvider(LockService)
      .useValue({})
      .compile();
    await module.init();
    await pass(MINUTE);
    await module.close();
    expect(runs).toEqual([]);
  });

  it.each<[message: string, options: object, key?: string]>([
    ['cron must be a cron expression or a valid Date, not undefined', {}],
    ['cron must be a cron expression or a valid Date', { cron: new Date(Number.NaN) }],
    ['the schedule "61 * * * *" is invalid', { cron: '61 * * * *' }],
    ['the schedule "0 0 30 2 *" is invalid', { cron: '0 0 30 2 *' }],
    ['Invalid timezone', { ...EACH_TEN_SECONDS, timeZone: 'Europe/Atlantis' }],
    ['the options must come before the callback', () => undefined],
    ['unknown option "key"', { ...EACH_TEN_SECONDS, key: 'other' }],
    ["there is no lock service 'other'", { ...EACH_TEN_SECONDS, service: 'other' }],
    ['is longer than 800 bytes', EACH_TEN_SECONDS, 'ä'.repeat(401)],
  ])('rejects a wrong argument: %s', async (...[message, options, key = 'report']) => {
    const scheduler = (await startReplica()).get(JobScheduler);
    const error = await captureError(scheduler.set(key, options as ScheduledJobOptions, record));
    expect(error).toBeInstanceOf(LockConfigError);
    expect([(error as Error).message, scheduler.list()]).toEqual([expect.stringContaining(message), []]);
  });

  it('refuses the key of a decorated job, during and after startup', async () => {
    @Injectable()
    class Jobs {
      @Interval(MINUTE)
      @OnOneInstance({ key: 'report' })
      async send(): Promise<void> {}
    }
    const start = (...providers: Provider[]) =>
      startApp({ imports: [ScheduleModule.forRoot(), LockModule.forRoot()], providers });
    const message = 'is the key of a method with @OnOneInstance';
    await expect(start(Jobs, provideReport(EACH_TEN_SECONDS))).rejects.toThrow(message);
    const scheduler = (await start(Jobs)).get(JobScheduler);
    await expect(scheduler.set('report', EACH_TEN_SECONDS, record)).rejects.toThrow(message);
    await expect(scheduler.remove('report')).rejects.toThrow(message);
  });
});

it('starts jobs and leaders once in a microservice that calls init() before listen()', async () => {
  // The TCP server needs the real `nextTick`.
  jest.useFakeTimers({ now: Date.now(), doNotFake: ['nextTick'] });
  @Injectable()
  @LeaderElection('poller')
  class Poller {
    bootstraps = 0;
    onApplicationBootstrap = (): number => (this.bootstraps += 1);
    onLeadershipAcquired(): void {}
  }
  const providers = [provideReport(EACH_TEN_SECONDS), Poller];
  const module = await Test.createTestingModule({ imports: [LockModule.forRoot({ backend })], providers }).compile();
  const app = module.createNestMicroservice({ options: { host: '127.0.0.1', port: 0 }, logger: false });
  try {
    await app.init();
    await app.listen();
    await pass(10 * SECOND);
    await app.get(JobScheduler).remove('report');
    await pass(MINUTE);
    expect([app.get(Poller).bootstraps, runs]).toEqual([2, ['06:00:10']]);
    expect(await getQueueCounts(app.get(LockService), 'poller')).toEqual(held);
  } finally {
    await Promise.all([app.close(), pass(MINUTE)]);
  }
});
