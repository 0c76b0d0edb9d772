import { afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Controller, type NestInterceptor, Post, Req, RequestTimeoutException, UseInterceptors } from '@nestjs/common';
import { LockInterceptor, LockModule, LockService } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { catchError, concatMap, finalize, from, lastValueFrom, map, Subject, takeUntil } from 'rxjs';
import { DataSource, type EntityManager } from 'typeorm';
import { CriticalSection, getQueueCounts, startHttpApp, until } from '../../support/applications/apps.js';
import { server } from '../../support/backends/postgres-setup.js';

interface DepositRequest {
  readonly query: { readonly name: 'first' | 'second' };
  manager: EntityManager;
}

let database: DataSource;
/** The first deposit waits here between its two writes. */
let payment: CriticalSection;
/** Each commit and rollback waits here before it is sent. */
let transactionEnd: CriticalSection;

const INTERCEPTORS: Record<string, NestInterceptor> = {
  'a callback': {
    intercept: (context, next) =>
      from(
        database.transaction((manager) => {
          context.switchToHttp().getRequest<DepositRequest>().manager = manager;
          return lastValueFrom(next.handle());
        }),
      ),
  },
  'concatMap() with catchError()': {
    async intercept(context, next) {
      const runner = database.createQueryRunner();
      await runner.startTransaction();
      context.switchToHttp().getRequest<DepositRequest>().manager = runner.manager;
      return next.handle().pipe(
        concatMap((result) => runner.commitTransaction().then(() => result)),
        catchError((error) => runner.rollbackTransaction().then(() => Promise.reject(error))),
        finalize(() => void runner.release()),
      );
    },
  },
};

const ROWS = (['during the handler', 'during the commit or rollback', 'never'] as const).flatMap((timeout) =>
  (['succeeds', 'fails'] as const).map((ending) => ({ timeout, ending })),
);

beforeAll(() => server.admin.query('CREATE TABLE wallet (balance int); CREATE TABLE ledger (name text)'));

beforeEach(async () => {
  [payment, transactionEnd] = [new CriticalSection(), new CriticalSection()];
  await server.admin.query('TRUNCATE wallet, ledger; INSERT INTO wallet VALUES (0)');
  database = await new DataSource({ type: 'postgres', url: server.url, applicationName: 'shop' }).initialize();
  const waitForTurn = (): Promise<void> => transactionEnd.run();
  database.subscribers.push({ beforeTransactionCommit: waitForTurn, beforeTransactionRollback: waitForTurn });
});

afterEach(() => database.destroy());

async function startShop(transaction: NestInterceptor, ending: 'succeeds' | 'fails') {
  const timeouts = new Subject<void>();
  const throwTimeout = (): never => {
    throw new RequestTimeoutException();
  };
  const timeLimit: NestInterceptor = {
    intercept: (context, next) =>
      context.switchToHttp().getRequest<DepositRequest>().query.name === 'first'
        ? next.handle().pipe(takeUntil(timeouts.pipe(map(throwTimeout))))
        : next.handle(),
  };

  @Controller()
  class Wallets {
    @Post()
    @UseInterceptors(timeLimit, LockInterceptor('wallet', { waitMs: Infinity }), transaction)
    async deposit(@Req() { manager, query: { name } }: DepositRequest): Promise<void> {
      await manager.query('INSERT INTO ledger VALUES ($1)', [name]);
      const [{ balance }] = await manager.query('SELECT balance FROM wallet');
      if (name === 'first') await payment.run();
      if (name === 'first' && ending === 'fails') throw new Error('the payment has failed');
      await manager.query('UPDATE wallet SET balance = $1', [balance + 1]);
    }
  }

  const imports = [LockModule.forRoot({ backend: new MemoryBackend() })];
  const client = await startHttpApp({ imports, controllers: [Wallets] });
  return {
    deposit: async (name: string) => (await client(`/?name=${name}`, { method: 'POST' })).status,
    timeOut: () => timeouts.next(),
    getQueue: () => getQueueCounts(client.app.get(LockService), 'wallet'),
  };
}

describe.each(Object.entries(INTERCEPTORS))('a transaction interceptor with %s', (_form, transaction) => {
  it.each(ROWS)('keeps the books if the handler $ending, and times out $timeout', async ({ ending, timeout }) => {
    const shop = await startShop(transaction, ending);
    const first = shop.deposit('first');
    await until(() => payment.activeCount === 1);
    const second = shop.deposit('second');
    await until(async () => (await shop.getQueue()).waiters === 1);
    const timeOutIf = async (moment: typeof timeout): Promise<void> => {
      if (moment !== timeout) return;
      shop.timeOut();
      expect(await first).toBe(408);
    };

    await timeOutIf('during the handler');
    payment.open();
    await until(() => transactionEnd.activeCount > 0);
    await timeOutIf('during the commit or rollback');
    const queueBeforeEnd = await shop.getQueue();
    transactionEnd.open();
    const [, secondStatus] = await Promise.all([first, second]);

    const { rows } = await server.admin.query(`
      SELECT balance, ARRAY(SELECT name FROM ledger ORDER BY name) AS ledger,
        (SELECT count(*)::int FROM pg_stat_activity WHERE application_name = 'shop' AND state LIKE 'idle in%') AS open
      FROM wallet`);
    const ledger = ending === 'succeeds' ? ['first', 'second'] : ['second'];
    expect(rows).toEqual([{ ledger, balance: ledger.length, open: 0 }]);
    expect([queueBeforeEnd, secondStatus]).toEqual([{ holders: 1, waiters: 1 }, 201]);
  });
});
