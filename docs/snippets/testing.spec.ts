import { expect, it, jest } from '@jest/globals';
import { OrderController } from './order.controller.js';
import { Orders } from './orders.js';
import { AppModule } from './redis.js';
// #region without-nest
import { attachLockService, NoopLockService } from 'nestjs-locked/testing';

it('ships an order', async () => {
  const orders = attachLockService(new OrderController(new Orders()), new NoopLockService());
  expect(await orders.ship('7')).toBe('order 7 shipped');
});
// #endregion

// #region application
import { Test } from '@nestjs/testing';
import { LOCK_MODULE_OPTIONS } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';

it('answers 423 while another replica ships the order', async () => {
  const backend = new TestingBackend();
  const module = await Test.createTestingModule({ imports: [AppModule] })
    .overrideProvider(LOCK_MODULE_OPTIONS) // so the factory that connects to Redis does not run
    .useValue({ backend, waitMs: 0 })
    .compile();
  const app = module.createNestApplication();
  await app.listen(0, '127.0.0.1');
  const url = `${await app.getUrl()}/orders/7/ship`;

  const lock = await backend.hold('order:7');
  expect((await fetch(url, { method: 'POST' })).status).toBe(423);
  await lock.release();
  expect((await fetch(url, { method: 'POST' })).status).toBe(201);
  await app.close();
});
// #endregion

// #region fake-timers
import { LockModule, LockNotAcquiredError } from 'nestjs-locked';

it('waits 20 seconds for a busy order', async () => {
  jest.useFakeTimers(); // with Vitest: vi.useFakeTimers()
  const backend = new TestingBackend();
  const imports = [LockModule.forRoot({ backend })];
  const module = await Test.createTestingModule({
    imports,
    controllers: [OrderController],
    providers: [Orders],
  }).compile();

  await backend.hold('order:7');
  const shipped = expect(module.get(OrderController).ship('7')).rejects.toThrow(LockNotAcquiredError);
  await jest.advanceTimersByTimeAsync(20_000);
  await shipped;
  jest.useRealTimers();
});
// #endregion

// #region job
import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { OnOneInstance } from 'nestjs-locked';

const sent: string[] = [];

@Injectable()
class Reports {
  @Cron('0 6 * * *')
  @OnOneInstance()
  async send(): Promise<void> {
    sent.push('report');
  }
}

it('sends the report once, although two replicas run', async () => {
  jest.useFakeTimers({ now: new Date('2026-12-24T05:59:59') });
  const backend = new TestingBackend(); // both replicas use it
  const imports = [ScheduleModule.forRoot(), LockModule.forRoot({ backend })];
  const startReplica = async (): Promise<void> => {
    const module = await Test.createTestingModule({ imports, providers: [Reports] }).compile();
    await module.init(); // starts the schedule
  };
  await startReplica();
  await startReplica();
  await jest.advanceTimersByTimeAsync(2_000);
  expect(sent).toEqual(['report']);
  jest.useRealTimers();
});
// #endregion
