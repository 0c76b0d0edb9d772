import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { type CallHandler, Controller, type ExecutionContext, Get, Injectable, UseInterceptors } from '@nestjs/common';
import { Locked, LockInterceptor, LockManager, LockModule, type TransactionRunner } from 'nestjs-locked';
import { currentTransaction, fromTypeOrm } from 'nestjs-locked/transactions';
import { from, lastValueFrom, type Observable } from 'rxjs';
import { DataSource, EntitySchema } from 'typeorm';
import {
  addTransactionalDataSource,
  initializeTransactionalContext,
  runInTransaction,
  Transactional,
} from 'typeorm-transactional';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import { LogCollector, startHttpApp, startApp } from '../../support/applications/apps.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { until } from '../../support/time/until.js';

const Wallet = new EntitySchema<{ id: number; balance: number }>({
  name: 'wallet',
  columns: { id: { type: 'int', primary: true }, balance: { type: 'int' } },
});

let primary: PostgresServer;
/** Stands for a replica that has not received the latest commit. */
let replica: PostgresServer;
let database: DataSource;
let transactions: TransactionRunner;

beforeAll(async () => {
  initializeTransactionalContext();
  [primary, replica] = await Promise.all([startPostgres(), startPostgres()]);
  const balances = [
    [primary, 100],
    [replica, 5],
  ] as const;
  for (const [{ admin }, balance] of balances) {
    await admin.query('CREATE TABLE wallet (id int PRIMARY KEY, balance int NOT NULL)');
    await admin.query('INSERT INTO wallet VALUES (1, $1)', [balance]);
  }
  const replication = { master: { url: primary.url }, slaves: [{ url: replica.url }] };
  database = addTransactionalDataSource(new DataSource({ type: 'postgres', replication, entities: [Wallet] }));
  await database.initialize();
  transactions = fromTypeOrm(database, { runInTransaction, createTable: true });
});
afterAll(async () => {
  await database?.destroy();
  await primary?.stop();
  await replica?.stop();
});

it.each(['exclusive', 'shared'] as const)(
  'under an %s lock, TypeORM reads from the primary with transaction: true, and from a replica without',
  async (mode) => {
    const locks = new LockManager({ backend: new MemoryBackend(), transactions });
    const balance = async (): Promise<number> =>
      (await database.getRepository(Wallet).findOneByOrFail({ id: 1 })).balance;
    expect(await locks.run('wallet', { transaction: true, mode }, balance)).toBe(100);
    expect(await locks.run('wallet', { mode }, balance)).toBe(5);
  },
);

it('a method may catch an error inside a nested transaction of TypeORM', async () => {
  const locks = new LockManager({ backend: new MemoryBackend(), transactions });
  await locks.run('wallet', { transaction: true }, async () => {
    await database.query('INSERT INTO wallet VALUES (2, 0)');
    const again = database.manager.transaction((nested) => nested.query('INSERT INTO wallet VALUES (2, 0)'));
    await expect(again).rejects.toThrow('duplicate key');
    await database.query('UPDATE wallet SET balance = 7 WHERE id = 2');
  });
  expect((await primary.admin.query('SELECT balance FROM wallet WHERE id = 2')).rows).toEqual([{ balance: 7 }]);
});

it('fromTypeOrm needs runInTransaction for a DataSource of typeorm-transactional', () => {
  expect(() => fromTypeOrm(database)).toThrow('fromTypeOrm(dataSource, { runInTransaction })');
});

it('no method runs if runInTransaction opens the transaction of another DataSource', async () => {
  const other = await new DataSource({ type: 'postgres', url: primary.url }).initialize();
  const locks = new LockManager({
    backend: new MemoryBackend(),
    transactions: fromTypeOrm(other, { runInTransaction, createTable: true }),
  });
  let calls = 0;
  const running = locks.run('other', { transaction: true }, () => (calls += 1)).finally(() => other.destroy());
  await expect(running).rejects.toThrow('fromTypeOrm() asked for a transaction, but its client is not in one');
  expect(calls).toBe(0);
});

it('without typeorm-transactional, currentTransaction writes in the fenced transaction', async () => {
  const plain = await new DataSource({ type: 'postgres', url: primary.url, entities: [Wallet] }).initialize();
  const transactions = fromTypeOrm(plain, { createTable: true, table: 'plain_fences' });
  const locks = new LockManager({ backend: new MemoryBackend(), transactions });
  const insert = (id: number): Promise<unknown> => currentTransaction(plain).insert(Wallet, { id, balance: 0 });
  try {
    await locks.run('wallet', { transaction: true }, () => insert(10));
    const failing = locks.run('wallet', { transaction: true }, async () => {
      await insert(11);
      throw new Error('of the method');
    });
    await expect(failing).rejects.toThrow('of the method');
    expect(await plain.query('SELECT id FROM wallet WHERE id >= 10')).toEqual([{ id: 10 }]);
    await expect(plain.transaction('SERIALIZABLE', () => locks.run('wallet', () => 0))).rejects.toThrow(
      'inside an open transaction',
    );
    // The application has no @Transactional(), so the error names the outer lock instead.
    await expect(locks.run('order', { transaction: true }, () => locks.run('wallet', () => 0))).rejects.toThrow(
      /^Lock "wallet" [^@]+ Add this key to the keys of the outer lock "order"[^@]+$/,
    );
  } finally {
    await plain.destroy();
  }
});

it.each(['exclusive', 'shared'] as const)(
  'under an %s lock, nothing is stored if the server ends the connection in the middle of the method',
  async (mode) => {
    const plain = await new DataSource({ type: 'postgres', url: primary.url, entities: [Wallet] }).initialize();
    const transactions = fromTypeOrm(plain, { createTable: true, table: 'plain_fences' });
    const locks = new LockManager({ backend: new MemoryBackend(), transactions });
    const wallets = plain.getRepository(Wallet);
    const laterWrites: string[] = [];
    try {
      const call = locks.run('wallet', { transaction: true, mode }, async () => {
        await wallets.insert({ id: -1, balance: 0 });
        const [{ pid }] = await plain.query('SELECT pg_backend_pid() AS pid');
        await primary.admin.query('SELECT pg_terminate_backend($1)', [pid]);
        const findConnection = () => primary.admin.query('SELECT 1 FROM pg_stat_activity WHERE pid = $1', [pid]);
        await until('the connection has ended', async () => (await findConnection()).rowCount === 0);
        for (const write of [
          () => wallets.insert({ id: -2, balance: 0 }),
          () => wallets.save({ id: -3, balance: 0 }),
          () => plain.transaction(() => wallets.insert({ id: -4, balance: 0 })),
        ]) {
          const [{ status }] = await Promise.allSettled([write()]);
          laterWrites.push(status);
        }
      });
      await expect(call).rejects.toThrow();
      expect(laterWrites).toEqual(['rejected', 'rejected', 'rejected']);
      const readAgain = () => plain.query('SELECT id FROM wallet WHERE id < 0');
      expect(await locks.run('wallet', { transaction: true }, readAgain)).toEqual([]);
    } finally {
      await plain.destroy();
    }
  },
);

type Begin = <T>(body: () => Promise<T>) => Promise<T>;

/** Returns an interceptor that runs the handler in a transaction. */
const inTransaction = (begin: Begin) => ({
  intercept: (_context: ExecutionContext, next: CallHandler): Observable<unknown> =>
    from(begin(() => lastValueFrom(next.handle()))),
});
const ofContext = inTransaction((body) => runInTransaction(body));
const ofItsOwn = inTransaction((body) => database.transaction(body));

@Injectable()
class Wallets {
  @Locked('wallet')
  async pay(): Promise<string> {
    return 'paid';
  }
}

@Controller()
class WalletController {
  constructor(private readonly wallets: Wallets) {}

  @Get('decorator')
  @Transactional()
  decorator(): Promise<string> {
    return this.wallets.pay();
  }

  @Get('interceptor')
  @UseInterceptors(ofContext)
  interceptor(): Promise<string> {
    return this.wallets.pay();
  }

  @Get('own-transaction')
  @UseInterceptors(ofItsOwn)
  ownTransaction(): Promise<string> {
    return this.wallets.pay();
  }

  @Get('lock-first')
  @UseInterceptors(LockInterceptor('cart'), ofContext)
  lockFirst(): string {
    return 'paid';
  }
}

it('a locked service is refused if its controller has opened a transaction of typeorm-transactional', async () => {
  const imports = [LockModule.forRoot({ backend: new MemoryBackend(), transactions })];
  const client = await startHttpApp({ imports, controllers: [WalletController], providers: [Wallets] });
  for (const path of ['/decorator', '/interceptor', '/own-transaction']) {
    expect(await (await client(path)).json()).toMatchObject({ code: 'LOCK_CONFIG' });
  }
  expect(await (await client('/lock-first')).text()).toBe('paid');
});

it('a warning at start-up names a lock inside of @Transactional if LockModule has no option transactions', async () => {
  @Injectable()
  class Mistakes {
    @Transactional()
    @Locked('above')
    async pay(): Promise<void> {}
  }
  const log = new LogCollector();
  await startApp(
    { imports: [LockModule.forRoot()], providers: [Mistakes, { provide: DataSource, useValue: database }] },
    log,
  );
  expect(log.warnings).toEqual([expect.stringMatching(/Mistakes\.pay: .* may open a transaction/)]);
});
