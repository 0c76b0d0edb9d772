// Runs the TypeORM service and the module of docs/transactions.md.
import { afterAll, beforeAll, expect, it } from '@jest/globals';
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
