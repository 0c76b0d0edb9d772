// Tests the lock and the fence with the adapter of one ORM. run-suite.mjs has the arguments.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { MemoryBackend } from 'nestjs-locked/memory';
import { BrokenBackend } from './broken.backend.js';
import { isPostgres } from './helpers.mjs';
import { createGate, IN_TRANSACTION, runSuite } from './run-suite.mjs';

const DEPOSITS = 20;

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
        await replica.read(id);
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
    // MariaDB undoes only the statement. On PostgreSQL, the flush of MikroORM fails before the fence is checked.
    const isStored = url.startsWith('mysql');
    await (isStored ? call : assert.rejects(call, /was undone|Nothing was committed|transaction is aborted/));
    assert.equal(await a.readCommitted(id), isStored ? 1 : 0);
  },

  async 'a shutdown that closes the pool after drainMs ends as it does with the transaction of the ORM'(context) {
    const { id, url } = context;
    const steps = {
      'a slow HTTP call': () => sleep(20),
      'a loop of short queries': (orm, db) => orm.add(db, id, 0),
      ...(isPostgres(url) && { 'a slow query': (orm, db) => orm.sql(db, 'SELECT 1 AS one FROM pg_sleep(0.5)') }),
    };
    for (const [name, step] of Object.entries(steps)) {
      const control = await shutDownDuringTransaction(context, step, (replica, body) => replica.transaction(body));
      const locked = await shutDownDuringTransaction(context, step, (replica, body) =>
        replica.run(`${context.key}:${url}:${context.mode}:${name}`, () => body()),
      );
      assert.equal(locked.added, locked.hasSucceeded ? 2 : 0, name);
      // A call that the shutdown does not wait for has lost its lock, so it cannot commit.
      if (control.hasSucceeded && control.wasAwaited) assert.ok(locked.hasSucceeded, name);
    }
  },
};

await runSuite(() => CASES);

/** Repeats `step` in a transaction until the application has closed, or its hook has waited two seconds for the pool. */
async function shutDownDuringTransaction({ b, start, id }, step, runInTransaction) {
  const [hasBegun, isClosingPool] = [createGate(), createGate()];
  const replica = await start({
    drainMs: 50,
    onApplicationShutdown: () => (isClosingPool.open(), replica.orm.close()),
  });
  const before = await b.readCommitted(id);
  const finish = new AbortController();
  const body = async (tx) => {
    const db = replica.host?.tx ?? tx ?? replica.db;
    await replica.orm.add(db, id, 1);
    hasBegun.open();
    while (!finish.signal.aborted) await step(replica.orm, db);
    await replica.orm.add(db, id, 1);
  };
  const call = Promise.allSettled([replica.inRequest(() => runInTransaction(replica, body))]);
  await hasBegun.opened;
  const closed = replica.app.close();
  await isClosingPool.opened;
  const wasAwaited = await Promise.race([closed.then(() => false), sleep(2_000, true)]);
  finish.abort();
  const [[{ status }]] = await Promise.all([call, closed]);
  return { hasSucceeded: status === 'fulfilled', wasAwaited, added: (await b.readCommitted(id)) - before };
}

/** Starts all deposits at once, on the replicas in turn. */
function concurrently(replicas, deposit) {
  return Promise.all(Array.from({ length: DEPOSITS }, (_, n) => deposit(replicas[n % replicas.length])));
}
