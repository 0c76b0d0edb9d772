import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { LockManager } from 'nestjs-locked';
import { fence, fenceTableSql } from 'nestjs-locked/transactions';
import { DataSource, type EntityManager } from 'typeorm';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { type MariaDbServer, startMariaDb } from '../../support/servers/mariadb-server.js';
import { until } from '../../support/time/until.js';

let server: MariaDbServer;
let database: DataSource;
let locks: LockManager;

beforeAll(async () => {
  server = await startMariaDb(['--innodb-snapshot-isolation=ON']);
  database = await new DataSource({ type: 'mariadb', url: server.url }).initialize();
  await database.query(fenceTableSql('mysql'));
  locks = new LockManager({ backend: new MemoryBackend() });
});
afterAll(async () => {
  await database?.destroy();
  await server?.stop();
});

it('with innodb_snapshot_isolation, calls for different keys may change one row', async () => {
  await database.query('CREATE OR REPLACE TABLE counter (id int PRIMARY KEY, value int)');
  await database.query('INSERT INTO counter VALUES (1, 0)');
  let startedCount = 0;
  const add = async (manager: EntityManager): Promise<void> => {
    await fence(manager);
    startedCount += 1;
    await until('five calls have passed the fence', () => startedCount >= 5);
    await manager.query('UPDATE counter SET value = value + 1');
  };
  await Promise.all(
    Array.from({ length: 50 }, (_, id) => locks.run(`customer:${id}`, () => database.transaction(add))),
  );
  expect(await database.query('SELECT value FROM counter')).toEqual([{ value: 50 }]);
});
