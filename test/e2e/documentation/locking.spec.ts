import { once } from 'node:events';
import { describe, expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Locked, LockService } from 'nestjs-locked';
import { InterestService } from '../../../docs/snippets/locking/interest.service.js';
import { InvoicesController } from '../../../docs/snippets/locking/invoices.controller.js';
import { InvoicesRepository } from '../../../docs/snippets/locking/invoices.repository.js';
import { WalletsRepository } from '../../../docs/snippets/locking/wallets.repository.js';
import { WalletsService } from '../../../docs/snippets/locking/wallets.service.js';
import { createRootModule } from '../../support/applications/create-root-module.js';
import { withApplication } from '../../support/repository/documentation.js';
import { until } from '../../support/time/until.js';

// The semaphore of the page is tested in test/compat/servers/samples/rate-limited-api.spec.ts.
describe('docs/locking.md', () => {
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
