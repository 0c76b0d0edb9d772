// Runs the same cases for the adapter of one ORM, and prints the result of each: "passed", or its error.
//
//   node suite.mjs <file of the ORM> <URL of Redis> <URL of a database>...
//
// The file of an ORM exports `modes` and `open(url, mode)`, which connects and returns:
//
//   client                   what the adapter takes
//   adapt(options)           calls the adapter
//   clsAdapter(token)        the adapter for @nestjs-cls/transactional, in the mode "host"
//   current()                what the documentation uses in a locked method; default: currentTransaction(client)
//   outside                  what runs statements outside a transaction; default: client
//   transaction(body)        the ORM's own transaction
//   read(tx, id), write(tx, id, balance), fail(tx)
//   inRequest(handle)        what the ORM does around a request, if anything
//   dropFences(), close()
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockManager, LockModule, LockService } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { RedisBackend } from 'nestjs-locked/redis';
import { currentTransaction } from 'nestjs-locked/transactions';
import { BrokenBackend } from './broken.backend.js';

const DEPOSITS = 20;
const IN_TRANSACTION = { transaction: true, waitMs: 120_000, backendTimeoutMs: 120_000 };

const [file, redisUrl, ...urls] = process.argv.slice(2);
const { modes, open } = await import(`./${file}.mjs`);

/** Each case gets two replicas, a key, and the id of a wallet with a balance of 0. */
const CASES = {
  async 'the first transaction creates the storage of the tokens'({ a, key, id }) {
    await a.orm.dropFences();
    await a.run(key, () => a.deposit(id));
    assert.equal(await a.readCommitted(id), 1);
  },

  async 'concurrent deposits on two replicas are all stored'({ a, b, key, id }) {
    await concurrently([a, b], (replica) => replica.run(key, () => replica.deposit(id)));
    assert.equal(await a.readCommitted(id), DEPOSITS);
  },

  async 'no deposit is lost if the lock lets everybody in'({ a, b, key, id }) {
    const backend = new BrokenBackend();
    // The fence of a transaction conflicts with those of the others, because all of them hold the lock.
    const replicas = [a, b].map((replica) => ({ ...replica, locks: replica.manage(backend, { retries: DEPOSITS }) }));
    let committed = 0;
    await concurrently(replicas, async ({ locks, deposit }) => {
      try {
        await locks.run(key, IN_TRANSACTION, () => deposit(id));
        committed += 1;
      } catch (error) {
        // A process also notices by itself that its key was granted twice.
        if (!['fenced', 'not-found'].includes(error.reason)) throw error;
      }
    });
    assert.ok(committed > 0);
    assert.equal(await a.readCommitted(id), committed);
  },

  async 'the database refuses a holder that was paused before its transaction'({ a, b, key, id }) {
    const backend = new BrokenBackend();
    const paused = await a.manage(backend).acquire(key);
    await b.manage(backend).run(key, IN_TRANSACTION, () => b.deposit(id));
    assert.ok(paused.held, 'Only the database knows that the holder is late');
    const late = a.transactions.run(paused, () => a.deposit(id));
    await assert.rejects(late, { name: 'LockLostError', reason: 'fenced' });
    assert.equal(await a.readCommitted(id), 1);
  },

  async 'the next holder waits for a holder that is paused inside its transaction'({ a, b, key, id }) {
    const backend = new BrokenBackend();
    const [hasRead, resumed] = [createGate(), createGate()];
    const paused = a.manage(backend).run(key, IN_TRANSACTION, async () => {
      const balance = await a.read(id);
      hasRead.open();
      await resumed.opened;
      await a.write(id, balance + 1);
    });
    await Promise.race([hasRead.opened, paused]);
    const next = b.manage(backend, { retries: 1 }).run(key, IN_TRANSACTION, () => b.deposit(id));
    // The time only lets a faulty adapter finish the second deposit. The right result does not depend on it.
    await Promise.race([next, sleep(150)]).finally(resumed.open);
    await Promise.all([paused, next]);
    assert.equal(await a.readCommitted(id), 2);
  },

  async 'a holder that loses its lock inside its transaction does not commit'({ a, key, id }) {
    const locks = a.manage(new MemoryBackend());
    const call = locks.run(key, IN_TRANSACTION, async (lock) => {
      await a.deposit(id);
      const { holders } = await locks.inspect(key);
      await Promise.all([once(lock.signal, 'abort'), locks.forceRelease(key, { claim: holders[0].claim })]);
    });
    await assert.rejects(call, { name: 'LockLostError' });
    assert.equal(await a.readCommitted(id), 0);
  },

  async 'an error of the method rolls the transaction back'({ a, key, id }) {
    const failure = new Error('of the method');
    const call = a.run(key, async () => {
      await a.deposit(id);
      assert.equal(await a.read(id), 1);
      throw failure;
    });
    await assert.rejects(call, (error) => error === failure);
    assert.equal(await a.readCommitted(id), 0);
  },

  async 'a row that a guard has loaded before the lock is read again'({ a, b, key, id }) {
    const allLoaded = createGate();
    let loaded = 0;
    await concurrently([a, b], (replica) =>
      replica.inRequest(async () => {
        await replica.readOutside(id);
        if ((loaded += 1) === DEPOSITS) allLoaded.open();
        await allLoaded.opened;
        await replica.run(key, () => replica.deposit(id));
      }),
    );
    assert.equal(await a.readCommitted(id), DEPOSITS);
  },

  async 'a lock inside an open transaction is refused, and one beside or after it is not'({ a, key }) {
    const refusal = { name: 'LockConfigError', message: /requested inside an open transaction/ };
    for (const options of [{}, IN_TRANSACTION]) {
      await assert.rejects(
        a.transaction(() => a.locks.run(key, options, assert.fail)),
        refusal,
      );
    }
    const [begun, ended] = [createGate(), createGate()];
    let listener;
    const transaction = a.transaction(async () => {
      listener = transaction.then(() => a.run(key, () => 'after'));
      begun.open();
      await ended.opened;
    });
    await Promise.race([begun.opened, transaction]);
    assert.equal(await a.run(key, () => 'beside').finally(ended.open), 'beside');
    assert.equal(await listener, 'after');
  },

  async 'a transaction inside the lock is allowed'({ a, key }) {
    const options = { ...IN_TRANSACTION, transaction: false };
    assert.equal(await a.locks.run(key, options, () => a.transaction(async () => 'done')), 'done');
  },

  async 'a shared lock reads what the last holder has committed'({ a, b, key, id }) {
    await a.run(key, () => a.deposit(id));
    assert.equal(await b.locks.run(key, { ...IN_TRANSACTION, mode: 'shared' }, () => b.read(id)), 1);
  },

  async 'a call succeeds after a caught error only if its writes are stored'({ a, key, id, url }) {
    const call = a.run(key, async () => {
      await a.deposit(id);
      await assert.rejects(a.fail());
    });
    // MariaDB undoes only the statement.
    const isStored = url.startsWith('mysql');
    await (isStored ? call : assert.rejects(call, /^LockConfigError.*was undone|^Error.*Nothing was committed/));
    assert.equal(await a.readCommitted(id), isStored ? 1 : 0);
  },
};

const report = {};
for (const url of urls) {
  let id = 0;
  for (const mode of modes) {
    const [a, b] = [await startReplica(url, mode), await startReplica(url, mode)];
    const results = (report[`${new URL(url).protocol}${mode}`] = {});
    for (const [name, run] of Object.entries(CASES)) {
      id += 1;
      // The key has the characters that stand for parameters.
      const call = run({ a, b, url, id, key: `${file}?$1:${id}` });
      results[name] = await call.then(
        () => 'passed',
        (error) => error.stack,
      );
    }
    await Promise.all([a.close(), b.close()]);
  }
}
console.log(JSON.stringify(report));

/** Starts an application with its own connections to the database and to Redis. */
async function startReplica(url, mode) {
  const orm = await open(url, mode);
  const { client, outside = client, inRequest = (handle) => handle() } = orm;
  const cls = mode === 'host' ? (await import('./cls.mjs')).configureCls(orm) : { imports: [], inject: [] };
  let host;
  let transactions;
  const lockModule = LockModule.forRootAsync({
    inject: cls.inject,
    useFactory: (injected) => {
      host = injected;
      transactions = orm.adapt({ host });
      return { backend: new RedisBackend({ url: redisUrl }), leaseMs: 120_000, transactions };
    },
  });
  class AppModule {}
  Module({ imports: [...cls.imports, lockModule] })(AppModule);
  const app = await NestFactory.createApplicationContext(AppModule, { logger: ['error'] });

  const locks = app.get(LockService);
  const managers = [];
  const current = host ? () => host.tx : (orm.current ?? (() => currentTransaction(client)));
  const read = (id) => orm.read(current(), id);
  const write = (id, balance) => orm.write(current(), id, balance);
  const readOutside = (id) => orm.read(outside, id);
  return {
    orm,
    locks,
    transactions,
    inRequest,
    read,
    write,
    readOutside,
    readCommitted: (id) => inRequest(() => readOutside(id)),
    deposit: async (id) => write(id, (await read(id)) + 1),
    fail: async () => orm.fail(current()),
    run: (key, body) => locks.run(key, IN_TRANSACTION, body),
    transaction: (body) => (host ? host.withTransaction(body) : orm.transaction(body)),
    /** Returns locks of another backend, with a second adapter for the same client. */
    manage(backend, options = {}) {
      managers.push(new LockManager({ backend, transactions: orm.adapt({ host, ...options }) }));
      return managers.at(-1);
    },
    async close() {
      await Promise.all([app, ...managers].map((each) => each.close()));
      await orm.close();
    },
  };
}

/** Starts all deposits at once, on the replicas in turn. */
function concurrently(replicas, deposit) {
  return Promise.all(Array.from({ length: DEPOSITS }, (_, n) => deposit(replicas[n % replicas.length])));
}

function createGate() {
  let open;
  const opened = new Promise((resolve) => (open = resolve));
  return { open, opened };
}
