import { execFile } from 'node:child_process';
import { cpSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { MongoClient } from 'mongodb';
import { requireNodeWithSqlite } from '../../../tools/requirements.mjs';
import { type Dependencies, Installation, pack } from '../../support/processes/installation.js';
import { limitConcurrency } from '../../support/processes/limit-concurrency.js';
import { readPackageJson, ROOT } from '../../support/repository/source.js';
import { type MariaDbServer, startMariaDb } from '../../support/servers/mariadb-server.js';
import { type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { type MySqlServer, startMySql } from '../../support/servers/mysql-server.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import {
  createMongoDbWallets,
  createMySqlWallets,
  createPostgresWallets,
  expectOrmSuitePasses,
  ORM_SUITES_FOLDER,
  type OrmSuiteRun,
  queryPostgres,
} from '../../support/suites/orm-suites.js';

const COMMON = getPinnedVersions(
  '@nestjs/common',
  '@nestjs/config',
  '@nestjs/core',
  '@nestjs/event-emitter',
  '@nestjs/observe',
  '@nestjs/platform-express',
  '@types/node',
  'ioredis',
  'reflect-metadata',
  'rxjs',
);
/** The packages that all versions of TypeORM and Prisma are tested with. */
const DRIVERS_AND_PLUGINS = {
  ...getPinnedVersions('@nestjs-cls/transactional', 'mysql2', 'nestjs-cls', 'pg', 'typeorm-transactional'),
  '@nestjs-cls/transactional-adapter-prisma': '1.4.1',
  ...getPinnedVersions('@nestjs-cls/transactional-adapter-mongoose', '@nestjs-cls/transactional-adapter-typeorm'),
};
const ORMS = {
  ...DRIVERS_AND_PLUGINS,
  ...getPinnedVersions('@nestjs-cls/transactional-adapter-drizzle-orm', '@nestjs/mongoose', '@nestjs/schedule'),
  ...getPinnedVersions('@types/pg', 'drizzle-orm', 'mongoose', 'typeorm'),
  '@mikro-orm/core': '6.6.16',
  '@mikro-orm/mariadb': '6.6.16',
  '@mikro-orm/postgresql': '6.6.16',
  '@nestjs/typeorm': '12.0.3',
  '@prisma/adapter-mariadb': '7.10.1',
  '@prisma/adapter-pg': '7.10.1',
  '@prisma/client': '7.10.1',
  knex: '3.3.0',
  kysely: '0.29.9',
  postgres: '3.4.11',
  prisma: '7.10.1',
  sequelize: '6.37.7',
};
const OLDER_ORMS = {
  ...DRIVERS_AND_PLUGINS,
  '@prisma/adapter-mariadb': '6.19.3',
  '@prisma/adapter-pg': '6.19.3',
  '@prisma/client': '6.19.3',
  // TypeORM 0.3 has an optional peer dependency on ioredis 5, so npm does not install it beside ioredis 6.
  ioredis: '5.11.1',
  kysely: '0.28.21',
  mongoose: '8.5.0',
  prisma: '6.19.3',
  typeorm: '0.3.31',
};
const MIKRO_ORM_7 = {
  '@mikro-orm/core': '7.2.5',
  '@mikro-orm/decorators': '7.2.5',
  '@mikro-orm/mariadb': '7.2.5',
  '@mikro-orm/nestjs': '7.1.0',
  '@mikro-orm/postgresql': '7.2.5',
};
const PRISMA_8 = { ...getPinnedVersions('pg'), '@prisma/orm-postgres': '8.0.1' };
/** This version has version 5.1 of the driver, which always returns a document inside its metadata. */
const MONGOOSE_7 = { mongoose: '7.0.5' };

const SNIPPETS_FOLDER = join(ROOT, 'docs/snippets/orms');
const SNIPPETS = ['typeorm', 'typeorm-transactional', 'mikro-orm', 'mongoose'];

// Installations of their own, because Prisma and its tools are larger than all other dependencies.
const orms = new Installation();
const olderOrms = new Installation();
const mikroOrm7 = new Installation();
const prisma8AndMongoose7 = new Installation();
const limit = limitConcurrency(3);
let postgres: PostgresServer;
let mariaDb: MariaDbServer;
let mySql: MySqlServer;
let mongoDb: MongoDbServer;
let redis: RedisServer;

// The installations are large, and the time of a test includes its wait for the other tests.
jest.setTimeout(1_800_000);

beforeAll(async () => {
  const own = { 'nestjs-locked': `file:${pack(orms.folder)}` };
  orms.install({ ...COMMON, ...ORMS, ...own });
  olderOrms.install({ ...COMMON, ...OLDER_ORMS, ...own });
  mikroOrm7.install({ ...COMMON, ...MIKRO_ORM_7, ...own });
  prisma8AndMongoose7.install({ ...COMMON, ...PRISMA_8, ...MONGOOSE_7, ...own });
  for (const installation of [orms, olderOrms]) {
    generatePrismaClient(installation, 'postgres', 'prisma');
    generatePrismaClient(installation, 'mysql', 'mysql');
  }
  compile(
    orms,
    SNIPPETS.filter((name) => name !== 'mikro-orm'),
    ['typeorm', 'prisma', 'kysely', 'knex', 'mikro-orm', 'mongoose'],
  );
  compile(olderOrms, [], ['typeorm', 'prisma', 'kysely', 'mongoose']);
  compile(mikroOrm7, ['mikro-orm'], ['mikro-orm']);
  compile(prisma8AndMongoose7, [], ['prisma-8', 'mongoose']);
  await Promise.all([
    startPostgres().then((server) => (postgres = server)),
    startMariaDb().then((server) => (mariaDb = server)),
    startMySql().then((server) => (mySql = server)),
    startMongoDb().then((server) => (mongoDb = server)),
    startRedisServer().then((server) => (redis = server)),
  ]);
});

afterAll(async () => {
  await Promise.all([postgres, mariaDb, mySql, mongoDb, redis].map((server) => server?.stop()));
  for (const installation of [orms, olderOrms, mikroOrm7, prisma8AndMongoose7]) installation.remove();
});

type Setup = [name: string, orm: string, modes: string[], Installation, databases: (() => Promise<string>)[]];

const onMySql = [() => createMySqlWallets(mariaDb), () => createMySqlWallets(mySql)];
const onPostgres = (): Promise<string> => createPostgresWallets(postgres);
const onSql = [onPostgres, ...onMySql];
const onMongoDb = [() => createMongoDbWallets(mongoDb)];

describe("fence() protects the library's transaction of", () => {
  it.concurrent.each<Setup>([
    ['TypeORM 0.3', 'typeorm', ['direct'], olderOrms, onSql],
    ['TypeORM 1', 'typeorm', ['direct'], orms, onSql],
    ['typeorm-transactional and TypeORM 0.3', 'typeorm-transactional', ['ASYNC_LOCAL_STORAGE'], olderOrms, onSql],
    ['typeorm-transactional and TypeORM 1', 'typeorm-transactional', ['CLS_HOOKED'], orms, onSql],
    ['Prisma 6', 'prisma', ['direct'], olderOrms, onSql],
    ['Prisma 7', 'prisma', ['direct'], orms, onSql],
    ['Drizzle', 'drizzle', ['direct'], orms, onSql],
    ['Drizzle and postgres.js', 'drizzle', ['postgres-js'], orms, [onPostgres]],
    ['Kysely', 'kysely', ['direct'], orms, [onPostgres]],
    ['Knex', 'knex', ['direct'], orms, [onPostgres]],
    ['MikroORM 6', 'mikro-orm', ['direct'], orms, onSql],
    ['MikroORM 7', 'mikro-orm', ['direct'], mikroOrm7, onSql],
    ['Mongoose 8.5', 'mongoose', ['direct', 'storage'], olderOrms, onMongoDb],
    ['Mongoose 9', 'mongoose', ['direct', 'storage'], orms, onMongoDb],
  ])('%s', (...setup) => expectPasses('transactional', setup));
});

describe("fence() protects the application's own transaction of", () => {
  it.concurrent.each<Setup>([
    ['TypeORM 0.3', 'typeorm', ['direct'], olderOrms, onSql],
    ['TypeORM 1', 'typeorm', ['direct'], orms, onSql],
    ['Prisma 6', 'prisma', ['direct'], olderOrms, onSql],
    ['Prisma 7', 'prisma', ['direct'], orms, onSql],
    ['Prisma 8', 'prisma-8', ['direct'], prisma8AndMongoose7, [onPostgres]],
    ['Drizzle', 'drizzle', ['direct'], orms, onSql],
    ['Drizzle and postgres.js', 'drizzle', ['postgres-js'], orms, [onPostgres]],
    ['Kysely 0.28', 'kysely', ['direct'], olderOrms, onSql],
    ['Kysely 0.29', 'kysely', ['direct'], orms, onSql],
    ['Knex', 'knex', ['direct'], orms, onSql],
    ['MikroORM 6', 'mikro-orm', ['direct'], orms, onSql],
    ['MikroORM 7', 'mikro-orm', ['direct'], mikroOrm7, onSql],
    ['Sequelize', 'sequelize', ['direct'], orms, onSql],
    ['postgres.js', 'postgres-js', ['direct'], orms, [onPostgres]],
    ['pg', 'pg', ['direct', 'without-status'], orms, [onPostgres]],
    ['mysql2', 'mysql2', ['direct'], orms, onMySql],
    ['MongoDB 6', 'mongodb', ['direct'], olderOrms, onMongoDb],
    ['MongoDB 7', 'mongodb', ['direct'], orms, onMongoDb],
    ['Mongoose 7', 'mongoose', ['direct'], prisma8AndMongoose7, onMongoDb],
    ['Mongoose 8.5', 'mongoose', ['direct', 'storage'], olderOrms, onMongoDb],
    ['Mongoose 9', 'mongoose', ['direct', 'storage'], orms, onMongoDb],
  ])('%s', (...setup) => expectPasses('own-transaction', setup));
});

describe.each(['traced', 'untraced'] as const)('with @nestjs/observe, fence() works in %s code', (observe) => {
  it.concurrent.each([
    ...['typeorm', 'prisma', 'drizzle', 'mikro-orm', 'mongoose'].map((orm) => ({ orm, modes: ['direct'] })),
    { orm: 'typeorm-transactional', modes: ['ASYNC_LOCAL_STORAGE'] },
  ])('$orm', async ({ orm, modes }) => {
    const urls = [await (orm === 'mongoose' ? createMongoDbWallets(mongoDb) : createPostgresWallets(postgres))];
    const where = { redisUrl: redis.url, folder: orms.folder };
    await limit(() => expectOrmSuitePasses({ suite: 'transactional', orm, modes, urls, observe, ...where }));
  });
});

describe('the application in the documentation stores all deposits', () => {
  it.concurrent.each(SNIPPETS.filter((name) => name !== 'mongoose'))('%s', async (name) => {
    // The applications create their tables.
    const url = await createPostgresWallets(postgres, []);
    await expectDeposits(name, { DATABASE_URL: url, REDIS_URL: redis.url });
    expect(await queryPostgres(url, 'SELECT balance FROM wallet')).toEqual([{ balance: 5 }]);
  });

  it.concurrent('mongoose', async () => {
    const url = mongoDb.url.replace(/(?<=\/\/[^/]+\/)[^?]*/, 'shop');
    await expectDeposits('mongoose', { MONGODB_URL: url });
    const client = new MongoClient(url);
    const wallets = client.db('shop').collection('wallets').find().toArray();
    expect(await wallets.finally(() => client.close())).toMatchObject([{ balance: 5 }]);
  });
});

async function expectPasses(
  suite: OrmSuiteRun['suite'],
  [, orm, modes, installation, databases]: Setup,
): Promise<void> {
  const where = { redisUrl: redis.url, folder: installation.folder, node: getNode(installation) };
  // One at a time, because MariaDB and MySQL have the same scheme, by which the suite names its results.
  for (const create of databases) {
    const urls = [await create()];
    await limit(() => expectOrmSuitePasses({ suite, orm, modes, urls, ...where }));
  }
}

async function expectDeposits(name: string, env: NodeJS.ProcessEnv): Promise<void> {
  // Each application has another key, because all of them use the same Redis.
  const id = String(SNIPPETS.indexOf(name) + 1);
  const output = await runScript(name === 'mikro-orm' ? mikroOrm7 : orms, ['run-snippet.mjs', name, id], env);
  expect(output.trim()).toBe('1 2 3 4 5');
}

/** Returns the versions that the tests of the repository use. */
function getPinnedVersions(...names: readonly string[]): Dependencies {
  const { devDependencies } = readPackageJson();
  return Object.fromEntries(Object.entries(devDependencies).filter(([name]) => names.includes(name)));
}

function generatePrismaClient(installation: Installation, provider: string, folder: string): void {
  // Prisma 6 downloads its Rust engines unless both the schema and the configuration select JavaScript instead. It also
  // requires a URL and an adapter, which `generate` does not use. With an unset `env()` as the URL, it still downloads.
  const isPrisma6 = installation === olderOrms;
  const schema = `
    generator client {
      provider = "prisma-client-js"
      output   = "./generated/${folder}"
      ${isPrisma6 ? 'engineType = "client"' : ''}
    }
    datasource db {
      provider = "${provider}"
      ${isPrisma6 ? `url = "${provider}://"` : ''}
    }
    model Wallet {
      id      Int @id
      balance Int
      @@map("wallet")
    }`;
  const engine = isPrisma6 ? "engine: 'js', experimental: { adapter: true }, adapter: async () => ({})" : '';
  installation.write('prisma.config.ts', `export default { schema: 'schema.prisma', ${engine} };\n`);
  installation.write('schema.prisma', schema);
  installation.run('node_modules/prisma/build/index.js', 'generate');
}

/** Puts the files of a snippet where its page tells the reader to put them. */
function createProject(installation: Installation, name: string): void {
  const project = join(installation.folder, 'projects', name);
  // This variant has only the files in which it differs from the application with TypeORM.
  for (const folder of name === 'typeorm-transactional' ? ['typeorm', name] : [name])
    cpSync(join(SNIPPETS_FOLDER, folder), join(project, 'src'), { recursive: true });
}

/** Copies the suite and the snippets, and compiles the snippets and the calls of `fence` against the ORMs' types. */
function compile(installation: Installation, snippets: readonly string[], typeTests: readonly string[]): void {
  for (const name of typeTests) installation.copy(join(import.meta.dirname, `types/${name}.ts`), `types/${name}.ts`);
  for (const file of readdirSync(ORM_SUITES_FOLDER)) installation.copy(join(ORM_SUITES_FOLDER, file), file);
  installation.copy(join(import.meta.dirname, 'run-snippet.mjs'), 'run-snippet.mjs');
  for (const name of snippets) createProject(installation, name);
  const compilerOptions = {
    module: 'nodenext',
    target: 'es2023',
    types: ['node'],
    strict: true,
    skipLibCheck: true,
    isolatedModules: true,
    experimentalDecorators: true,
    emitDecoratorMetadata: true,
  };
  installation.write('tsconfig.json', JSON.stringify({ compilerOptions, include: ['projects', 'types'] }));
  installation.run(join(ROOT, 'node_modules/typescript/bin/tsc'), '--checkers', '1');
}

async function runScript(installation: Installation, args: string[], env: NodeJS.ProcessEnv = {}): Promise<string> {
  const options = { cwd: installation.folder, env: { ...process.env, ...env }, timeout: 400_000 };
  return (await limit(() => promisify(execFile)(getNode(installation), args, options))).stdout;
}

function getNode(installation: Installation): string {
  // MikroORM 7 and Prisma 8 need Node.js 22.
  return [mikroOrm7, prisma8AndMongoose7].includes(installation) ? requireNodeWithSqlite() : process.execPath;
}
