import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { LockManager } from 'nestjs-locked';
import { fromTypeOrm } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import { type MariaDbServer, startMariaDb } from '../../support/servers/mariadb-server.js';
import { until } from '../../support/time/until.js';

let server: MariaDbServer;
let database: DataSource;
let locks: LockManager;

beforeAll(async () => {
  server = await startMariaDb(['--innodb-snapshot-isolation=ON']);
  database = await new DataSource({ type: 'mariadb', url: server.url }).initialize();
  locks = new LockManager({ backend: new MemoryBackend(), transactions: fromTypeOrm(database, { createTable: true }) });
});
afterAll(async () => {
  await database?.destroy();
  await server?.stop();
});

// After a deadlock, MariaDB has ended the transaction, and would commit each further statement at once.
it.each([
  ['exclusive', 'directly'],
  ['shared', 'directly'],
  ['shared', 'in an inner transaction'],
] as const)(
  'under a lock that is %s, a method that catches a deadlock %s and writes again stores nothing, and fails',
  async (mode, place) => {
    await database.query('CREATE OR REPLACE TABLE pair (id int PRIMARY KEY, value int)');
    await database.query('INSERT INTO pair VALUES (1, 0), (2, 0)');
    const add = (id: number, amount: number): Promise<unknown> =>
      database.query('UPDATE pair SET value = value + ? WHERE id = ?', [amount, id]);
    let writerCount = 0;
    let deadlock: unknown;
    // Each call waits for the row of the other one, so the database undoes one of them.
    const calls = [1, 2].map((id) =>
      locks.run(`deadlock ${id}`, { transaction: true, mode }, async () => {
        await add(id, 1);
        writerCount += 1;
        await until('both calls have written', () => writerCount === 2);
        try {
          await (place === 'directly' ? add(3 - id, 1) : database.transaction(() => add(3 - id, 1)));
        } catch (error) {
          deadlock = error;
          await add(id, 100).catch(() => undefined);
        }
      }),
    );
    const failed = (await Promise.allSettled(calls)).filter((call) => call.status === 'rejected');
    expect(deadlock).toBeDefined();
    expect(failed).toMatchObject([{ reason: { code: 'ER_LOCK_DEADLOCK' } }]);
    expect(await database.query('SELECT value FROM pair')).toEqual([{ value: 1 }, { value: 1 }]);
  },
);

it('with innodb_snapshot_isolation, calls for different keys may change one row', async () => {
  await database.query('CREATE OR REPLACE TABLE counter (id int PRIMARY KEY, value int)');
  await database.query('INSERT INTO counter VALUES (1, 0)');
  let startedCount = 0;
  const add = async (): Promise<void> => {
    startedCount += 1;
    await until('five calls have passed the fence', () => startedCount >= 5);
    await database.query('UPDATE counter SET value = value + 1');
  };
  await Promise.all(Array.from({ length: 50 }, (_, id) => locks.run(`customer:${id}`, { transaction: true }, add)));
  expect(await database.query('SELECT value FROM counter')).toEqual([{ value: 50 }]);
});
