// Runs the TypeORM services, the migration and the module of docs/transactions.md.
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { DataSource } from 'typeorm';
import { CreateFences1798761600000 } from '../../../docs/snippets/fence/create-fences.migration.js';
import { Wallet } from '../../../docs/snippets/fence/wallet.entity.js';
import { WalletsService as FencedWalletsService } from '../../../docs/snippets/fence/wallets.service.js';
import { AppModule } from '../../../docs/snippets/orms/typeorm/app.module.js';
import { WalletsService } from '../../../docs/snippets/orms/typeorm/wallets.service.js';
import { withApplication } from '../../support/repository/documentation.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';

let postgres: PostgresServer;
let redis: RedisServer;

beforeAll(async () => {
  postgres = await startPostgres();
  redis = await startRedisServer();
  process.env['DATABASE_URL'] = postgres.url;
  process.env['REDIS_URL'] = redis.url;
});

afterAll(async () => {
  await postgres?.stop();
  await redis?.stop();
});

it('loses no deposit with fence(), after the migration', async () => {
  await postgres.admin.query('CREATE DATABASE fenced');
  const url = new URL('fenced', postgres.url).href;
  const options = { entities: [Wallet], synchronize: true, migrations: [CreateFences1798761600000] };
  const dataSource = await new DataSource({ type: 'postgres', url, ...options }).initialize();

  @Module({
    imports: [LockModule.forRoot({ backend: new RedisBackend({ url: redis.url }) })],
    providers: [FencedWalletsService, { provide: DataSource, useValue: dataSource }],
  })
  class FencedModule {}

  await withApplication(FencedModule, async (app) => {
    const wallets = app.get(FencedWalletsService);
    await expect(wallets.deposit(1, 1)).rejects.toThrow('does not exist');
    await dataSource.runMigrations();
    expect((await Promise.all([wallets.deposit(1, 1), wallets.deposit(1, 1)])).toSorted()).toEqual([1, 2]);
  }).finally(() => dataSource.destroy());
});

it('loses no deposit of two applications, and saves the wallet in the transaction of the fence', async () => {
  await withApplication(AppModule, (app) =>
    withApplication(AppModule, async (other) => {
      const deposits = [app, other, app, other, app, other].map((each) => each.get(WalletsService).deposit(1, 1));
      expect((await Promise.all(deposits)).toSorted((a, b) => a - b)).toEqual([1, 2, 3, 4, 5, 6]);
    }),
  );
  // `xmin` is the ID of the transaction that has written a row.
  const { rows } = await postgres.admin.query(
    'SELECT balance FROM wallet WHERE xmin::text IN (SELECT xmin::text FROM nestjs_locked_fences)',
  );
  expect(rows).toEqual([{ balance: 6 }]);
});
