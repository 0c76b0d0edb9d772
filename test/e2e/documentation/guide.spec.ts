import { setImmediate } from 'node:timers/promises';
import { describe, expect, it, jest } from '@jest/globals';
import { All, Controller, type ExecutionContext, Injectable, Logger, Post, UseInterceptors } from '@nestjs/common';
import { APP_GUARD } from '@nestjs/core';
import { Locked, LockInterceptor, LockService } from 'nestjs-locked';
import { BonusController } from '../../../docs/snippets/guide/bonus.controller.js';
import { PayoutsService } from '../../../docs/snippets/guide/payouts.service.js';
import { RewardsService } from '../../../docs/snippets/guide/rewards.service.js';
import { StatementsService } from '../../../docs/snippets/guide/statements.service.js';
import { TransfersService } from '../../../docs/snippets/guide/transfers.service.js';
import { WalletsRepository } from '../../../docs/snippets/guide/wallets.repository.js';
import { WalletsService } from '../../../docs/snippets/guide/wallets.service.js';
import { createRootModule } from '../../support/applications/create-root-module.js';
import { withApplication } from '../../support/repository/documentation.js';
import { Deferred } from '../../support/time/deferred.js';
import { until } from '../../support/time/until.js';

// testing.spec.ts runs the tests that the guide shows, and its job.
describe('docs/guide.md', () => {
  it('lets only one of two withdrawals take the balance', async () => {
    await withApplication(createRootModule({ providers: [WalletsService, WalletsRepository] }), async (app) => {
      const wallets = app.get(WalletsService);
      const results = await Promise.allSettled([
        wallets.deposit(7, 10),
        wallets.withdraw(7, 8),
        wallets.withdraw(7, 8),
      ]);
      expect(results).toMatchObject([{ value: 10 }, { value: 2 }, { reason: { status: 409 } }]);
    });
  });

  it('pays the other rewards if a wallet stays busy, and then fails the run', async () => {
    const logError = jest.spyOn(Logger.prototype, 'error').mockReturnValue();
    const providers = [RewardsService, WalletsService, WalletsRepository];
    await withApplication(createRootModule({ providers }, { waitMs: 0 }), async (app) => {
      const repository = app.get(WalletsRepository);
      const ids = [1, 2, 3];
      for (const id of ids) await repository.setBalance(id, 0);
      const lock = await app.get(LockService).acquire('wallet:2');
      await expect(app.get(RewardsService).payDailyReward()).rejects.toThrow(/wallets: 2$/);
      await lock.release();
      expect(await Promise.all(ids.map((id) => repository.getBalance(id)))).toEqual([1, 0, 1]);
      expect(logError.mock.calls).toMatchObject([[{ code: 'LOCK_NOT_ACQUIRED' }]]);
    }).finally(() => logError.mockRestore());
  });

  it('skips one of two concurrent statements', async () => {
    await withApplication(createRootModule({ providers: [StatementsService] }), async (app) => {
      const statements = app.get(StatementsService);
      expect(await Promise.all([statements.generate(7), statements.generate(7)])).toEqual([
        'The statement of wallet 7 is ready',
        undefined,
      ]);
    });
  });

  it('loses no money and does not deadlock with opposite transfers', async () => {
    await withApplication(createRootModule({ providers: [TransfersService, WalletsRepository] }), async (app) => {
      const [transfers, wallets] = [app.get(TransfersService), app.get(WalletsRepository)];
      await Promise.all([wallets.setBalance(7, 100), wallets.setBalance(8, 100)]);
      const there = Array.from({ length: 10 }, () => transfers.transfer(7, 8, 3));
      const back = Array.from({ length: 10 }, () => transfers.transfer(8, 7, 1));
      await Promise.all([...there, ...back]);
      expect([await wallets.getBalance(7), await wallets.getBalance(8)]).toEqual([80, 120]);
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

  it('pays a balance out once, less the fee of the nested call', async () => {
    await withApplication(createRootModule({ providers: [PayoutsService, WalletsRepository] }), async (app) => {
      const payouts = app.get(PayoutsService);
      await app.get(WalletsRepository).setBalance(7, 100);
      const results = await Promise.all([payouts.chargeFee(7), payouts.payOut(7), payouts.payOut(7)]);
      expect(results).toEqual([undefined, 98, 0]);
    });
  });

  it('keeps the limit of an inner semaphore that the outer method repeats as a second decorator', async () => {
    const started: number[] = [];
    const response = new Deferred();
    @Injectable()
    class Payments {
      @Locked((id: number) => `wallet:${id}`)
      @Locked('bank', { mode: { limit: 3 } })
      async pay(id: number): Promise<void> {
        await this.callBank(id);
      }

      @Locked('bank', { mode: { limit: 3 }, reentrant: true })
      async callBank(id: number): Promise<void> {
        started.push(id);
        await response.promise;
      }
    }
    await withApplication(createRootModule({ providers: [Payments] }), async (app) => {
      const calls = [1, 1, 2, 2, 3, 3, 4].map((id) => app.get(Payments).pay(id));
      await until('three calls run', () => started.length >= 3);
      expect(started).toEqual([1, 2, 3]);
      response.resolve();
      await Promise.all(calls);
    });
  });

  it.each([
    ['stores an order for each retry if only the inner method is locked', 'inner', 3],
    ['stores one order in all retries if the handler is locked, too', 'outer', 1],
  ])('%s', async (_, route, expected) => {
    let orderCount = 0;
    @Controller()
    class OrdersController {
      @Post('inner')
      async order(): Promise<void> {
        orderCount += 1;
        await this.charge();
      }

      @Post('outer')
      @Locked('wallet:7')
      async orderUnderLock(): Promise<void> {
        await this.order();
      }

      @Locked('wallet:7', { reentrant: true })
      async charge(): Promise<void> {}
    }
    await withApplication(createRootModule({ controllers: [OrdersController] }, { waitMs: 0 }), async (app) => {
      const url = `${await app.getUrl()}/${route}`;
      const send = async (): Promise<number> => (await fetch(url, { method: 'POST' })).status;
      const lock = await app.get(LockService).acquire('wallet:7');
      expect([await send(), await send()]).toEqual([423, 423]);
      await lock.release();
      expect([await send(), orderCount]).toEqual([201, expected]);
    });
  });

  it('locks every write and no read of a controller with the option when', async () => {
    @Controller()
    @UseInterceptors(
      LockInterceptor('wallet:7', {
        when: (context) => !['GET', 'HEAD'].includes(context.switchToHttp().getRequest().method),
      }),
    )
    class WalletController {
      @All()
      async handle(): Promise<void> {}
    }
    await withApplication(createRootModule({ controllers: [WalletController] }, { waitMs: 0 }), async (app) => {
      const url = await app.getUrl();
      const lock = await app.get(LockService).acquire('wallet:7');
      const methods = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE'];
      const responses = await Promise.all(methods.map((method) => fetch(url, { method })));
      expect(responses.map(({ status }) => status)).toEqual([200, 200, 423, 423, 423, 423]);
      await lock.release();
    });
  });
});
