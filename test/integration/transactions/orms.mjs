// Deposits with each ORM, under a lock that works and under a broken one, and makes two mistakes. Prints what came of
// it. The test copies this file into an application, with the lines that the documentation shows for each ORM.
import 'reflect-metadata';
import { Global, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClsPluginTransactional, Transactional, TransactionHost } from '@nestjs-cls/transactional';
import { TransactionalAdapterDrizzleOrm } from '@nestjs-cls/transactional-adapter-drizzle-orm';
import { TransactionalAdapterPrisma } from '@nestjs-cls/transactional-adapter-prisma';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import knex from 'knex';
import { Kysely, MysqlDialect, PostgresDialect } from 'kysely';
import mysql from 'mysql2';
import { ClsModule } from 'nestjs-cls';
import { Locked, LockManager, LockModule, LockService } from 'nestjs-locked';
import { FencedTransactions } from 'nestjs-locked/transactions';
import pg from 'pg';
import { DataSource, EntitySchema as TypeOrmSchema } from 'typeorm';
import { BrokenBackend } from './broken.backend.js';
import { lockModule, mikroOrm, queriesOf } from './orms.js';

const DEPOSITS = 100;
const GUARDED_DEPOSITS = 10;
const REPLICAS = 8;
const DATABASE = 'DATABASE';
/** With the characters that stand for parameters. */
const KEY = 'wallet?$1';

const url = process.argv[2];
const isMySql = url.startsWith('mysql');
const common = { dialect: isMySql ? 'mysql' : 'postgres', createTable: true };
const SELECT = 'SELECT balance FROM wallet';
const update = (balance) => `UPDATE wallet SET balance = ${balance}`;

/** Each opens its database, and returns how to read and write the balance in the open transaction. */
const ORMS = {
  async prisma() {
    const { default: client } = await import(`./generated-${common.dialect}/index.js`);
    const prisma = new client.PrismaClient({ adapter: await createPrismaDriver() });
    const adapter = new TransactionalAdapterPrisma({ prismaInjectionToken: DATABASE });
    return {
      ...withHost('prisma', prisma, adapter),
      // The documentation shows it for PostgreSQL.
      ...(isMySql ? {} : { lockModule }),
      read: async (tx) => (await tx.wallet.findUnique({ where: { id: 1 } })).balance,
      write: (tx, balance) => tx.wallet.updateMany({ data: { balance } }),
      close: () => prisma.$disconnect(),
    };
  },
  async typeorm() {
    const columns = { id: { type: 'int', primary: true }, balance: { type: 'int' } };
    const entities = [new TypeOrmSchema({ name: 'wallet', columns })];
    const database = await new DataSource({ type: common.dialect, url, entities }).initialize();
    return {
      ...withHost('typeorm', database, new TransactionalAdapterTypeOrm({ dataSourceToken: DATABASE })),
      read: async (tx) => (await tx.findOneByOrFail('wallet', { id: 1 })).balance,
      write: (tx, balance) => tx.save('wallet', { id: 1, balance }),
      close: () => database.destroy(),
    };
  },
  async drizzle() {
    const { drizzle } = await import(isMySql ? 'drizzle-orm/mysql2' : 'drizzle-orm/node-postgres');
    const pool = isMySql ? mysql.createPool(url).promise() : new pg.Pool({ connectionString: url });
    return {
      ...withHost('drizzle', drizzle(pool), new TransactionalAdapterDrizzleOrm({ drizzleInstanceToken: DATABASE })),
      read: async (tx) => {
        const result = await tx.execute(SELECT);
        return (isMySql ? result[0] : result.rows)[0].balance;
      },
      write: (tx, balance) => tx.execute(update(balance)),
      close: () => pool.end(),
    };
  },
  async knex() {
    const database = knex({ client: isMySql ? 'mysql2' : 'pg', connection: url });
    return {
      ...withHost(
        'knex',
        database,
        createAdapter(database, (body) => database.transaction(body)),
      ),
      read: async (tx) => (await tx('wallet').first('balance')).balance,
      write: (tx, balance) => tx('wallet').update({ balance }),
      close: () => database.destroy(),
    };
  },
  async kysely() {
    const dialect = isMySql
      ? new MysqlDialect({ pool: mysql.createPool(url) })
      : new PostgresDialect({ pool: new pg.Pool({ connectionString: url }) });
    const database = new Kysely({ dialect });
    return {
      ...withHost(
        'kysely',
        database,
        createAdapter(database, (body) => database.transaction().execute(body)),
      ),
      read: async (tx) => (await tx.selectFrom('wallet').select('balance').executeTakeFirst()).balance,
      write: (tx, balance) => tx.updateTable('wallet').set({ balance }).execute(),
      close: () => database.destroy(),
    };
  },
  async mikroOrm() {
    const { EntitySchema, MikroORM, RequestContext } = await import(
      isMySql ? '@mikro-orm/mariadb' : '@mikro-orm/postgresql'
    );
    const properties = { id: { type: 'number', primary: true }, balance: { type: 'number' } };
    const orm = await MikroORM.init({ entities: [new EntitySchema({ name: 'Wallet', properties })], clientUrl: url });
    const options = { ...common, ...mikroOrm(orm.em) };
    return {
      imports: [],
      lockModule: LockModule.forRoot({ transactions: new FencedTransactions(options) }),
      // The decorator of MikroORM throws if it stands above @Locked, when the class is loaded.
      transactional: () => around((body) => orm.em.transactional(body)),
      getOptions: () => options,
      // Each request has an identity map of its own, which must not write old values back afterwards.
      inRequest: (handle) => RequestContext.create(orm.em, () => handle().then(() => orm.em.flush())),
      read: async () => (await orm.em.findOneOrFail('Wallet', 1)).balance,
      write: async (_tx, balance) => void ((await orm.em.findOneOrFail('Wallet', 1)).balance = balance),
      close: () => orm.close(),
    };
  },
};

const report = {};
for (const [name, open] of Object.entries(ORMS)) report[name] = await check(await open());
console.log(JSON.stringify(report));

async function createPrismaDriver() {
  if (!isMySql) return new (await import('@prisma/adapter-pg')).PrismaPg({ connectionString: url });
  const { hostname, port } = new URL(url);
  const { PrismaMariaDb } = await import('@prisma/adapter-mariadb');
  return new PrismaMariaDb({ host: hostname, port: Number(port), user: 'root', database: 'test' });
}

/** Returns an adapter that does the same as those of nestjs-cls, for ORMs whose adapter is not installed. */
function createAdapter(database, begin) {
  const wrapWithTransaction = (_options, body, setTx) =>
    begin((tx) => {
      setTx(tx);
      return body();
    });
  return {
    connectionToken: DATABASE,
    optionsFactory: () => ({ wrapWithTransaction, getFallbackInstance: () => database }),
  };
}

/** Uses TransactionHost of `@nestjs-cls/transactional`. */
function withHost(name, database, adapter) {
  class DatabaseModule {}
  Module({ providers: [{ provide: DATABASE, useValue: database }], exports: [DATABASE] })(DatabaseModule);
  Global()(DatabaseModule);
  const plugins = [new ClsPluginTransactional({ imports: [DatabaseModule], adapter })];
  const getOptions = (host) => ({
    ...common,
    run: (body) => host.withTransaction(body),
    query: queriesOf(host)[name],
    isActive: () => host.isTransactionActive(),
  });
  return {
    imports: [DatabaseModule, ClsModule.forRoot({ global: true, plugins })],
    lockModule: LockModule.forRootAsync({
      inject: [TransactionHost],
      useFactory: (host) => ({ transactions: new FencedTransactions(getOptions(host)) }),
    }),
    transactional: Transactional,
    getOptions,
  };
}

async function check({
  imports,
  lockModule,
  transactional,
  getOptions,
  read,
  write,
  close,
  inRequest = (handle) => handle(),
}) {
  class Mistakes {
    async transactionAboveLock() {}
    async locked() {}
    async callsLockedMethod() {
      await this.locked();
    }
    async lockAboveTransaction() {}
  }
  decorate(Mistakes, 'transactionAboveLock', transactional(), Locked('above'));
  decorate(Mistakes, 'locked', Locked('inner'));
  decorate(Mistakes, 'callsLockedMethod', transactional());
  decorate(Mistakes, 'lockAboveTransaction', Locked('right'), transactional());
  Injectable()(Mistakes);
  class AppModule {}
  Module({ imports: [...imports, lockModule], providers: [Mistakes] })(AppModule);

  // The warning of the first mistake is tested elsewhere.
  const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });
  const host = imports.length > 0 ? app.get(TransactionHost, { strict: false }) : undefined;
  const deposit = async () => write(host?.tx, (await read(host?.tx)) + 1);

  const readCommitted = async () => {
    let balance;
    await inRequest(async () => (balance = await read(host?.tx)));
    return balance;
  };

  const before = await readCommitted();
  const { query } = getOptions(host);
  // Each has its own error for a missing table.
  await query('DROP TABLE IF EXISTS nestjs_locked_fences', []);
  const withLock = await deposits([app.get(LockService)], deposit);
  // All requests load the wallet before the first one gets the lock, as a guard does.
  let loaded = 0;
  let onAllLoaded;
  const allLoaded = new Promise((resolve) => (onAllLoaded = resolve));
  const loadAndDeposit = async () => {
    await read(host?.tx);
    if ((loaded += 1) === GUARDED_DEPOSITS) onAllLoaded();
    await allLoaded;
    await app.get(LockService).run(KEY, { transaction: true }, deposit);
  };
  await Promise.all(Array.from({ length: GUARDED_DEPOSITS }, () => inRequest(loadAndDeposit)));
  const afterGuard = (await readCommitted()) - before - withLock.committed;
  // Its first statement conflicts with those of others, because all of them hold the lock.
  const transactions = new FencedTransactions({ ...getOptions(host), retries: DEPOSITS });
  const backend = new BrokenBackend();
  const replicas = Array.from({ length: REPLICAS }, () => new LockManager({ backend, transactions }));
  const withBrokenLock = await deposits(replicas, deposit);
  const shared = { transaction: true, mode: 'shared' };
  const balance = await replicas[0].run(KEY, shared, () => read(host?.tx));
  await Promise.all(replicas.map((locks) => locks.close()));

  const mistakes = {};
  const catchError = async () => {
    await deposit();
    await query('SELECT missing FROM wallet', []).catch(() => undefined);
  };
  mistakes.catchesError = await app
    .get(LockService)
    .run('caught', { transaction: true }, catchError)
    .then(() => 'done', String);
  const calls = app.get(Mistakes);
  for (const call of ['transactionAboveLock', 'callsLockedMethod', 'lockAboveTransaction']) {
    mistakes[call] = await calls[call]().then(() => 'done', String);
  }
  await app.close();
  await close();
  const lost = before + withLock.committed + afterGuard + withBrokenLock.committed - balance;
  return { withLock, afterGuard, withBrokenLock, lost, mistakes };
}

/** Makes all deposits at once. Returns how many were committed, and how many were refused because of a later holder. */
async function deposits(replicas, deposit) {
  const counts = { committed: 0, refused: 0 };
  const one = async (locks) => {
    try {
      await locks.run(KEY, { transaction: true }, deposit);
      counts.committed += 1;
    } catch (error) {
      // A process also notices by itself that its key was granted twice.
      if (!['fenced', 'not-found'].includes(error.reason)) throw error;
      counts.refused += 1;
    }
  };
  await Promise.all(Array.from({ length: DEPOSITS }, (_, n) => one(replicas[n % replicas.length])));
  return counts;
}

function around(wrap) {
  return (_type, _name, { value, ...method }) => ({
    ...method,
    value(...args) {
      return wrap(() => value.apply(this, args));
    },
  });
}

function decorate(type, name, ...decorators) {
  const method = Object.getOwnPropertyDescriptor(type.prototype, name);
  Object.defineProperty(type.prototype, name, Reflect.decorate(decorators, type.prototype, name, method));
}
