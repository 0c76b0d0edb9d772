import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { Agent, get } from 'node:http';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type DynamicModule, type INestApplication, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { TypeOrmModule } from '@nestjs/typeorm';
import { Redis } from 'ioredis';
import { MongoClient } from 'mongodb';
import { LockManager, LockModule, LockService } from 'nestjs-locked';
import type { LockBackend } from 'nestjs-locked/backend';
import { MongoBackend } from 'nestjs-locked/mongodb';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { RedisBackend } from 'nestjs-locked/redis';
import pg from 'pg';
import { DataSource } from 'typeorm';
import { flushEventLoop } from '../support/applications/apps.js';
import { type MongoDbServer, startMongoDb } from '../support/servers/mongodb-server.js';
import { type PostgresServer, startPostgres } from '../support/servers/postgres-server.js';
import { type RedisServer, startRedisServer } from '../support/servers/redis-server.js';
import { Deferred } from '../support/time/deferred.js';
import { until } from '../support/time/until.js';

/** A shutdown that waits this long fails the test by its timeout. */
const LONG_MS = 600_000;
const HOOKS = ['onModuleDestroy', 'beforeApplicationShutdown', 'onApplicationShutdown'];

let redis: RedisServer;
let postgres: PostgresServer;
let mongo: MongoDbServer;

beforeAll(async () => {
  [redis, postgres, mongo] = await Promise.all([startRedisServer(), startPostgres(), startMongoDb()]);
  await postgres.admin.query('CREATE TABLE positions (key text)');
});
afterAll(() => Promise.all([redis, postgres, mongo].map((server) => server?.stop())));

/** A client of the application, with the module that closes it. */
interface Client {
  readonly module: DynamicModule;
  store(key: string, app: INestApplication): Promise<unknown>;
  /** Creates a backend that uses this client. The SQL backends always have their own connections. */
  lend?(): LockBackend;
}

interface Database {
  connect(): Client | Promise<Client>;
  createBackend(): LockBackend;
  has(key: string): Promise<boolean>;
}

function createHookModule(hooks: object, global = true): DynamicModule {
  @Module({})
  class HookModule {}
  return { module: HookModule, global, providers: [{ provide: 'hooks', useValue: hooks }] };
}

const INSERT = 'INSERT INTO positions VALUES ($1)';
const POSTGRES: Omit<Database, 'connect'> = {
  createBackend: () => new PostgresBackend({ url: postgres.url, createTable: true }),
  has: async (key) => (await postgres.admin.query('SELECT FROM positions WHERE key = $1', [key])).rowCount === 1,
};

const DATABASES: Record<string, Database> = {
  TypeOrmModule: {
    ...POSTGRES,
    connect: () => ({
      module: TypeOrmModule.forRoot({ type: 'postgres', url: postgres.url }),
      store: (key, app) => app.get(DataSource).query(INSERT, [key]),
    }),
  },
  'a pool of pg': {
    ...POSTGRES,
    connect() {
      const pool = new pg.Pool({ connectionString: postgres.url });
      const module = createHookModule({ onModuleDestroy: () => pool.end() });
      return { module, store: (key) => pool.query(INSERT, [key]) };
    },
  },
  'a lent client of Redis': {
    createBackend: () => new RedisBackend({ url: redis.url, onWarning: () => undefined }),
    has: async (key) => (await redis.admin.exists(key)) === 1,
    connect() {
      const client = new Redis(redis.url);
      return {
        module: createHookModule({ onModuleDestroy: () => client.quit() }),
        store: (key) => client.set(key, 1),
        lend: () => new RedisBackend({ client, onWarning: () => undefined }),
      };
    },
  },
  'a lent client of MongoDB': {
    createBackend: () => new MongoBackend({ url: mongo.url }),
    has: async (key) => (await mongo.client.db('test').collection('positions').countDocuments({ key })) === 1,
    async connect() {
      const client = await MongoClient.connect(mongo.url);
      return {
        module: createHookModule({ onModuleDestroy: () => client.close() }),
        store: (key) => client.db().collection('positions').insertOne({ key }),
        lend: () => new MongoBackend({ client }),
      };
    },
  },
};

interface Scenario {
  readonly name: string;
  readonly lockedBy?: 'run' | 'runAsLeader';
  /** The hook of the application that begins the work. Default: the work is running when the shutdown begins. */
  readonly beginsIn?: string;
  /** Whether the work stores its position and ends soon after the shutdown has begun. Otherwise, it never ends. */
  readonly ends: boolean;
  readonly drainMs?: number;
}

const SCENARIOS: readonly Scenario[] = [
  { name: 'does not wait for work without a lock', ends: false },
  { name: 'lets a job end first', lockedBy: 'run', ends: true },
  { name: 'lets a leader stop first', lockedBy: 'runAsLeader', ends: true },
  { name: 'keeps the key of a job that outlasts drainMs', lockedBy: 'run', ends: false, drainMs: 50 },
  { name: 'does not wait for a job that begins later', lockedBy: 'run', ends: false, beginsIn: 'onModuleDestroy' },
];

/** Shuts down an application that has an idle HTTP connection, and returns what happened, in its order. */
async function shutDown(database: Database, scenario: Scenario, key: string, hasModule: boolean): Promise<string[]> {
  const { lockedBy, beginsIn, ends, drainMs = LONG_MS } = scenario;
  const steps: string[] = [];
  const [begun, mayEnd] = [new Deferred(), new Deferred()];
  const client = await database.connect();

  async function work(): Promise<void> {
    begun.resolve();
    await mayEnd.promise;
    await client.store(key, app);
    steps.push('stored');
  }

  const runLocked = (locks: LockService) => (lockedBy === 'run' ? locks.run(key, work) : locks.runAsLeader(key, work));

  function begin(): Promise<void> {
    const running = hasModule && lockedBy !== undefined ? runLocked(app.get(LockService)) : work();
    // Without the module, the work may meet a closed client.
    running.catch(begun.reject);
    return begun.promise;
  }

  const createHook = (name: string) => async () => {
    steps.push(`${name}, listening: ${app.getHttpServer().listening}`);
    if (name === beginsIn) await begin();
  };
  const imports = [client.module];
  if (hasModule) {
    const backend = client.lend?.() ?? database.createBackend();
    imports.push(LockModule.forRoot({ backend, drainMs, leaseMs: LONG_MS, backendTimeoutMs: 60_000 }));
  }
  const root = createHookModule(Object.fromEntries(HOOKS.map((name) => [name, createHook(name)])), false);
  const app = await NestFactory.create({ ...root, imports }, { logger: false });
  await app.listen(0, '127.0.0.1');
  await text((await once(get(await app.getUrl(), { agent: new Agent({ keepAlive: true }) }), 'response'))[0]);
  if (beginsIn === undefined) await begin();

  const closed = app.close();
  await new Promise((resolve) => setImmediate(resolve));
  // Without a running call, Nest's hooks begin in the same turn.
  if (lockedBy === undefined) expect(steps).not.toEqual([]);
  await flushEventLoop();
  if (ends) mayEnd.resolve();
  await closed;
  return [...steps];
}

describe.each(Object.entries(DATABASES))("a shutdown with %s is Nest's own, and", (_name, database) => {
  it.each(SCENARIOS)('$name', async (scenario) => {
    const { lockedBy, ends } = scenario;
    const key = randomUUID();
    const control = (await shutDown(database, scenario, randomUUID(), false)).filter((step) => step !== 'stored');
    expect(control).toHaveLength(HOOKS.length);
    expect(await shutDown(database, scenario, key, true)).toEqual(ends ? ['stored', ...control] : control);
    expect(await database.has(key)).toBe(ends);

    const successor = new LockManager({ backend: database.createBackend() });
    const { holders } = await until('the backend responds', () => successor.inspect(key));
    await successor.close();
    expect(holders).toHaveLength(lockedBy !== undefined && !ends ? 1 : 0);
  });
});
