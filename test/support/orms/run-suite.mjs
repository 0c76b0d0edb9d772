// Runs cases for the adapter of one ORM, and prints the result of each: "passed", or its error.
//
//   node <suite> <file of the ORM> <modes, such as direct,host> <URL of Redis> <URL of a database>...
//
// The file of an ORM exports its own cases as `CASES`, and `open(url, { mode, schema })`, which connects with a pool
// of POOL_SIZE and returns:
//
//   client                      what the adapter takes
//   injected                    what a service uses for its queries; default: client
//   adapt(options)              calls the adapter
//   clsAdapter(token)           the adapter for @nestjs-cls/transactional, in the mode "host"
//   hasSavepoints               default: true
//   linksTransactions           whether the ORM's async context keeps each earlier transaction; default: false
//   hasSchema                   default: true
//   transaction(body, level)    the ORM's own transaction, with an optional isolation level
//   read(db, id), write(db, id, balance), add(db, id, amount), fail(db), sql(db, text)
//   addWithDriver(id, amount)   goes around the ORM
//   removeHook()                undoes what the adapter has hooked, as a new version of the ORM could
//   inRequest(handle)           what the ORM does around a request, if anything
//   dropFences(), close()
import 'reflect-metadata';
import { setTimeout as sleep } from 'node:timers/promises';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { CqrsModule, EventBus } from '@nestjs/cqrs';
import { EventEmitter2, EventEmitterModule } from '@nestjs/event-emitter';
import { LockManager, LockModule, LockService } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { instrument, runCase } from './instrumentation.mjs';

export const IN_TRANSACTION = { transaction: true, waitMs: 120_000, backendTimeoutMs: 120_000 };
const CASE_TIMEOUT_MS = 100_000;

/** What the applications have logged. Nest has one logger for each process. */
const [warnings, errors] = [[], []];
const [file, modes, redisUrl, ...urls] = process.argv.slice(2);

/** Each case gets two replicas, a key, and the id of a wallet with a balance of 0. */
export async function runSuite(getCases, { hasAdapter = true } = {}) {
  const { open, CASES } = await import(`./${file}.mjs`);
  const report = {};
  for (const url of urls) {
    for (const mode of modes.split(',')) {
      const start = async (options) =>
        startReplica(await open(url, { mode, ...options }), { mode, hasAdapter, ...options });
      const [a, b] = [await start(), await start()];
      const results = (report[`${new URL(url).protocol}${mode}`] = {});
      for (const [index, [name, run]] of Object.entries(await getCases(CASES, { file, url, orm: a.orm })).entries()) {
        const id = index + 1;
        await a.inRequest(async () => a.orm.add(a.db, id, -(await a.read(id))));
        // The key has the characters that stand for parameters.
        const call = runCase(() =>
          a.inRequest(() => run({ a, b, start, open, url, mode, id, key: `${file}?$1:${process.pid}:${id}` })),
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
async function startReplica(orm, { mode, hasAdapter, hidesHost, drainMs, onApplicationShutdown }) {
  const { client, injected: db = client, inRequest = (handle) => handle() } = orm;
  const cls = mode === 'host' ? await (await import('./cls.mjs')).configureCls(orm) : { imports: [], inject: [] };
  let host;
  let transactions;
  const adapt = (options) => (hasAdapter ? orm.adapt({ host, ...options }) : undefined);
  const lockModule = LockModule.forRootAsync({
    inject: cls.inject,
    useFactory: (injectedHost) => {
      host = hidesHost ? undefined : injectedHost;
      transactions = adapt();
      return { backend: new RedisBackend({ url: redisUrl }), leaseMs: 120_000, drainMs, transactions };
    },
  });
  class AppModule {}
  Module({
    imports: [...cls.imports, lockModule, EventEmitterModule.forRoot(), CqrsModule.forRoot()],
    providers: [{ provide: 'USER_OF_LOCKS', inject: [LockService], useFactory: () => ({ onApplicationShutdown }) }],
  })(AppModule);
  const logger = {
    log() {},
    warn: (message) => warnings.push(String(message)),
    error: (message) => errors.push(String(message)),
  };
  const app = await NestFactory.createApplicationContext(AppModule, { logger, instrument, abortOnError: false });

  const locks = app.get(LockService);
  const managers = [];
  const read = async (id) => orm.read(db, id);
  const write = async (id, balance) => orm.write(db, id, balance);
  return {
    app,
    orm,
    db,
    host,
    locks,
    transactions,
    warnings,
    errors,
    events: app.get(EventEmitter2),
    eventBus: app.get(EventBus),
    inRequest,
    read,
    write,
    readCommitted: (id) => inRequest(() => read(id)),
    deposit: async (id) => write(id, (await read(id)) + 1),
    add: async (id, amount = 1) => orm.add(db, id, amount),
    fail: async () => orm.fail(db),
    run: (key, body, transaction = true) => locks.run(key, { ...IN_TRANSACTION, transaction }, body),
    transaction: (body) => (host ? host.withTransaction(body) : orm.transaction(body)),
    /** Adds to a wallet in a transaction of the application, and then calls `next` in it. */
    addInTransaction(id, amount, next = () => undefined) {
      return this.transaction(async (tx) => {
        await orm.add(host?.tx ?? tx ?? db, id, amount);
        await next();
      });
    },
    /** Returns locks of another backend, with a second adapter for the same client. */
    manage(backend, options = {}) {
      managers.push(new LockManager({ backend, transactions: adapt(options) }));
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
