import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, jest } from '@jest/globals';
import { Controller, type DynamicModule, Get, Inject, Module, type ModuleMetadata } from '@nestjs/common';
import { Locked, LockLostError, LockModule, LockService } from 'nestjs-locked';
import { Balances } from '../../docs/snippets/balances.js';
import { Reports as DailyReports } from '../../docs/snippets/cron.js';
import { answeringModule, explain } from '../../docs/snippets/errors.js';
import { Alerts } from '../../docs/snippets/events.js';
import { Announcements, type Database, publish } from '../../docs/snippets/fencing.js';
import { CartController } from '../../docs/snippets/interceptor.js';
import { Mailbox } from '../../docs/snippets/lead.js';
import { Shop } from '../../docs/snippets/locked.js';
import { HealthModule, ObservedModule } from '../../docs/snippets/observability.js';
import { AppModule, Reports } from '../../docs/snippets/modules.js';
import { Imports } from '../../docs/snippets/overlapping.js';
import { WalletModule, Wallets } from '../../docs/snippets/quick-start.js';
import { Rentals } from '../../docs/snippets/reservations.js';
import { Transfers } from '../../docs/snippets/service.js';
import { freeOrder } from '../../docs/snippets/stuck-lock.js';
import { AccountTable, Transactional } from '../../docs/snippets/transaction.js';
import { Accounts } from '../../docs/snippets/transactional.js';
import { AppModule as StoreModule } from '../../docs/snippets/folder-store/module.js';
import { LeaderController } from '../../docs/snippets/who-leads.js';
import { advanceSeconds, freezeTime } from '../support/apps.js';
import { withApplication } from '../support/documentation.js';
import { Telemetry } from '../support/telemetry.js';
import { until } from '../support/until.js';

/**
 * README and the pages in docs copy their code from these files, so the files must do what the text says. The code that
 * needs a server is tested in the folder of that server, under test/integration.
 */
describe('the code of the documentation', () => {
  it('quick start: no deposit is lost', async () => {
    await withApplication(WalletModule, async (app) => {
      const deposits = Array.from({ length: 20 }, () => app.get(Wallets).deposit('ann', 5));
      await Promise.all(deposits);
      expect(await app.get(Balances).read('ann')).toBe(100);
    });
  });

  it('transactions: no deposit is lost with @Locked above @Transactional, but some are in reverse order', async () => {
    class Reversed {
      constructor(private readonly accounts: AccountTable) {}

      @Transactional()
      @Locked('ann')
      async deposit(account: string, amount: number): Promise<void> {
        await this.accounts.setBalance(account, (await this.accounts.balanceOf(account)) + amount);
      }
    }
    Inject(AccountTable)(Reversed, undefined, 0);
    await withApplication(withLocks({ providers: [AccountTable, Accounts, Reversed] }), async (app) => {
      const balanceAfter = async (accounts: Accounts | Reversed, account: string): Promise<number> => {
        await Promise.all(Array.from({ length: 20 }, () => accounts.deposit(account, 5)));
        return app.get(AccountTable).balanceOf(account);
      };
      expect(await balanceAfter(app.get(Accounts), 'ann')).toBe(100);
      expect(await balanceAfter(app.get(Reversed), 'ben')).toBeLessThan(100);
    });
  });

  it('reservations: only the owner extends, uses and releases one', async () => {
    await withApplication(withLocks({ providers: [Rentals] }), async (app) => {
      const rentals = app.get(Rentals);
      const sign = jest.fn(async () => {});
      expect(await rentals.reserve('7', 'ann')).toMatch(/^yours until /);
      expect(await rentals.reserve('7', 'ben')).toBe('taken by ann');
      expect([await rentals.extend('7', 'ben'), await rentals.cancel('7', 'ben')]).toEqual([undefined, false]);
      await expect(rentals.pickUp('7', 'ben', sign)).rejects.toMatchObject({ reason: 'not-reserved' });

      expect(await rentals.extend('7', 'ann')).toBeInstanceOf(Date);
      await rentals.pickUp('7', 'ann', sign);
      expect(sign).toHaveBeenCalledTimes(1);
      expect(await rentals.findCustomer('7')).toBe('ann');
      expect([await rentals.cancel('7', 'ann'), await rentals.findCustomer('7')]).toEqual([true, undefined]);
    });
  });

  it('a store of your own: its module acquires locks', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-docs-'));
    process.env['LOCKS_FOLDER'] = folder;
    await withApplication(StoreModule, async (app) => {
      expect(await app.get(LockService).run('a', () => 'done')).toBe('done');
    });
    rmSync(folder, { recursive: true });
  });

  it('decorator: keys come from arguments, and one of two concurrent reports is skipped', async () => {
    await withApplication(withLocks({ providers: [Shop] }), async (app) => {
      const shop = app.get(Shop);
      await shop.rebuildCatalogue();
      await Promise.all([shop.ship({ id: '7' }), shop.cancel({ id: '8' }), shop.move('a', 'b'), shop.move('b', 'a')]);
      expect(shop.done.toSorted()).toEqual(['a → b', 'b → a', 'cancelled 8', 'catalogue', 'shipped 7']);
      expect(await Promise.all([shop.report(), shop.report()])).toEqual(['reported', undefined]);
    });
  });

  it('jobs: each runs, and a mailbox is polled until the application closes', async () => {
    let polling: Promise<void> | undefined;
    await withApplication(
      withLocks({ controllers: [LeaderController], providers: [DailyReports, Imports, Mailbox] }),
      async (app) => {
        await app.get(DailyReports).sendDailyReport();
        await app.get(Imports).importOrders();
        polling = app.get(Mailbox).pollWhileLeading();
        const invoices = await app.get(LockService).acquire('invoices');
        expect(await (await fetch(`${await app.getUrl()}/leader`)).json()).toMatchObject({ pid: process.pid });
        await invoices.release();
        await until('the mailbox was polled twice', () => app.get(Mailbox).fetchedAt.length > 1);
      },
    );
    await polling;
  });

  it('observability: locks are measured, and the health check answers', async () => {
    const telemetry = new Telemetry();
    try {
      await withApplication({ module: ObservedModule, imports: [HealthModule] }, async (app) => {
        const health = await (await fetch(`${await app.getUrl()}/health`)).json();
        expect(health).toMatchObject({ status: 'ok', details: { locks: { status: 'up' } } });
        expect(await telemetry.total('lock.wait.duration')).toBe(1);
      });
    } finally {
      await telemetry.stop();
    }
  });

  it('events: an alert is sent when a lock is lost', async () => {
    await withApplication(withLocks({ providers: [Alerts] }), async (app) => {
      const run = exceedMaxHold(app.get(LockService));
      await expect(run).rejects.toThrow(LockLostError);
      expect(app.get(Alerts).sent).toEqual(['Lock a was lost: max-hold']);
    });
  });

  it('service: opposite transfers lose no money and do not deadlock, and readers share a lock', async () => {
    await withApplication(withLocks({ providers: [Transfers, Balances] }), async (app) => {
      const [transfers, balances] = [app.get(Transfers), app.get(Balances)];
      await balances.write('ann', 100);
      await withStoppedTime(async () => {
        const there = Array.from({ length: 10 }, () => transfers.transfer('ann', 'ben', 3));
        const back = Array.from({ length: 10 }, () => transfers.transfer('ben', 'ann', 1));
        await Promise.all([...there, ...back]);
      });
      expect(await Promise.all([transfers.audit('ann'), transfers.audit('ben')])).toEqual([80, 20]);

      const audits = await Promise.all(Array.from({ length: 11 }, () => transfers.tryAudit('ann')));
      expect(audits.toSorted()).toEqual([...Array.from({ length: 10 }, () => 80), null]);
    });
  });

  it('interceptor: requests of one user run one at a time', async () => {
    await withApplication(withLocks({ controllers: [CartController], providers: [Balances] }), async (app) => {
      const url = `${await app.getUrl()}/cart/items`;
      const add = async (): Promise<unknown> =>
        (await fetch(url, { method: 'POST', headers: { 'x-user': 'ann' } })).json();
      await withStoppedTime(async () => {
        const counts = await Promise.all([add(), add(), add(), add(), add()]);
        expect(counts.toSorted()).toEqual([1, 2, 3, 4, 5]);
      });
    });
  });

  it('modules: two lock services have separate locks', async () => {
    await withApplication(AppModule, async (app) => {
      const reports = app.get(Reports);
      await app.get(LockService).run('monthly', async () => {
        expect(await reports.monthly()).toBe(true);
      });
    });
  });

  it('fencing: a late write with an older token is rejected', async () => {
    await withApplication(withLocks(), async (app) => {
      const bodies: unknown[] = [];
      let fence = 0n;
      const db: Database = {
        query: async (_sql, [body, token]) => {
          if (fence > (token as bigint)) return { rowCount: 0 };
          fence = token as bigint;
          bodies.push(body);
          return { rowCount: 1 };
        },
      };
      const locks = app.get(LockService);
      await publish(locks, db, 'a', 'first');
      await publish(locks, db, 'a', 'second');
      fence = 2n ** 63n - 1n;
      await expect(publish(locks, db, 'a', 'late')).rejects.toThrow('under a newer lock');
      expect(bodies).toEqual(['first', 'second']);
    });
  });

  it('signal: a request with the signal of the lock is aborted when the lock is lost', async () => {
    await using silent = await serverThatNeverAnswers();
    await withApplication(withLocks({ providers: [Announcements] }), async (app) => {
      const announced = app.get(Announcements).announce(silent.url);
      await silent.asked;
      await Promise.all([expect(announced).rejects.toBeInstanceOf(LockLostError), app.close()]);
    });
  });

  it('stuck lock: the next caller gets it after forceRelease', async () => {
    await withApplication(withLocks(), async (app) => {
      const locks = app.get(LockService);
      const stuck = await locks.acquire('order:7');
      await freeOrder(locks);
      expect(await locks.run('order:7', () => stuck.held)).toBe(false);
    });
  });

  it('errors: each class of lock errors is recognized, and errors of the body are rethrown', async () => {
    await withApplication(withLocks(), async (app) => {
      const locks = app.get(LockService);
      const failure = async (run: Promise<unknown>): Promise<unknown> => run.catch((error: unknown) => error);
      const held = await locks.acquire('a');
      expect(explain(await failure(locks.run('a', { waitMs: 1 }, () => 1)))).toMatch(/^busy: 1 ahead after \d/);
      await held.release();
      const lost = await failure(exceedMaxHold(locks));
      expect(explain(lost)).toBe('the lock was lost while it ran: max-hold');
      await app.close();
      const closed = await failure(locks.run('a', () => 1));
      expect(explain(closed)).toMatch(/^did not run, the backend failed: .*closed/);
      const own = new Error('of the body');
      expect(() => explain(own)).toThrow(own);
    });
  });

  it('errors: the response to a client can be changed', async () => {
    @Controller()
    class Busy {
      @Get()
      @Locked('a', { waitMs: 0 })
      async get(): Promise<void> {}
    }
    @Module({ imports: answeringModule, controllers: [Busy] })
    class BusyModule {}
    await withApplication(BusyModule, async (app) => {
      await app.get(LockService).acquire('a');
      expect((await fetch(await app.getUrl())).status).toBe(409);
    });
  });
});

function withLocks(metadata: ModuleMetadata = {}): DynamicModule {
  class ReadmeModule {}
  return { module: ReadmeModule, ...metadata, imports: [LockModule.forRoot({ drainMs: 20 })] };
}

/**
 * Runs a body for longer than its `maxHoldMs`. Only the body moves the time, so the lock is not lost before it starts.
 */
function exceedMaxHold(locks: LockService): Promise<void> {
  return withStoppedTime(() => locks.run('a', { maxHoldMs: 1_000 }, () => advanceSeconds(1)));
}

/** Runs the body while the time of the locks stands still, so that the short `waitMs` of a sample cannot expire. */
async function withStoppedTime(body: () => Promise<void>): Promise<void> {
  freezeTime();
  try {
    await body();
  } finally {
    jest.useRealTimers();
  }
}

async function serverThatNeverAnswers(): Promise<{ url: string; asked: Promise<unknown> } & AsyncDisposable> {
  const server = createServer(() => undefined).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  return {
    url: `http://127.0.0.1:${port}`,
    asked: once(server, 'request'),
    [Symbol.asyncDispose]: async () => {
      server.close();
      server.closeAllConnections();
    },
  };
}
