import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { BullModule, getQueueToken, Processor, WorkerHost } from '@nestjs/bullmq';
import type { INestApplication, Type } from '@nestjs/common';
import type { Job, Queue } from 'bullmq';
import { Locked, LockModule, type LockModuleOptions, LockService } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { CustomersService } from '../../../docs/snippets/one-job-per-customer/customers.service.js';
import { SyncProcessor } from '../../../docs/snippets/one-job-per-customer/sync.processor.js';
import { createApp, LogCollector } from '../../support/applications/apps.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { Deferred } from '../../support/time/deferred.js';
import { until } from '../../support/time/until.js';

/** The control, whose jobs wait for their lock. */
@Processor('sync', { concurrency: 10 })
class WaitingProcessor extends WorkerHost {
  constructor(private readonly customers: CustomersService) {
    super();
  }

  @Locked((job: Job) => `customer:${job.data.customerId}`, { waitMs: 50, backendTimeoutMs: 60_000 })
  async process(job: Job): Promise<void> {
    await this.customers.sync(job.data.customerId);
  }
}

describe('the recipe "One BullMQ job at a time for each customer"', () => {
  const SLOW_CUSTOMER = 7;
  const slowJobs = Array.from({ length: 24 }, () => SLOW_CUSTOMER);
  const apps: INestApplication[] = [];
  const sync = jest.fn<CustomersService['sync']>();
  let queueServer: RedisServer;
  let lockServer: RedisServer;
  let queue: Queue;
  let locks: LockService;
  let log: LogCollector;
  let slowWork: Deferred;

  beforeEach(async () => {
    [queueServer, lockServer] = await Promise.all([startRedisServer(), startRedisServer()]);
    log = new LogCollector();
    slowWork = new Deferred();
    sync.mockReset().mockImplementation(async (id) => {
      const count = await countSyncs(id);
      if (id === SLOW_CUSTOMER) await slowWork.promise;
      await queueServer.admin.set(`syncs:${id}`, count + 1);
    });
  });
  afterEach(async () => {
    slowWork.resolve();
    await Promise.all(apps.splice(0).map((app) => app.close()));
    await Promise.all([queueServer.stop(), lockServer.stop()]);
  });

  it('serves other customers while one has more jobs than the workers have slots, and loses no job', async () => {
    await start(SyncProcessor);
    await start(SyncProcessor);
    await add(...slowJobs, 1, 2, 3);
    expect(await untilFinished(3)).toEqual({ completed: 3, failed: 0 });
    slowWork.resolve();
    expect(await untilFinished(27)).toEqual({ completed: 27, failed: 0 });
    expect(await Promise.all([SLOW_CUSTOMER, 1, 2, 3].map(countSyncs))).toEqual([24, 1, 1, 1]);
    expect((await queue.getCompleted()).filter((job) => job.attemptsMade !== 1)).toEqual([]);
  });

  it('is needed, because jobs that wait for their lock fail for good', async () => {
    await start(WaitingProcessor);
    await add(...slowJobs);
    expect(await untilFinished(23)).toEqual({ completed: 0, failed: 23 });
  });

  it('delays a job while the backend is down, and logs the reason', async () => {
    await start(SyncProcessor);
    await lockServer.kill();
    await add(1);
    const isLogged = () => log.warnings.some((line) => line.includes('Delaying job 1'));
    await until('the job was tried', async () => isLogged() || (await queue.getFailedCount()) > 0);
    await lockServer.restart();
    expect(await untilFinished(1)).toEqual({ completed: 1, failed: 0 });
    expect(await countSyncs(1)).toBe(1);
  });

  it.each([
    [
      'a nested lock is busy',
      () => locks.run('invoice', { waitMs: 0, backendTimeoutMs: 60_000 }, () => undefined),
      'Could not acquire',
    ],
    ['its lock is lost', () => lockServer.admin.flushall(), 'was lost'],
  ])('fails a job instead of repeating its work if %s', async (_, work, reason) => {
    await start(SyncProcessor);
    const invoice = await locks.acquire('invoice');
    sync.mockImplementationOnce(async () => void (await work()));
    await add(1);
    const counts = await untilFinished(1);
    await invoice.release();
    expect([counts, sync.mock.calls.length]).toEqual([{ completed: 0, failed: 1 }, 1]);
    expect((await queue.getFailed())[0]?.failedReason).toContain(reason);
  });

  it('finishes a job that outlasts drainMs in a shutdown, and leaves the others to the next replica', async () => {
    await start(SyncProcessor, { drainMs: 0 });
    await add(...slowJobs.slice(0, 3));
    await until('a job runs', () => sync.mock.calls.length === 1);
    const app = apps.pop()!;
    const { worker } = app.get(SyncProcessor);
    const closed = app.close();
    await until('the worker closes', () => worker.closing !== undefined);
    await start(SyncProcessor);
    slowWork.resolve();
    await closed;
    expect(await untilFinished(3)).toEqual({ completed: 3, failed: 0 });
    expect(await countSyncs(SLOW_CUSTOMER)).toBe(3);
  });

  it('begins no job during a shutdown, and still waits for a running one after drainMs', async () => {
    await start(SyncProcessor, { drainMs: 0 });
    await add(SLOW_CUSTOMER);
    await until('a job runs', () => sync.mock.calls.length === 1);
    await locks.drain();
    await add(1, 2, 3);
    await until('a job was taken', async () => (await queue.getJobCountByTypes('delayed', 'completed')) > 0);
    expect(sync.mock.calls).toEqual([[SLOW_CUSTOMER]]);
    const closed = apps.pop()!.close();
    await start(SyncProcessor);
    expect(await untilFinished(3)).toEqual({ completed: 3, failed: 0 });
    slowWork.resolve();
    await closed;
    expect(await untilFinished(4)).toEqual({ completed: 4, failed: 0 });
    expect(await Promise.all([SLOW_CUSTOMER, 1, 2, 3].map(countSyncs))).toEqual([1, 1, 1, 1]);
  });

  async function start(processor: Type<WorkerHost>, options: LockModuleOptions = {}): Promise<void> {
    const backend = new RedisBackend({ url: lockServer.url });
    const imports = [
      BullModule.forRoot({ connection: { url: queueServer.url } }),
      BullModule.registerQueue({ name: 'sync' }),
      LockModule.forRoot({ backend, waitMs: Infinity, ...options }),
    ];
    const providers = [processor, { provide: CustomersService, useValue: { sync } }];
    const app = await createApp({ imports, providers }, log);
    apps.push(await app.init());
    queue = app.get(getQueueToken('sync'));
    locks = app.get(LockService);
    await app.get(processor).worker.waitUntilReady();
    await until('the backend responds', () => locks.inspect('any'));
  }

  async function add(...customerIds: number[]): Promise<void> {
    await queue.addBulk(customerIds.map((customerId) => ({ name: 'sync', data: { customerId } })));
  }

  async function countSyncs(id: number): Promise<number> {
    return Number(await queueServer.admin.get(`syncs:${id}`));
  }

  async function untilFinished(count: number): Promise<Record<string, number>> {
    await until(
      `${count} jobs have finished`,
      async () => (await queue.getJobCountByTypes('completed', 'failed')) >= count,
    );
    return queue.getJobCounts('completed', 'failed');
  }
});
