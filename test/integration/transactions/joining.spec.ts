import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { ROOT } from '../../support/repository/source.js';
import { type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import {
  createMongoDbWallets,
  createPostgresWallets,
  expectOrmSuitePasses,
  ORM_SUITES_FOLDER,
} from '../../support/suites/orm-suites.js';

// These ORMs are development dependencies. test/compat/packages/orms runs the same suites with all ORMs and versions,
// also on MariaDB and MySQL.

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
  ['TypeORM on PostgreSQL', 'typeorm', 'direct', () => createPostgresWallets(postgres)],
  ['typeorm-transactional', 'typeorm-transactional', 'CLS_HOOKED', () => createPostgresWallets(postgres)],
  ['Drizzle and @nestjs-cls/transactional', 'drizzle', 'host', () => createPostgresWallets(postgres)],
  ['Mongoose', 'mongoose', 'direct', () => createMongoDbWallets(mongoDb)],
])('with %s, every query joins the transaction, or the call fails', async (_name, orm, mode, createDatabase) => {
  const urls = [await createDatabase()];
  await expectOrmSuitePasses({ suite: 'joining', orm, modes: [mode], redisUrl: redis.url, urls });
});

it.each([
  ['TypeORM on PostgreSQL', 'typeorm', () => createPostgresWallets(postgres)],
  ['Drizzle', 'drizzle', () => createPostgresWallets(postgres)],
  ['Mongoose', 'mongoose', () => createMongoDbWallets(mongoDb)],
])("with %s, code behaves as in the ORM's own transaction, or is refused", async (_name, orm, createDatabase) => {
  const urls = [await createDatabase()];
  await expectOrmSuitePasses({ suite: 'differential', orm, modes: ['direct'], redisUrl: redis.url, urls });
});

it('the documentation lists each difference that the differential suite accepts', () => {
  const sources = readdirSync(ORM_SUITES_FOLDER).map((file) => readFileSync(join(ORM_SUITES_FOLDER, file), 'utf8'));
  const titles = [...sources.join().matchAll(/differs\(\s*'([^']+)'/g)].map(([, title]) => title);
  const list = /^## Differences[^]*?^## /m.exec(readFileSync(join(ROOT, 'docs/transactions.md'), 'utf8'))?.[0];
  expect(titles.length).toBeGreaterThan(0);
  expect(titles.filter((title) => !list?.includes(`- **${title}.**`))).toEqual([]);
});
