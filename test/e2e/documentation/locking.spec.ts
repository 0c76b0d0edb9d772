import { once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { describe, expect, it, jest } from '@jest/globals';
import { type ExecutionContext, Injectable } from '@nestjs/common';
import { APP_GUARD } from '@nestjs/core';
import { Locked, LockService } from 'nestjs-locked';
import { BonusController } from '../../../docs/snippets/locking/bonus.controller.js';
import { InterestService } from '../../../docs/snippets/locking/interest.service.js';
import { InvoicesController } from '../../../docs/snippets/locking/invoices.controller.js';
import { InvoicesRepository } from '../../../docs/snippets/locking/invoices.repository.js';
import { OrdersRepository } from '../../../docs/snippets/locking/orders.repository.js';
import { OrdersService } from '../../../docs/snippets/locking/orders.service.js';
import { ReportsService } from '../../../docs/snippets/locking/reports.service.js';
import { TransfersService } from '../../../docs/snippets/locking/transfers.service.js';
import { WalletsRepository } from '../../../docs/snippets/locking/wallets.repository.js';
import { WalletsService } from '../../../docs/snippets/locking/wallets.service.js';
import { createRootModule } from '../../support/applications/create-root-module.js';
import { withApplication } from '../../support/repository/documentation.js';
import { until } from '../../support/time/until.js';

// The semaphore of the page is tested in test/compat/servers/samples/rate-limited-api.spec.ts.
describe('docs/locking.md', () => {
  it('does not both ship and cancel an order', async () => {
    await withApplication(createRootModule({ providers: [OrdersService, OrdersRepository] }), async (app) => {
      const orders = app.get(OrdersService);
      const results = await Promise.allSettled([orders.ship(7), orders.cancel(7), orders.cancel(8)]);
      expect(results.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
    });
  });

  it('loses no money and does not deadlock with opposite transfers', async () => {
    await withApplication(createRootModule({ providers: [TransfersService, WalletsRepository] }), async (app) => {
      const [transfers, wallets] = [app.get(TransfersService), app.get(WalletsRepository)];
      await wallets.setBalance(7, 100);
      const there = Array.from({ length: 10 }, () => transfers.transfer(7, 8, 3));
      const back = Array.from({ length: 10 }, () => transfers.transfer(8, 7, 1));
      await Promise.all([...there, ...back]);
      expect([await wallets.getBalance(7), await wallets.getBalance(8)]).toEqual([80, 20]);
    });
  });

  it('adds interest only to a wallet that is not locked, and releases the lock', async () => {
    await withApplication(createRootModule({ providers: [InterestService, WalletsRepository] }), async (app) => {
      const add = (): Promise<boolean> => app.get(InterestService).addInterestIfIdle(7);
      await app.get(WalletsRepository).setBalance(7, 100);
      const lock = await app.get(LockService).acquire('wallet:7');
      expect(await add()).toBe(false);
      await lock.release();
      expect([await add(), await add()]).toEqual([true, true]);
      expect(await app.get(WalletsRepository).getBalance(7)).toBe(102);
    });
  });

  it('runs the requests of one user one at a time, with the user that a guard has set', async () => {
    const canActivate = jest.fn((context: ExecutionContext) => {
      Object.assign(context.switchToHttp().getRequest<object>(), { user: { id: 7 } });
      return true;
    });
    const providers = [WalletsRepository, { provide: APP_GUARD, useValue: { canActivate } }];
    await withApplication(createRootModule({ controllers: [BonusController], providers }), async (app) => {
      const url = `${await app.getUrl()}/bonus`;
      const lock = await app.get(LockService).acquire('wallet:7');
      const balances = Array.from({ length: 5 }, async () => (await fetch(url, { method: 'POST' })).json());
      await until('all requests have passed the guard', () => canActivate.mock.calls.length === 5);
      await setImmediate();
      expect(await app.get(WalletsRepository).getBalance(7)).toBe(0);
      await lock.release();
      expect((await Promise.all(balances)).toSorted()).toEqual([1, 2, 3, 4, 5]);
    });
  });

  it('skips one of two concurrent reports', async () => {
    await withApplication(createRootModule({ providers: [ReportsService] }), async (app) => {
      const reports = app.get(ReportsService);
      expect(await Promise.all([reports.generate(), reports.generate()])).toEqual(['The report is ready', undefined]);
    });
  });

  it('lets readers share the lock, and queues a new reader behind waiting writers', async () => {
    await withApplication(createRootModule({ providers: [WalletsService, WalletsRepository] }), async (app) => {
      const wallets = app.get(WalletsService);
      const reader = await app.get(LockService).acquire('wallet:7', { mode: 'shared' });
      expect(await wallets.getBalance(7)).toBe(0);
      const calls = Promise.all([wallets.deposit(7, 5), wallets.deposit(7, 5), wallets.getBalance(7)]);
      await reader.release();
      expect(await calls).toEqual([undefined, undefined, 10]);
    });
  });

  it('locks one key for a default parameter that the key function repeats', async () => {
    @Injectable()
    class Wallets {
      @Locked((id: number, currency = 'EUR') => `wallet:${id}:${currency}`)
      async deposit(_id: number, _currency = 'EUR'): Promise<unknown> {
        return LockService.current()?.key;
      }
    }
    await withApplication(createRootModule({ providers: [Wallets] }), async (app) => {
      const keys = await Promise.all([app.get(Wallets).deposit(7), app.get(Wallets).deposit(7, 'EUR')]);
      expect(keys).toEqual(['wallet:7:EUR', 'wallet:7:EUR']);
    });
  });

  it('keeps the key of a canceled export until its generator has stopped', async () => {
    const module = createRootModule({ controllers: [InvoicesController], providers: [InvoicesRepository] });
    await withApplication(module, async (app) => {
      const [locks, invoices, url] = [app.get(LockService), app.get(InvoicesRepository), await app.getUrl()];
      const markExported = invoices.markExported.bind(invoices);
      const [marked, database] = [[] as number[], new EventTarget()];
      jest.spyOn(invoices, 'markExported').mockImplementation(async (id) => {
        if (marked.push(id) === 2) await once(database, 'responds');
        await markExported(id);
      });
      const request = once(app.getHttpServer(), 'request');
      const { body } = await fetch(`${url}/invoices/export`);
      const [, response] = await request;
      await Promise.all([body?.cancel(), once(response, 'close')]);
      const second = fetch(`${url}/invoices/export`);
      const isWaiting = async () => (await locks.inspect('invoice-export')).waiters.length === 1;
      await until('the second export has arrived', async () => marked.length > 2 || (await isWaiting()));
      database.dispatchEvent(new Event('responds'));
      await (await second).text();
      expect(marked).toEqual([1, 2, 3]);
    });
  });
});
