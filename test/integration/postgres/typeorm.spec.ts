import { AsyncLocalStorage } from 'node:async_hooks';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type CallHandler, Controller, type ExecutionContext, Get, Injectable, UseInterceptors } from '@nestjs/common';
import { Locked, LockInterceptor, LockManager, LockModule, type TransactionRunner } from 'nestjs-locked';
import { fromTransactionHost } from 'nestjs-locked/transactions';
import { from, lastValueFrom, type Observable } from 'rxjs';
import { DataSource, EntitySchema } from 'typeorm';
import {
  addTransactionalDataSource,
  initializeTransactionalContext,
  runInTransaction,
  Transactional,
} from 'typeorm-transactional';
import { createTransactionHost } from '../../../docs/snippets/orms/typeorm-transactional/create-transaction-host.js';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import { LogCollector, startHttpApp, startApp } from '../../support/applications/apps.js';
import { createTypeOrmHost, Propagation } from '../../support/applications/create-transaction-host.js';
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
  transactions = fromTransactionHost(createTransactionHost(database), { createTable: true });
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

it('no method runs if runInTransaction opens the transaction of another DataSource', async () => {
  const other = await new DataSource({ type: 'postgres', url: primary.url }).initialize();
  const locks = new LockManager({
    backend: new MemoryBackend(),
    transactions: fromTransactionHost(createTransactionHost(other), { createTable: true }),
  });
  let calls = 0;
  const running = locks.run('other', { transaction: true }, () => (calls += 1)).finally(() => other.destroy());
  await expect(running).rejects.toThrow('has opened no transaction');
  expect(calls).toBe(0);
});

it('no method runs if the host tells of a transaction that its tx does not use', async () => {
  const other = await new DataSource({ type: 'postgres', url: primary.url }).initialize();
  const host = { ...createTransactionHost(database), tx: other.manager };
  const locks = new LockManager({ backend: new MemoryBackend(), transactions: fromTransactionHost(host) });
  let calls = 0;
  const running = locks.run('other', { transaction: true }, () => (calls += 1)).finally(() => other.destroy());
  await expect(running).rejects.toThrow('has opened no transaction');
  expect(calls).toBe(0);
});

describe('a lock inside a method with transaction: true', () => {
  const serializable = { transaction: { isolationLevel: 'SERIALIZABLE' } } as const;
  let plain: DataSource;
  let host: ReturnType<typeof createTypeOrmHost>;
  let locks: LockManager;

  beforeAll(async () => {
    plain = await new DataSource({ type: 'postgres', url: primary.url }).initialize();
    host = createTypeOrmHost(plain);
    const runner = fromTransactionHost(host, { createTable: true, table: 'plain_fences' });
    locks = new LockManager({ backend: new MemoryBackend(), transactions: runner });
  });
  afterAll(() => plain.destroy());

  it('is refused with an error that names the outer lock', async () => {
    await expect(locks.run('order', { transaction: true }, () => locks.run('wallet', () => 0))).rejects.toThrow(
      /^Lock "wallet" [^@]+ outer lock "order" awaits this call, add this key/,
    );
  });

  it('joins only if it has no other options', async () => {
    const join = () => locks.run('order', { ...serializable, reentrant: true }, () => 'joined');
    expect(await locks.run('order', serializable, join)).toBe('joined');
    await expect(locks.run('order', { transaction: true }, join)).rejects.toThrow('cannot change isolationLevel');
  });

  it('is refused in another transaction of the library, which has no fence', async () => {
    const join = () => locks.run('order', { transaction: true, reentrant: true }, () => 0);
    const call = locks.run('order', { transaction: true }, () => host.withTransaction(Propagation.RequiresNew, join));
    await expect(call).rejects.toThrow('does not begin with its fencing token');
  });

  it('is refused if it leaves the transaction, and would wait at the fence of its caller', async () => {
    const leave = () =>
      host.withoutTransaction(() => locks.run('order', { transaction: true, reentrant: true }, () => 0));
    await expect(locks.run('order', { transaction: true }, leave)).rejects.toThrow("set reentrant: 'wait'");
  });

  it('is refused in late work that a joined method has started, until that work leaves the transaction', async () => {
    const inLateWork = await locks.run('order', { transaction: true }, () =>
      host.withTransaction(async () => AsyncLocalStorage.snapshot()),
    );
    const pay = () => locks.run('order', { transaction: true }, () => 'paid');
    await expect(inLateWork(pay)).rejects.toThrow('txHost.withoutTransaction(');
    expect(await inLateWork(() => host.withoutTransaction(pay))).toBe('paid');
  });
});

it.each(['exclusive', 'shared'] as const)(
  'under an %s lock, nothing is stored if the server ends the connection in the middle of the method',
  async (mode) => {
    const plain = await new DataSource({ type: 'postgres', url: primary.url, entities: [Wallet] }).initialize();
    const host = createTypeOrmHost(plain);
    const transactions = fromTransactionHost(host, { createTable: true, table: 'plain_fences' });
    const locks = new LockManager({ backend: new MemoryBackend(), transactions });
    const laterWrites: string[] = [];
    try {
      const call = locks.run('wallet', { transaction: true, mode }, async () => {
        const wallets = host.tx.getRepository(Wallet);
        await wallets.insert({ id: -1, balance: 0 });
        const [{ pid }] = await host.tx.query('SELECT pg_backend_pid() AS pid');
        await primary.admin.query('SELECT pg_terminate_backend($1)', [pid]);
        const findConnection = () => primary.admin.query('SELECT 1 FROM pg_stat_activity WHERE pid = $1', [pid]);
        await until('the connection has ended', async () => (await findConnection()).rowCount === 0);
        for (const write of [
          () => wallets.insert({ id: -2, balance: 0 }),
          () => wallets.save({ id: -3, balance: 0 }),
          () => host.withTransaction(() => wallets.insert({ id: -4, balance: 0 })),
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

/** An interceptor that runs the handler in a transaction. */
const inTransaction = {
  intercept: (_context: ExecutionContext, next: CallHandler): Observable<unknown> =>
    from(runInTransaction(() => lastValueFrom(next.handle()))),
};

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
  @UseInterceptors(inTransaction)
  interceptor(): Promise<string> {
    return this.wallets.pay();
  }

  @Get('lock-first')
  @UseInterceptors(LockInterceptor('cart'), inTransaction)
  lockFirst(): string {
    return 'paid';
  }
}

it('a locked service is refused if its controller has opened a transaction of typeorm-transactional', async () => {
  const imports = [LockModule.forRoot({ backend: new MemoryBackend(), transactions })];
  const client = await startHttpApp({ imports, controllers: [WalletController], providers: [Wallets] });
  for (const path of ['/decorator', '/interceptor']) {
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
