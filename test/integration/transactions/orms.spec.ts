// One ORM for each kind of database. test/compat/orms runs the same suites with all ORMs, drivers and databases.
import { afterAll, beforeAll, it } from '@jest/globals';
import { type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { createMongoDbWallets, createPostgresWallets, expectOrmSuitePasses } from '../../support/suites/orm-suites.js';

let postgres: PostgresServer;
let mongoDb: MongoDbServer;
let redis: RedisServer;

beforeAll(async () => {
  await Promise.all([
    startPostgres().then((server) => (postgres = server)),
    startMongoDb().then((server) => (mongoDb = server)),
    startRedisServer().then((server) => (redis = server)),
  ]);
});

afterAll(() => Promise.all([postgres, mongoDb, redis].map((server) => server?.stop())));

it.each([
  ['typeorm', () => createPostgresWallets(postgres)],
  ['mongoose', () => createMongoDbWallets(mongoDb)],
])("fence() protects the application's own transaction of %s", async (orm, createDatabase) => {
  const urls = [await createDatabase()];
  await expectOrmSuitePasses({ suite: 'own-transaction', orm, modes: ['direct'], redisUrl: redis.url, urls });
});

it.each([
  ['typeorm', () => createPostgresWallets(postgres, 'repeatable read')],
  ['mongoose', () => createMongoDbWallets(mongoDb)],
])("transaction: true fences the library's transaction of %s", async (orm, createDatabase) => {
  const urls = [await createDatabase()];
  await expectOrmSuitePasses({ suite: 'transaction-option', orm, modes: ['direct'], redisUrl: redis.url, urls });
});
