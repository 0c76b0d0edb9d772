import { afterAll, beforeAll, it } from '@jest/globals';
import { type MariaDbServer, startMariaDb } from '../../support/mariadb-server.js';
import { type MongoDbServer, startMongoDb } from '../../support/mongodb-server.js';
import {
  createMongoDbWallets,
  createMySqlWallets,
  createPostgresWallets,
  expectOrmSuitePasses,
} from '../../support/orm-suites.js';
import { type PostgresServer, startPostgres } from '../../support/postgres-server.js';
import { type RedisServer, startRedisServer } from '../../support/redis-server.js';

// These ORMs are development dependencies. test/compat/packages/orms runs the same suite with all ORMs and versions.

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
  ['TypeORM on PostgreSQL', 'typeorm', 'direct', () => createPostgresWallets(postgres)],
  ['TypeORM on MariaDB', 'typeorm', 'direct', () => createMySqlWallets(mariaDb)],
  ['typeorm-transactional', 'typeorm-transactional', 'CLS_HOOKED', () => createPostgresWallets(postgres)],
  ['Drizzle and @nestjs-cls/transactional', 'drizzle', 'host', () => createPostgresWallets(postgres)],
  ['Mongoose', 'mongoose', 'direct', () => createMongoDbWallets(mongoDb)],
])('with %s, every query joins the transaction, or the call fails', async (_name, orm, mode, createDatabase) => {
  const urls = [await createDatabase()];
  await expectOrmSuitePasses({ suite: 'joining', orm, modes: [mode], redisUrl: redis.url, urls });
});
