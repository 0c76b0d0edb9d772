import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { LockManager } from 'nestjs-locked';
import { fromTransactionHost } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import { createTypeOrmHost } from '../../support/applications/create-transaction-host.js';
import { type MariaDbServer, startMariaDb } from '../../support/servers/mariadb-server.js';
import { until } from '../../support/time/until.js';

let server: MariaDbServer;
let database: DataSource;
let host: ReturnType<typeof createTypeOrmHost>;
let locks: LockManager;

beforeAll(async () => {
  server = await startMariaDb(['--innodb-snapshot-isolation=ON']);
  database = await new DataSource({ type: 'mariadb', url: server.url }).initialize();
  host = createTypeOrmHost(database);
  const transactions = fromTransactionHost(host, { createTable: true });
  locks = new LockManager({ backend: new MemoryBackend(), transactions });
});
afterAll(async () => {
  await database?.destroy();
  await server?.stop();
});

it('with innodb_snapshot_isolation, calls for different keys may change one row', async () => {
  await database.query('CREATE OR REPLACE TABLE counter (id int PRIMARY KEY, value int)');
  await database.query('INSERT INTO counter VALUES (1, 0)');
  let startedCount = 0;
  const add = async (): Promise<void> => {
    startedCount += 1;
    await until('five calls have passed the fence', () => startedCount >= 5);
    await host.tx.query('UPDATE counter SET value = value + 1');
  };
  await Promise.all(Array.from({ length: 50 }, (_, id) => locks.run(`customer:${id}`, { transaction: true }, add)));
  expect(await database.query('SELECT value FROM counter')).toEqual([{ value: 50 }]);
});
