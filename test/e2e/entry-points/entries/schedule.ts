import { Injectable, type Type } from '@nestjs/common';
import { Cron, CronExpression, Interval, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import { type Cell, type EntryPoint } from '../cell.js';
import { KEY, Worker } from '../workshop.js';
import { compile } from './application.js';

/** Returns a class with two scheduled methods, because a timeout fires once. */
function jobsOf(cell: Cell, scheduled: () => MethodDecorator): Type {
  @Injectable(cell.options)
  class Jobs extends Worker {
    @cell.locked(KEY, scheduled())
    async handle(): Promise<void> {
      await this.work();
    }

    @cell.locked(KEY, scheduled())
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
    open: async (cell, site) => {
      const jobs = jobsOf(cell, scheduled);
      const module = await compile(site, { imports: [ScheduleModule.forRoot()], providers: [jobs] });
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
