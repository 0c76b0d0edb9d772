import { AsyncLocalStorage } from 'node:async_hooks';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type CallHandler, Controller, type ExecutionContext, Get, Injectable, UseInterceptors } from '@nestjs/common';
import { Locked, LockInterceptor, LockManager, LockModule } from 'nestjs-locked';
import { fence, fenceTableSql } from 'nestjs-locked/transactions';
import { from, lastValueFrom, type Observable } from 'rxjs';
import { DataSource, EntitySchema } from 'typeorm';
import {
  addTransactionalDataSource,
  initializeTransactionalContext,
  runInTransaction,
  Transactional,
} from 'typeorm-transactional';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { LogCollector, startHttpApp, startApp } from '../../support/applications/apps.js';
import { createTypeOrmHost } from '../../support/applications/create-transaction-host.js';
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

const isInTransaction = (): boolean => database.manager.queryRunner?.isTransactionActive === true;

/** Runs `body` under a lock, in a transaction of typeorm-transactional that fences the manager of `source`. */
function runFenced(body: () => unknown, source = database): Promise<unknown> {
  return createLocks().run('wallet', () => runInTransaction(() => fence(source.manager).then(body)));
}

function createLocks(): LockManager {
  return new LockManager({ backend: new MemoryBackend(), isInTransaction });
}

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
  await primary.admin.query(fenceTableSql('postgres'));
});
afterAll(async () => {
  await database?.destroy();
  await primary?.stop();
  await replica?.stop();
});

it('under a lock, TypeORM reads from the primary in a fenced transaction, and from a replica without', async () => {
  const balance = async (): Promise<number> =>
    (await database.getRepository(Wallet).findOneByOrFail({ id: 1 })).balance;
  expect(await runFenced(balance)).toBe(100);
  expect(await createLocks().run('wallet', balance)).toBe(5);
});

it('a method may catch an error inside a nested transaction of TypeORM', async () => {
  await runFenced(async () => {
    await database.query('INSERT INTO wallet VALUES (2, 0)');
    const again = database.manager.transaction((nested) => nested.query('INSERT INTO wallet VALUES (2, 0)'));
    await expect(again).rejects.toThrow('duplicate key');
    await database.query('UPDATE wallet SET balance = 7 WHERE id = 2');
  });
  expect((await primary.admin.query('SELECT balance FROM wallet WHERE id = 2')).rows).toEqual([{ balance: 7 }]);
});

it('no method runs if runInTransaction opens the transaction of another DataSource', async () => {
  const other = await new DataSource({ type: 'postgres', url: primary.url }).initialize();
  let calls = 0;
  const running = runFenced(() => (calls += 1), other).finally(() => other.destroy());
  await expect(running).rejects.toThrow('needs an open transaction');
  expect(calls).toBe(0);
});

describe('a lock inside a transaction of nestjs-cls', () => {
  let plain: DataSource;
  let host: ReturnType<typeof createTypeOrmHost>;
  let locks: LockManager;

  beforeAll(async () => {
    plain = await new DataSource({ type: 'postgres', url: primary.url }).initialize();
    host = createTypeOrmHost(plain);
    locks = new LockManager({ backend: new MemoryBackend(), isInTransaction: () => host.isTransactionActive() });
  });
  afterAll(() => plain.destroy());

  const runInside = <T>(body: () => Promise<T>): Promise<T> =>
    locks.run('order', () => host.withTransaction(() => fence(host.tx).then(body)));

  it('is refused, unless the code already holds its key or leaves the transaction', async () => {
    const pay = () => locks.run('wallet', () => 'paid');
    await expect(runInside(pay)).rejects.toThrow('Lock "wallet" was requested inside an open transaction');
    expect(await runInside(() => host.withoutTransaction(pay))).toBe('paid');
    expect(await runInside(() => locks.run('order', { reentrant: true }, () => 'held'))).toBe('held');
  });

  it('is refused in late work that a joined method has started, until that work leaves the transaction', async () => {
    const inLateWork = await runInside(() => host.withTransaction(async () => AsyncLocalStorage.snapshot()));
    const pay = () => runInside(async () => 'paid');
    await expect(inLateWork(pay)).rejects.toThrow('leave the transaction');
    expect(await inLateWork(() => host.withoutTransaction(pay))).toBe('paid');
  });
});

it('nothing is stored if the server ends the connection in the middle of the method', async () => {
  const plain = await new DataSource({ type: 'postgres', url: primary.url, entities: [Wallet] }).initialize();
  const host = createTypeOrmHost(plain);
  const locks = new LockManager({ backend: new MemoryBackend() });
  const run = (body: () => unknown): Promise<unknown> =>
    locks.run('wallet', () => host.withTransaction(() => fence(host.tx).then(body)));
  const laterWrites: string[] = [];
  try {
    const call = run(async () => {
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
    expect(await run(readAgain)).toEqual([]);
  } finally {
    await plain.destroy();
  }
});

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
  const imports = [LockModule.forRoot({ backend: new MemoryBackend(), isInTransaction })];
  const client = await startHttpApp({ imports, controllers: [WalletController], providers: [Wallets] });
  for (const path of ['/decorator', '/interceptor']) {
    expect(await (await client(path)).json()).toMatchObject({ code: 'LOCK_CONFIG' });
  }
  expect(await (await client('/lock-first')).text()).toBe('paid');
});

it('a warning at start-up names a lock inside of @Transactional if LockModule has no option isInTransaction', async () => {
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

it("fences in a tenant's schema, once its table is created as docs/faq.md says", async () => {
  await primary.admin.query('CREATE SCHEMA tenant_7');
  const tenant = await new DataSource({ type: 'postgres', url: primary.url, schema: 'tenant_7' }).initialize();
  const locks = new LockManager({ backend: new MemoryBackend() });
  const fenceOrder = () => locks.run('tenant:7:order:42', () => tenant.transaction((manager) => fence(manager)));
  try {
    await expect(fenceOrder()).rejects.toMatchObject({ code: 'LOCK_CONFIG' });
    await tenant.query(fenceTableSql('postgres', 'tenant_7.nestjs_locked_fences'));
    await fenceOrder();
    const { rows } = await primary.admin.query('SELECT lock_key FROM tenant_7.nestjs_locked_fences');
    expect(rows).toEqual([{ lock_key: 'tenant:7:order:42' }]);
  } finally {
    await tenant.destroy();
  }
});
