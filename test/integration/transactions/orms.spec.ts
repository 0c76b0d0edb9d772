// These libraries are development dependencies. test/compat/packages/orms runs the same suites with all of them.
import { afterAll, beforeAll, it } from '@jest/globals';
import { type MariaDbServer, startMariaDb } from '../../support/servers/mariadb-server.js';
import { type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import {
  createMongoDbWallets,
  createMySqlWallets,
  createPostgresWallets,
  expectOrmSuitePasses,
} from '../../support/suites/orm-suites.js';

let postgres: PostgresServer;
let mariaDb: MariaDbServer;
let mongoDb: MongoDbServer;
let redis: RedisServer;

beforeAll(async () => {
  await Promise.all([
    startPostgres().then((server) => (postgres = server)),
    startMariaDb().then((server) => (mariaDb = server)),
    startMongoDb().then((server) => (mongoDb = server)),
    startRedisServer().then((server) => (redis = server)),
  ]);
});

afterAll(() => Promise.all([postgres, mariaDb, mongoDb, redis].map((server) => server?.stop())));

it.each([
  ['typeorm', 'direct', () => createPostgresWallets(postgres)],
  ['drizzle', 'direct', () => createMySqlWallets(mariaDb)],
  ['pg', 'without-status', () => createPostgresWallets(postgres)],
  ['mysql2', 'direct', () => createMySqlWallets(mariaDb)],
  ['mongoose', 'direct', () => createMongoDbWallets(mongoDb)],
])("fence() protects the application's own transaction of %s", async (orm, mode, createDatabase) => {
  const urls = [await createDatabase()];
  await expectOrmSuitePasses({ suite: 'own-transaction', orm, modes: [mode], redisUrl: redis.url, urls });
});

it.each([
  ['typeorm', 'direct', () => createPostgresWallets(postgres, 'repeatable read')],
  ['typeorm-transactional', 'CLS_HOOKED', () => createPostgresWallets(postgres)],
  ['drizzle', 'direct', () => createMySqlWallets(mariaDb)],
  ['mongoose', 'direct', () => createMongoDbWallets(mongoDb)],
])("transaction: true fences the library's transaction of %s", async (orm, mode, createDatabase) => {
  const urls = [await createDatabase()];
  await expectOrmSuitePasses({ suite: 'transaction-option', orm, modes: [mode], redisUrl: redis.url, urls });
});
