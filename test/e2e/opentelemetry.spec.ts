import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Controller, Get, Injectable, UseInterceptors } from '@nestjs/common';
import { Locked, LockInterceptor, LockModule, LockService, WithoutOverlapping } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';
import { flushEventLoop, startHttpApp, startApp } from '../support/applications/apps.js';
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
