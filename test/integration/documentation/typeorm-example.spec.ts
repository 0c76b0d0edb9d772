// Runs the TypeORM services and the migration of docs/transactions.md.
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Module } from '@nestjs/common';
import { LockManager, LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { fence } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { CreateFences1798761600000 } from '../../../docs/snippets/fence/create-fences.migration.js';
import { FenceCleanupService } from '../../../docs/snippets/fence/postgres/fence-cleanup.service.js';
import { Wallet } from '../../../docs/snippets/fence/wallet.entity.js';
import { FencedWalletsService } from '../../../docs/snippets/fence/fenced-wallets.service.js';
import { TestProcess } from '../../support/processes/test-process.js';
import { withApplication } from '../../support/repository/documentation.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

let postgres: PostgresServer;
let redis: RedisServer;

beforeAll(async () => {
  postgres = await startPostgres();
  redis = await startRedisServer();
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

it.each(['shop', 'My-Shop'])('migrates and cleans up the table that fence() uses in the schema %s', async (schema) => {
  await postgres.admin.query(`CREATE SCHEMA "${schema}"`);
  const options = { schema, migrations: [CreateFences1798761600000], migrationsRun: true };
  const dataSource = await new DataSource({ type: 'postgres', url: postgres.url, ...options }).initialize();
  const locks = new LockManager({ backend: new RedisBackend({ url: redis.url }), leaseMs: 600_000 });
  const table = `"${schema}".nestjs_locked_fences`;
  try {
    for (const key of ['new', 'old']) await locks.run(key, () => dataSource.transaction((manager) => fence(manager)));
    await dataSource.query(`UPDATE ${table} SET updated_at = now() - interval '31 days' WHERE lock_key = 'old'`);
    await new FenceCleanupService(dataSource).deleteUnusedFences();
    expect(await dataSource.query(`SELECT lock_key FROM ${table}`)).toEqual([{ lock_key: 'new' }]);
    await dataSource.undoLastMigration();
    await expect(dataSource.query(`SELECT 1 FROM ${table}`)).rejects.toThrow('does not exist');
  } finally {
    await Promise.all([locks.close(), dataSource.destroy()]);
  }
});

it('loses no deposit of two applications, and saves the wallet in the transaction of the fence', async () => {
  const replicas: TestProcess[] = [];
  const start = (): Promise<string> => {
    const env = { DATABASE_URL: postgres.url };
    const replica = new TestProcess(join(import.meta.dirname, 'typeorm-example.process.ts'), [], { env });
    replicas.push(replica);
    return until('the replica listens', () => replica.lines.find((line) => line.startsWith('http')));
  };
  try {
    // One after another, because each creates the table of wallets.
    const urls = [await start(), await start()];
    const request = { method: 'POST', body: new URLSearchParams({ amount: '1' }) };
    const deposits = [...urls, ...urls, ...urls].map(async (url) =>
      (await fetch(`${url}/wallets/1/deposits`, request)).text(),
    );
    expect((await Promise.all(deposits)).toSorted().join()).toBe('1,2,3,4,5,6');
  } finally {
    await Promise.all(replicas.map((replica) => replica.stop()));
  }
  // `xmin` is the ID of the transaction that has written a row.
  const { rows } = await postgres.admin.query(
    'SELECT balance FROM wallet WHERE xmin::text IN (SELECT xmin::text FROM nestjs_locked_fences)',
  );
  expect(rows).toEqual([{ balance: 6 }]);
});
