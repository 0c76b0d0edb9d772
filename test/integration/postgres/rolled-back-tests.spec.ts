import { afterAll, afterEach, beforeAll, expect, it, jest } from '@jest/globals';
import { Test, type TestingModule } from '@nestjs/testing';
import { TypeOrmModule } from '@nestjs/typeorm';
import { LockModule } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { fenceTableSql } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { FencedWalletsService } from '../../../docs/snippets/fence/fenced-wallets.service.js';
import { Wallet } from '../../../docs/snippets/fence/wallet.entity.js';
import { withoutLocks } from '../../../docs/snippets/rolled-back-tests/without-locks.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';

// The advice of docs/testing.md.

let postgres: PostgresServer;
let moduleRef: TestingModule;

beforeAll(async () => {
  postgres = await startPostgres();
  await postgres.admin.query(fenceTableSql('postgres'));
  const imports = [
    TypeOrmModule.forRoot({ type: 'postgres', url: postgres.url, entities: [Wallet], synchronize: true }),
    LockModule.forRootAsync({ useFactory: () => Promise.reject(new Error('The recipe replaces these options')) }),
  ];
  moduleRef = await withoutLocks(Test.createTestingModule({ imports, providers: [FencedWalletsService] })).compile();
  await moduleRef.init();
});
afterEach(() => void jest.useRealTimers());
afterAll(async () => {
  await moduleRef?.close();
  await postgres?.stop();
});

it('a method with fence() runs in tests that are each rolled back', async () => {
  const dataSource = moduleRef.get(DataSource);
  for (let test = 0; test < 2; test += 1) {
    const queryRunner = dataSource.createQueryRunner();
    await queryRunner.startTransaction();
    Object.assign(dataSource.manager, { queryRunner });
    expect(await moduleRef.get(FencedWalletsService).deposit(1, 5)).toBe(5);
    Object.assign(dataSource.manager, { queryRunner: undefined });
    await queryRunner.rollbackTransaction();
    await queryRunner.release();
  }
  expect((await postgres.admin.query('SELECT * FROM wallet WHERE id = 1')).rows).toEqual([]);
});

it('a method with fence() runs after a test with a later date, once the table has been emptied', async () => {
  await depositInTestAt('2040-01-01');
  await expect(depositInTestAt('2020-01-01')).rejects.toMatchObject({ reason: 'fenced' });
  await postgres.admin.query('DELETE FROM nestjs_locked_fences');
  expect(await depositInTestAt('2020-01-01')).toBe(10);
});

async function depositInTestAt(date: string): Promise<number> {
  jest.useFakeTimers({ now: new Date(date), advanceTimers: true, doNotFake: ['nextTick'] });
  const testModule = await Test.createTestingModule({
    imports: [LockModule.forRoot({ backend: new TestingBackend() })],
    providers: [FencedWalletsService, { provide: DataSource, useValue: moduleRef.get(DataSource) }],
  }).compile();
  try {
    return await testModule.get(FencedWalletsService).deposit(2, 5);
  } finally {
    await testModule.close();
  }
}
