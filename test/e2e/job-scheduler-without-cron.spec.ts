import { describe, expect, it, jest } from '@jest/globals';
import { JobScheduler, LockModule } from 'nestjs-locked';
import { startApp } from '../support/applications/apps.js';

jest.unstable_mockModule('cron', () => {
  throw new Error("Cannot find package 'cron'");
});

describe('JobScheduler without the package cron', () => {
  it('says how to install it for an expression, and does not need it for a date', async () => {
    const scheduler = (await startApp({ imports: [LockModule.forRoot()] })).get(JobScheduler);
    await expect(scheduler.set('daily', { cron: '0 3 * * *' }, () => undefined)).rejects.toThrow(
      'JobScheduler.set("daily"): cron cannot be loaded. Run npm install cron.',
    );
    await scheduler.set('once', { cron: new Date(Date.now() + 86_400_000) }, () => undefined);
    expect(scheduler.list()).toEqual(['once']);
  });
});
