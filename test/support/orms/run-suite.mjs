// Runs the cases of a suite with one ORM, and prints the result of each: "passed", or its error.
//
//   node <suite> <file of the ORM> <modes, such as direct,storage> <URL of Redis> <URL of a database>...
//
// The file of an ORM exports `open(url, { mode, schema })`, which connects with a pool of POOL_SIZE and returns:
//
//   client                      the ORM's client
//   injected                    what a query outside a transaction uses; default: client
//   fenceOptions                what fence() must be told, if anything
//   toFenceable(transaction)    the first argument of fence(); default: the transaction
//   transaction(body)           the ORM's own transaction
//   read(db, id), write(db, id, balance), add(db, id, amount), sql(db, text)
//   inRequest(handle)           what the ORM does around a request, if anything
//   createFences()              only for MongoDB
//   dropFences(), close()
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { LockManager, LockModule, LockService } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { fence, fenceTableSql } from 'nestjs-locked/transactions';
import { isMySql } from './helpers.mjs';
import { instrument, runCase } from './instrumentation.mjs';

const CASE_TIMEOUT_MS = 100_000;

/** What the applications have logged. Nest has one logger for each process. */
const errors = [];
const [file, modes, redisUrl, ...urls] = process.argv.slice(2);

/** Each case gets two replicas, a key, and the id of a wallet with a balance of 0. */
export async function runSuite(cases, { hasHost }) {
  const { open } = await import(`./${file}.mjs`);
  const report = {};
  for (const url of urls) {
    for (const mode of modes.split(',')) {
      const start = async (options) => startReplica(await open(url, { mode, ...options }), { hasHost, ...options });
      const [a, b] = [await start(), await start()];
      await (a.orm.createFences?.() ?? a.sql(fenceTableSql(isMySql(url) ? 'mysql' : 'postgres')));
      const results = (report[`${new URL(url).protocol}${mode}`] = {});
      for (const [index, [name, run]] of Object.entries(cases).entries()) {
        const id = index + 1;
        await a.inRequest(async () => a.add(id, -(await a.read(id))));
        // The key has the characters that stand for parameters.
        const call = runCase(() =>
          a.inRequest(() => run({ a, b, start, url, mode, id, key: `${file}?$1:${process.pid}:${id}` })),
        );
        const timeout = sleep(CASE_TIMEOUT_MS, 'did not end', { ref: false });
        results[name] = await Promise.race([call.then(() => 'passed', describeError), timeout]);
        if (results[name] === 'did not end') return exit(report);
      }
      await Promise.all([a.close(), b.close()]);
    }
  }
  exit(report);
}

function exit(report) {
  process.stdout.write(JSON.stringify(report), () => process.exit());
}

function describeError(error) {
  return `${error?.stack}${error?.cause ? `\nCaused by ${describeError(error.cause)}` : ''}`;
}

/** Starts an application with its own connections to the database and to Redis. */
async function startReplica(orm, { hasHost, providers = [], drainMs, onApplicationShutdown }) {
  const { client, injected = client, inRequest = (handle) => handle(), toFenceable = (each) => each } = orm;
  const usesCls = hasHost && orm.host === undefined;
  const cls = usesCls ? await (await import('./cls.mjs')).configureCls(orm) : { imports: [], inject: [] };
  let { host } = orm;
  const lockModule = LockModule.forRootAsync({
    inject: cls.inject,
    useFactory: (injectedHost) => {
      host = hasHost ? (injectedHost ?? host) : undefined;
      const isInTransaction = host && (() => host.isTransactionActive());
      return { backend: new RedisBackend({ url: redisUrl }), leaseMs: 120_000, drainMs, isInTransaction };
    },
  });
  const user = { provide: 'USER_OF_LOCKS', inject: [LockService], useFactory: () => ({ onApplicationShutdown }) };
  class AppModule {}
  Module({ imports: [...cls.imports, lockModule, EventEmitterModule.forRoot()], providers: [user, ...providers] })(
    AppModule,
  );
  const logger = { log() {}, warn() {}, error: (message, ...rest) => errors.push(`[${rest.at(-1)}] ${message}`) };
  const app = await NestFactory.createApplicationContext(AppModule, { logger, instrument, abortOnError: false });

  const locks = app.get(LockService);
  const managers = [];
  const { getDb = () => (host ? host.tx : injected) } = orm;
  const read = async (id) => orm.read(getDb(), id);
  const write = async (id, balance) => orm.write(getDb(), id, balance);
  return {
    app,
    orm,
    host,
    locks,
    errors,
    events: app.get(EventEmitter2),
    inRequest,
    read,
    write,
    readCommitted: (id) => inRequest(() => read(id)),
    deposit: async (id) => write(id, (await read(id)) + 1),
    add: async (id, amount = 1) => orm.add(getDb(), id, amount),
    sql: async (text) => orm.sql(getDb(), text),
    fence: (transaction, options = orm.fenceOptions) => fence(toFenceable(transaction), options),
    /** The library's own transaction. */
    transaction: (body) => host.withTransaction(async () => body()),
    /** The library's way out of its transaction. */
    leave: orm.leave ?? ((callback) => host.withoutTransaction(callback)),
    /** Returns locks of another backend, for the same client. */
    manage(backend) {
      managers.push(new LockManager({ backend }));
      return managers.at(-1);
    },
    async close() {
      await Promise.all([app, ...managers].map((each) => each.close()));
      await orm.close();
    },
  };
}

export function createGate() {
  let open;
  const opened = new Promise((resolve) => (open = resolve));
  return { open, opened };
}
