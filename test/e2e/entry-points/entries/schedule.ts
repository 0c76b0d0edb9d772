import { Injectable, type Type } from '@nestjs/common';
import { Cron, CronExpression, Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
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
      return {
        app,
        handler: [jobs, 'handle'],
        // The schedule calls the method.
        call: async () => undefined,
        close: () => app.close(),
      };
    },
  };
}

export const scheduleEntryPoints = {
  // On a busy machine, a tick may be late. By default, such a tick is skipped.
  '@Cron': entryPoint(() => Cron(CronExpression.EVERY_SECOND, { threshold: 60_000 })),
  '@Interval': entryPoint(() => Interval(50)),
  '@Timeout': entryPoint(() => Timeout(1)),
};
