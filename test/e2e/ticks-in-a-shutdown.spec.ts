import { get } from 'node:http';
import { createRequire } from 'node:module';
import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import * as nestCommon from '@nestjs/common';
import { Controller, Get, type INestApplication, Inject, Injectable, Module, type Type } from '@nestjs/common';
import * as nestCore from '@nestjs/core';
import * as newestSchedule from '@nestjs/schedule';
import { currentTick, JobScheduler, LockModule, LockService, OnOneInstance } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { flushEventLoop, freezeTime, LogCollector, until } from '../support/applications/apps.js';
import { cacheCronDates } from '../support/time/cron-cache.js';

// Version 5 is CommonJS. Node.js lets it require the ES modules of Nest, but Jest does not, so they are handed to it.
jest.doMock('@nestjs/common', () => nestCommon);
jest.doMock('@nestjs/core', () => nestCore);
const schedule5: typeof newestSchedule = createRequire(import.meta.url)('schedule5');

const SECOND = 1_000;
const MINUTE = 60 * SECOND;
const TICK = Date.parse('2027-03-01T06:00:00Z');
const CRON = '0 6 * * *';
/** How long the slow phase of a shutdown takes. The tick comes after its first second. */
const PHASE_MS = 4 * SECOND;
const STEPS = [1, 2, 3, 4];

/** The phases of a shutdown, in their order. */
const PHASES = ['drain', 'onModuleDestroy', 'beforeApplicationShutdown', 'server', 'onApplicationShutdown'] as const;
type Phase = (typeof PHASES)[number];

const VERSIONS = [
  { version: 'the newest version', schedule: newestSchedule, lastFiringPhase: 'beforeApplicationShutdown' },
  { version: 'version 5', schedule: schedule5, lastFiringPhase: 'onApplicationShutdown' },
] as const;

const JOBS = (['@Cron', '@Interval', 'JobScheduler'] as const).flatMap((form) =>
  [true, false].map((readsIsClosing) => ({ form, readsIsClosing })),
);

interface Settings extends Readonly<(typeof JOBS)[number]> {
  readonly schedule: typeof newestSchedule;
}

const delay = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
const passUntil = (time: number): Promise<void> => jest.advanceTimersByTimeAsync(time - Date.now());

let backend: MemoryBackend;
let log: LogCollector;
/** The steps that the job has written for `TICK`. */
let rows: number[];
let replicas: Replica[];

/** An application with one job, which takes longer than any phase of its shutdown. */
class Replica {
  /** Whether the scheduler has fired for `TICK`, as seen by a job without a lock. */
  hasFired = false;
  private app!: INestApplication;
  private slowPhase: Phase | undefined;
  private hasRequest = false;
  private hasExited = false;

  static async start(settings: Settings): Promise<Replica> {
    const replica = new Replica();
    replica.app = await nestCore.NestFactory.create(replica.createModule(settings), { logger: log });
    replicas.push(replica);
    await replica.app.init();
    return replica;
  }

  /** Lets time pass until the application has closed, which spends `PHASE_MS` in the slow phase. */
  async shutDown(slowPhase?: Phase): Promise<void> {
    if (this.hasExited) return;
    this.slowPhase = slowPhase;
    if (slowPhase === 'drain') void this.app.get(LockService).run('import', () => delay(PHASE_MS));
    if (slowPhase === 'server') await this.sendSlowRequest();
    const closed = this.app.close().finally(() => (this.hasExited = true));
    await flushEventLoop();
    await jest.advanceTimersByTimeAsync(2 * PHASE_MS);
    await closed;
  }

  private async sendSlowRequest(): Promise<void> {
    await this.app.listen(0, '127.0.0.1');
    get(await this.app.getUrl(), { agent: false }, (response) => response.resume());
    await until(() => this.hasRequest);
  }

  private createModule({ schedule, form, readsIsClosing }: Settings): Type {
    const { Cron, Interval, ScheduleModule } = schedule;
    const pauseIn = (phase: Phase) => (): unknown => phase === this.slowPhase && delay(PHASE_MS);
    const onRequest = (): void => void (this.hasRequest = true);
    const onFired = (): void => void (this.hasFired = true);
    const work = async (): Promise<void> => {
      const locks = this.app.get(LockService);
      for (const step of STEPS) {
        if (this.hasExited || (readsIsClosing && locks.isClosing)) return;
        if (Number(currentTick()) === TICK) rows.push(step);
        await delay(PHASE_MS);
      }
    };

    @Injectable()
    class DecoratedJob {
      @(form === '@Cron' ? Cron(CRON) : Interval(MINUTE))
      @OnOneInstance()
      send(): Promise<void> {
        return work();
      }
    }

    @Injectable()
    class RuntimeJob {
      constructor(@Inject(JobScheduler) private readonly scheduler: JobScheduler) {}

      onModuleInit(): Promise<void> {
        return this.scheduler.set('send', { cron: CRON }, work);
      }
    }

    @Injectable()
    class Surroundings {
      readonly onModuleDestroy = pauseIn('onModuleDestroy');
      readonly beforeApplicationShutdown = pauseIn('beforeApplicationShutdown');
      readonly onApplicationShutdown = pauseIn('onApplicationShutdown');

      @Cron(CRON)
      observe(): void {
        onFired();
      }
    }

    @Controller()
    class Exports {
      @Get()
      download(): Promise<void> {
        onRequest();
        return delay(PHASE_MS);
      }
    }

    @Module({
      imports: [LockModule.forRoot({ backend }), ScheduleModule.forRoot()],
      controllers: [Exports],
      providers: [form === 'JobScheduler' ? RuntimeJob : DecoratedJob, Surroundings],
    })
    class AppModule {}
    return AppModule;
  }
}

cacheCronDates();

beforeEach(() => {
  freezeTime();
  jest.setSystemTime(TICK - MINUTE);
  [backend, log, rows, replicas] = [new MemoryBackend({ expires: true }), new LogCollector(), [], []];
});

describe.each(VERSIONS)('with $version of @nestjs/schedule', ({ schedule, lastFiringPhase }) => {
  afterEach(async () => {
    for (const replica of replicas) await replica.shutDown();
  });

  describe.each(PHASES)('a tick in the phase "%s" of a shutdown', (phase) => {
    it.each(JOBS)('is done completely by another replica ($form, reads isClosing: $readsIsClosing)', async (job) => {
      const settings = { ...job, schedule };
      const closing = await Replica.start(settings);
      // An interval is not caught up, so it needs a second replica, whose timer fires later in the same period.
      await passUntil(TICK - MINUTE + 10 * SECOND);
      if (job.form === '@Interval') await Replica.start(settings);
      await passUntil(TICK - SECOND);
      await closing.shutDown(phase);
      if (job.form !== '@Interval') await Replica.start(settings);
      await jest.advanceTimersByTimeAsync(30 * SECOND);
      expect(rows).toEqual(STEPS);
      expect([log.warnings, log.errors]).toEqual([[], []]);
      expect(closing.hasFired).toBe(PHASES.indexOf(phase) <= PHASES.indexOf(lastFiringPhase));
    });
  });
});
