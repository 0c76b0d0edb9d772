import { afterAll, afterEach, beforeAll, expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { TypeOrmModule } from '@nestjs/typeorm';
import { Locked, LockModule } from 'nestjs-locked';
import { DataSource } from 'typeorm';
import { Wallet } from '../../../docs/snippets/orms/typeorm/wallet.entity.js';
import { withoutLocks } from '../../../docs/snippets/rolled-back-tests/without-locks.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';

// The recipe of docs/testing.md.

@Injectable()
class WalletsService {
  constructor(private readonly dataSource: DataSource) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<number> {
    const { manager } = this.dataSource;
    const balance = ((await manager.findOneBy(Wallet, { id }))?.balance ?? 0) + amount;
    await manager.save(Wallet, { id, balance });
    return balance;
  }
}

let postgres: PostgresServer;
let moduleRef: TestingModule;

beforeAll(async () => {
  postgres = await startPostgres();
  const imports = [
    TypeOrmModule.forRoot({ type: 'postgres', url: postgres.url, entities: [Wallet], synchronize: true }),
    LockModule.forRootAsync({ useFactory: () => Promise.reject(new Error('The recipe replaces these options')) }),
  ];
  moduleRef = await withoutLocks(Test.createTestingModule({ imports, providers: [WalletsService] })).compile();
  await moduleRef.init();
});
afterEach(() => void jest.useRealTimers());
afterAll(async () => {
  await moduleRef?.close();
  await postgres?.stop();
});

it('a method with transaction: true runs in tests that are each rolled back', async () => {
  const dataSource = moduleRef.get(DataSource);
  for (let test = 0; test < 2; test += 1) {
    const queryRunner = dataSource.createQueryRunner();
    await queryRunner.startTransaction();
    Object.assign(dataSource.manager, { queryRunner });
    expect(await moduleRef.get(WalletsService).deposit(1, 5)).toBe(5);
    Object.assign(dataSource.manager, { queryRunner: undefined });
    await queryRunner.rollbackTransaction();
    await queryRunner.release();
  }
  expect((await postgres.admin.query('SELECT * FROM wallet WHERE id = 1')).rows).toEqual([]);
});

it('a method with transaction: true runs in a test whose date is earlier than that of the test before', async () => {
  const balances: number[] = [];
  for (const date of ['2040-01-01', '2020-01-01']) {
    jest.useFakeTimers({ now: new Date(date), advanceTimers: true, doNotFake: ['nextTick'] });
    balances.push(await moduleRef.get(WalletsService).deposit(2, 5));
  }
  expect(balances).toEqual([5, 10]);
});
