import { beforeEach, expect, it, jest } from '@jest/globals';
import type { INestApplication, ModuleMetadata } from '@nestjs/common';
import { ConfigModule } from '@nestjs/config';
import { ScheduleModule } from '@nestjs/schedule';
import { JobScheduler, LockModule } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { BackupsService } from '../../../docs/snippets/task-scheduling/backups.service.js';
import { CatalogClient } from '../../../docs/snippets/task-scheduling/catalog.client.js';
import { CatalogService } from '../../../docs/snippets/task-scheduling/catalog.service.js';
import { FeedsService } from '../../../docs/snippets/task-scheduling/feeds.service.js';
import { ImportsService } from '../../../docs/snippets/task-scheduling/imports.service.js';
import { NewsletterService } from '../../../docs/snippets/task-scheduling/newsletter.service.js';
import { reportJobErrors } from '../../../docs/snippets/task-scheduling/report-job-errors.js';
import { ReportsService } from '../../../docs/snippets/task-scheduling/reports.service.js';
import { SchedulesRepository } from '../../../docs/snippets/task-scheduling/schedules.repository.js';
import { advanceSeconds, freezeTime, startApp } from '../../support/applications/apps.js';
import { MessageCollector } from '../../support/applications/message-collector.js';
import { FaultyNetwork } from '../../support/backends/test-cluster.js';
import { cacheCronDates } from '../../support/time/cron-cache.js';

let log: MessageCollector;

cacheCronDates();
beforeEach(() => {
  log = new MessageCollector();
  freezeTime();
  jest.setSystemTime(new Date('2026-01-01T00:00:01Z'));
});

async function startTwoReplicas({ imports = [], providers = [] }: ModuleMetadata): Promise<INestApplication> {
  const memory = new MemoryBackend({ expires: true });
  const start = (): Promise<INestApplication> =>
    startApp({ imports: [...imports, LockModule.forRoot({ backend: new FaultyNetwork(memory) })], providers }, log);
  await start();
  return start();
}

function sleepMinutes(minutes: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, minutes * 60_000));
}

it('runs each tick of a cron job on one replica, and a manual call without a tick', async () => {
  const app = await startTwoReplicas({ imports: [ScheduleModule.forRoot()], providers: [ReportsService] });
  await advanceSeconds(12);
  await app.get(ReportsService).sendReport();
  expect(log.getMessages(ReportsService)).toEqual([
    'Sending the report for 2026-01-01T00:00:05.000Z',
    'Sending the report for 2026-01-01T00:00:10.000Z',
    'Sending the report for undefined',
  ]);
});

it('runs each tick of a configured schedule on one replica, without ScheduleModule', async () => {
  const config = ConfigModule.forRoot({ load: [() => ({ NEWSLETTER_CRON: '*/5 * * * * *' })] });
  await startTwoReplicas({ imports: [config], providers: [NewsletterService] });
  await advanceSeconds(12);
  expect(log.getMessages(NewsletterService)).toHaveLength(2);
});

it('skips a tick during an earlier run, and a manual call too', async () => {
  const app = await startTwoReplicas({ imports: [ScheduleModule.forRoot()], providers: [ImportsService] });
  await advanceSeconds(125);
  await app.get(ImportsService).importOrders();
  await advanceSeconds(30);
  expect(log.getMessages(ImportsService).filter((message) => message === 'Importing orders')).toHaveLength(1);
});

it('skips the ticks during a run that hangs only until its maxHoldMs, and aborts its signal', async () => {
  const importFeed = jest.fn<CatalogClient['importFeed']>().mockReturnValueOnce(sleepMinutes(8));
  const providers = [FeedsService, { provide: CatalogClient, useValue: { importFeed } }];
  await startTwoReplicas({ imports: [ScheduleModule.forRoot()], providers });
  await advanceSeconds(5.5 * 60);
  expect(importFeed.mock.calls.map(([signal]) => signal?.aborted)).toEqual([false]);
  await advanceSeconds(2 * 60);
  expect(importFeed.mock.calls.slice(0, 2).map(([signal]) => signal?.aborted)).toEqual([true, false]);
  await advanceSeconds(40);
});

it('lets a nightly job wait for a frequent one, which skips its ticks until the nightly job has ended', async () => {
  jest.setSystemTime(new Date('2026-01-01T23:54:50Z'));
  const starts: string[] = [];
  const minutes = [6, 5, 0];
  const work = (name: string) => (): Promise<void> => {
    starts.push(`${name} ${new Date().toISOString().slice(11, 16)}`);
    return sleepMinutes(minutes.shift() ?? 0);
  };
  const useValue = { update: work('update'), rebuild: work('rebuild') };
  await startTwoReplicas({
    imports: [ScheduleModule.forRoot()],
    providers: [CatalogService, { provide: CatalogClient, useValue }],
  });
  await advanceSeconds(15.5 * 60);
  expect(starts).toEqual(['update 23:55', 'rebuild 00:01', 'update 00:10']);
});

it('passes the error of a job to an error tracker', async () => {
  const app = await startTwoReplicas({});
  const [error, captured] = [new Error('out of paper'), jest.fn()];
  reportJobErrors(app, captured);
  await app.get(JobScheduler).set('print', { cron: '*/5 * * * * *' }, () => Promise.reject(error));
  await advanceSeconds(5);
  expect(captured.mock.calls).toEqual([[error]]);
});

it('adds and removes the jobs of a database on all replicas', async () => {
  const schedules = new SchedulesRepository();
  const providers = [BackupsService, { provide: SchedulesRepository, useValue: schedules }];
  await startTwoReplicas({ imports: [ScheduleModule.forRoot()], providers });
  await schedules.save('acme', '* * * * *');
  await advanceSeconds(65);
  await schedules.delete('acme');
  await advanceSeconds(65);
  expect(log.getMessages(BackupsService)).toEqual(['Backing up acme']);
});

it('loads the schedules of the other tenants if one is invalid', async () => {
  const schedules = new SchedulesRepository();
  const providers = [BackupsService, { provide: SchedulesRepository, useValue: schedules }];
  const app = await startTwoReplicas({ imports: [ScheduleModule.forRoot()], providers });
  await schedules.save('february', '0 0 30 2 *');
  await schedules.save('acme', '* * * * *');
  await app.get(BackupsService).loadSchedules();
  expect(app.get(JobScheduler).list()).toEqual(['backup:acme']);
});
