import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Controller, Get, Injectable, UseInterceptors } from '@nestjs/common';
import { SpanStatusCode } from '@opentelemetry/api';
import { JobScheduler, Locked, LockInterceptor, LockModule, LockService, WithoutOverlapping } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';
import {
  advanceSeconds,
  flushEventLoop,
  freezeTime,
  startHttpApp,
  startApp,
  until,
} from '../support/applications/apps.js';
import { Telemetry } from '../support/applications/telemetry.js';

@Injectable()
class Orders {
  @Locked((id: number) => `order:${id}`)
  async ship(id: number): Promise<number> {
    return id;
  }

  @Locked('stock', { service: 'stock' })
  async count(): Promise<void> {}
}

@Controller()
class OrdersController {
  constructor(private readonly orders: Orders) {}

  @Get('decorated')
  decorated(): Promise<number> {
    return this.orders.ship(1);
  }

  @Get('intercepted')
  @UseInterceptors(LockInterceptor('cart'))
  intercepted(): string {
    return 'done';
  }
}

const stock = () => LockModule.forRoot({ name: 'stock', backend: new MemoryBackend() });
const application = () => ({
  imports: [LockModule.forRoot(), stock(), LockTelemetryModule.forRoot()],
  controllers: [OrdersController],
  providers: [Orders],
});

let telemetry: Telemetry;

beforeEach(() => {
  telemetry = new Telemetry();
});
afterEach(() => telemetry.stop());

@Injectable()
class Reports {
  @WithoutOverlapping()
  async send(): Promise<void> {
    await flushEventLoop();
  }
}

describe('LockTelemetryModule', () => {
  it('tells a run that was skipped from contention', async () => {
    const app = await startApp({
      imports: [LockModule.forRoot(), LockTelemetryModule.forRoot()],
      providers: [Reports],
    });
    const reports = app.get(Reports);
    await Promise.all([reports.send(), reports.send()]);
    const failures = await telemetry.points('lock.not_acquired');
    expect(failures.map(({ attributes, value }) => [attributes['error.type'], value])).toEqual([['skipped', 1]]);
  });

  it.each([
    [100, 'skipped', SpanStatusCode.UNSET],
    [5_000, 'busy', SpanStatusCode.ERROR],
  ])('counts a job that has waited for %i ms in vain as %s', async (waitMs, errorType, code) => {
    const app = await startApp({
      imports: [LockModule.forRoot(), LockTelemetryModule.forRoot()],
      providers: [Reports],
    });
    const locks = app.get(LockService);
    await app.get(Reports).send();
    await using _ = await locks.acquire('a');
    freezeTime();
    await Promise.all([locks.tryAcquire('a', { operation: 'Reports.send', waitMs }), advanceSeconds(10)]);
    expect(await telemetry.total('lock.not_acquired', { 'error.type': errorType })).toBe(1);
    expect(telemetry.spans.at(-1)).toMatchObject({ name: 'lock.acquire Reports.send', status: { code } });
  });

  it('names a job of JobScheduler by its operation if there is no keyTemplate', async () => {
    const app = await startApp({ imports: [LockModule.forRoot(), LockTelemetryModule.forRoot()] });
    await app.get(JobScheduler).set('reminder:7', { cron: new Date(), catchUpMs: 600_000 }, () => undefined);
    await until(async () => (await telemetry.total('lock.job.ticks')) === 1);
    expect(await telemetry.total('lock.job.ticks', { 'lock.job': 'JobScheduler.set' })).toBe(1);
  });

  it('observes decorated methods, intercepted handlers and run, of every lock service, by operation', async () => {
    const get = await startHttpApp(application());
    await get('/decorated');
    await get('/intercepted');
    await get.app.get(Orders).count();
    await get.app.get(LockService).run('a', { operation: 'by hand' }, () => undefined);
    const operations = (await telemetry.points('lock.hold.duration')).map(({ attributes, value }) => [
      attributes['lock.service'],
      attributes['lock.operation'],
      value,
    ]);
    expect(operations).toEqual([
      ['default', 'Orders.ship', 1],
      ['default', 'OrdersController.intercepted', 1],
      ['stock', 'Orders.count', 1],
      ['default', 'by hand', 1],
    ]);
    expect(telemetry.spans.map(({ name }) => name)).toContain('lock.hold Orders.ship');
    expect(await telemetry.names()).toEqual(['lock.held', 'lock.hold.duration', 'lock.wait.duration', 'lock.waiting']);
  });

  it('counts the locks that a shutdown takes, and no later ones', async () => {
    const app = await startApp({
      imports: [LockModule.forRoot({ backend: new MemoryBackend(), drainMs: 20 }), LockTelemetryModule.forRoot()],
    });
    const lock = await app.get(LockService).acquire('a');
    await app.close();
    expect(lock.signal.aborted).toBe(true);
    expect(await telemetry.total('lock.losses', { 'error.type': 'closed' })).toBe(1);
    expect(await telemetry.total('lock.held')).toBe(0);

    const other = await startApp({ imports: [LockModule.forRoot()] });
    await other.get(LockService).run('a', () => undefined);
    expect(await telemetry.total('lock.wait.duration')).toBe(1);
  });
});
