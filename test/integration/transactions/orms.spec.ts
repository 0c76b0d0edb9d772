// test/compat/orms runs the same suites with all ORMs, drivers and databases.
import { afterAll, beforeAll, it } from '@jest/globals';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { createPostgresWallets, expectOrmSuitePasses } from '../../support/suites/orm-suites.js';

let postgres: PostgresServer;
let redis: RedisServer;

beforeAll(async () => {
  await Promise.all([
    startPostgres().then((server) => (postgres = server)),
    startRedisServer().then((server) => (redis = server)),
  ]);
});

afterAll(() => Promise.all([postgres, redis].map((server) => server?.stop())));

it.each([
  ["fence() protects the application's own transaction", 'own-transaction'],
  ['fence() protects a transaction that nestjs-cls propagates', 'transactional'],
] as const)('%s, with TypeORM', async (_, suite) => {
  const urls = [await createPostgresWallets(postgres)];
  await expectOrmSuitePasses({ suite, orm: 'typeorm', modes: ['direct'], redisUrl: redis.url, urls });
});
