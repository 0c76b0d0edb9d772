import { Injectable, type Type } from '@nestjs/common';
import { Cron, CronExpression, Interval, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import { type Variant, type EntryPoint } from '../variant.js';
import { KEY, Worker } from '../workload.js';
import { compileApp } from './application.js';

/** Returns a class with two scheduled methods, because a timeout fires once. */
function createJobs(variant: Variant, scheduled: () => MethodDecorator): Type {
  @Injectable(variant.options)
  class Jobs extends Worker {
    @variant.locked(KEY, scheduled())
    async handle(): Promise<void> {
      await this.work();
    }

    @variant.locked(KEY, scheduled())
    async handleToo(): Promise<void> {
      await this.work();
    }
  }
  return Jobs;
}

function entryPoint(scheduled: () => MethodDecorator): EntryPoint {
  return {
    // ScheduleModule ignores a provider that is not static, with a warning.
    scopes: ['singleton'],
    open: async (variant, appContext) => {
      const jobs = createJobs(variant, scheduled);
      const module = await compileApp(appContext, { imports: [ScheduleModule.forRoot()], providers: [jobs] });
      const app = await module.createNestApplication().init();
      const registry = app.get(SchedulerRegistry);
      const cronJobs = [...registry.getCronJobs().values()];
      return {
        app,
        handler: [jobs, 'handle'],
        // Each call triggers one cron job. Intervals and timeouts fire by themselves.
        call: async () => void cronJobs.shift()?.fireOnTick(),
        close: () => {
          // A tick during the shutdown could find the lock service closed, and would log an error.
          for (const name of registry.getIntervals()) registry.deleteInterval(name);
          return app.close();
        },
      };
    },
  };
}

export const scheduleEntryPoints = {
  // The test triggers the ticks, because it would wait up to a second for each real one.
  '@Cron': entryPoint(() => Cron(CronExpression.EVERY_SECOND, { disabled: true })),
  '@Interval': entryPoint(() => Interval(50)),
  '@Timeout': entryPoint(() => Timeout(1)),
};
