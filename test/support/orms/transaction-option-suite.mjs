// Tests `transaction: true` with one ORM, and a library that propagates its transactions. run-suite.mjs has the
// arguments. Here, `open` also returns:
//
//   clsAdapter(token)           the adapter for @nestjs-cls/transactional
//   host, leave(callback)       in its place, the recipe for another library, and its way out of a transaction
//   getDb()                     what a query of the locked code uses; default: host.tx
//   exported                    the exports of the ORM's package
//   keepsEndedTransaction       whether late work stays in a transaction that has ended
//   hasTimeout                  whether the ORM follows timeoutMs
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { OnEvent } from '@nestjs/event-emitter';
import { Locked, LockManager } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { TestingBackend } from 'nestjs-locked/testing';
import { fence, fromTransactionHost } from 'nestjs-locked/transactions';
import { findFunctionsOfPackage } from './find-functions-of-package.mjs';
import { FAILURE, isMySql, isPostgres, POOL_SIZE } from './helpers.mjs';
import { createGate, IN_TRANSACTION, runSuite } from './run-suite.mjs';

const DEPOSITS = 20;
/** A holder does not renew this lease during a test, so it does not notice that the test has expired its lock. */
const UNAWARE = { ...IN_TRANSACTION, leaseMs: 3_600_000 };
const INSIDE = { name: 'LockConfigError', message: /requested inside an open transaction/ };

/** Each case gets two replicas, a key, and the id of a wallet with a balance of 0. */
const CASES = {
  async 'no object or class of the ORM is changed'({ a, key, id }) {
    const listOwn = () => findFunctionsOfPackage([a.orm.client, a.orm.exported, a.host, a.host.tx, a.events]);
    // The control: the search finds a function of the package that has been put on a class of the ORM.
    const prototype = Object.getPrototypeOf(a.orm.client);
    prototype.planted = fence;
    assert.deepEqual(listOwn(), ['fence']);
    delete prototype.planted;
    assert.deepEqual(await a.run(key, () => a.deposit(id).then(listOwn)), []);
    assert.deepEqual(listOwn(), []);
  },

  async 'the package sees no query of the body'({ a, key, id }) {
    let uses = 0;
    const host = new Proxy(a.host, {
      get: (target, name) => ((uses += 1), name === 'tx' ? target.tx : target[name].bind(target)),
    });
    const locks = new LockManager({
      backend: new MemoryBackend(),
      transactions: fromTransactionHost(host, a.orm.fenceOptions),
    });
    await locks.run(key, IN_TRANSACTION, async () => {
      const before = uses;
      await a.deposit(id);
      await a.add(98);
      assert.equal(uses, before);
    });
    await locks.close();
    assert.equal(await a.readCommitted(id), 1);
  },

  async '200 deposits on two replicas give 200'({ a, b, key, id }) {
    await concurrently([a, b], (replica) => replica.run(key, () => replica.deposit(id)), 200);
    assert.equal(await a.readCommitted(id), 200);
  },

  async 'no deposit is lost if the lock lets everybody in'({ a, b, key, id }) {
    const backend = new TestingBackend();
    const calls = [];
    for (let n = 0; n < DEPOSITS; n += 1) {
      const replica = n % 2 === 0 ? a : b;
      // The fence of a transaction conflicts with those of the others, because all of them hold the lock.
      const lock = await replica.manage(backend).acquire(key, { leaseMs: UNAWARE.leaseMs });
      await backend.expire(key);
      calls.push(() =>
        replica
          .createRunner({ retries: DEPOSITS })
          .run(lock, () => replica.deposit(id))
          .finally(() => lock.release()),
      );
    }
    const results = await Promise.allSettled(calls.map((call) => call()));
    const failures = results.filter(({ status }) => status === 'rejected');
    assert.deepEqual(
      failures.filter(({ reason }) => reason.reason !== 'fenced'),
      [],
    );
    assert.ok(failures.length < DEPOSITS);
    assert.equal(await a.readCommitted(id), DEPOSITS - failures.length);
  },

  async 'the database refuses a holder that was paused before its transaction'({ a, b, key, id }) {
    for (const [lateMode, nextMode] of [
      ['exclusive', 'exclusive'],
      ['exclusive', 'shared'],
      ['shared', 'exclusive'],
      [{ limit: 2 }, 'exclusive'],
    ]) {
      const backend = new TestingBackend();
      const paused = await a.manage(backend).acquire(key, { leaseMs: UNAWARE.leaseMs, mode: lateMode });
      await backend.expire(key);
      await b.manage(backend).run(key, { ...UNAWARE, mode: nextMode }, () => b.read(id));
      assert.ok(paused.held, 'Only the database knows that the holder is late');
      const late = a.transactions.run(paused, () => a.deposit(id));
      await assert.rejects(late, { name: 'LockLostError', reason: 'fenced', message: /two lock namespaces/ });
      await paused.release();
    }
    assert.equal(await a.readCommitted(id), 0);
  },

  async 'the next holder waits for a holder that is paused inside its transaction'({ a, b, key, id }) {
    const backend = new TestingBackend();
    const [hasRead, resumed] = [createGate(), createGate()];
    const paused = a.manage(backend).run(key, UNAWARE, async () => {
      const balance = await a.read(id);
      hasRead.open();
      await resumed.opened;
      await a.write(id, balance + 1);
    });
    await Promise.race([hasRead.opened, paused]);
    await backend.expire(key);
    const next = b.manage(backend, { retries: 1 }).run(key, UNAWARE, () => b.deposit(id));
    // The time only lets a faulty fence finish the second deposit. The right result does not depend on it.
    await Promise.race([next, sleep(150)]).finally(resumed.open);
    await Promise.all([paused, next]);
    assert.equal(await a.readCommitted(id), 2);
  },

  async 'the successors of a transaction that hangs in another process do not take the pool'({ a, b, key, id }) {
    const [begun, resumed] = [createGate(), createGate()];
    const hanging = b.manage(new MemoryBackend()).run(key, IN_TRANSACTION, () => (begun.open(), resumed.opened));
    await Promise.race([begun.opened, hanging]);
    const locks = a.manage(new MemoryBackend(), { retries: 1 });
    try {
      for (let n = 0; n < 3 * POOL_SIZE; n += 1) {
        const options = { ...IN_TRANSACTION, maxHoldMs: 30, mode: n % 2 === 0 ? 'exclusive' : 'shared' };
        await assert.rejects(locks.run(key, options, assert.fail), { name: 'LockLostError' });
      }
      assert.equal(await locks.run(`${key}:other`, IN_TRANSACTION, () => a.read(id)), 0);
    } finally {
      resumed.open();
    }
    await hanging;
    await locks.run(key, IN_TRANSACTION, () => a.add(id));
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
    const call = a.run(key, async () => {
      await a.deposit(id);
      assert.equal(await a.read(id), 1);
      throw FAILURE;
    });
    await assert.rejects(call, (error) => error === FAILURE);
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
    for (const options of [{}, IN_TRANSACTION]) {
      await assert.rejects(
        a.transaction(() => a.locks.run(key, options, assert.fail)),
        INSIDE,
      );
    }
    const [begun, ended] = [createGate(), createGate()];
    let listener;
    const transaction = a.transaction(async () => {
      const runLater = () => transaction.then(() => a.run(key, () => 'after'));
      listener = a.orm.keepsEndedTransaction ? a.leave(runLater) : runLater();
      begun.open();
      await ended.opened;
    });
    await Promise.race([begun.opened, transaction]);
    assert.equal(await a.run(key, () => 'beside').finally(ended.open), 'beside');
    assert.equal(await listener, 'after');
  },

  async 'a listener that takes a lock is refused and logged, unless it leaves the transaction'({ start, key, id }) {
    class Listener {
      async onPaid(payment) {
        await a.deposit(payment);
      }
    }
    const decorators = [OnEvent('paid'), Locked(`${key}:listener`, IN_TRANSACTION)];
    const descriptor = Object.getOwnPropertyDescriptor(Listener.prototype, 'onPaid');
    Object.defineProperty(
      Listener.prototype,
      'onPaid',
      Reflect.decorate(decorators, Listener.prototype, 'onPaid', descriptor),
    );
    const a = await start({ providers: [Listener] });
    a.errors.length = 0;
    await a.inRequest(() => a.run(key, () => a.events.emitAsync('paid', id)));
    assert.match(a.errors[0], /^\[LockService\] .* inside an open transaction.* txHost\.withoutTransaction\(/);
    assert.equal(await a.readCommitted(id), 0);
    let heard;
    await a.inRequest(() => a.run(key, () => void (heard = a.leave(() => a.events.emitAsync('paid', id)))));
    await heard;
    assert.equal(await a.readCommitted(id), 1);
    await a.close();
  },

  async 'a reentrant call and fence() join the transaction'({ a, key, id }) {
    const call = a.run(key, async () => {
      await fence(a.host.tx, a.orm.fenceOptions);
      await a.locks.run(key, { ...IN_TRANSACTION, reentrant: true }, () => a.add(id));
    });
    await call;
    await assert.rejects(
      a.run(key, async () => {
        await a.locks.run(key, { ...IN_TRANSACTION, reentrant: true }, () => a.add(id));
        throw FAILURE;
      }),
      FAILURE,
    );
    assert.equal(await a.readCommitted(id), 1);
  },

  async 'a reentrant call that outlives its caller is still in the transaction'({ a, key, id }) {
    const [hasJoined, hasFailed] = [createGate(), createGate()];
    let inner;
    const call = a.run(key, async () => {
      inner = a.locks.run(key, { ...IN_TRANSACTION, reentrant: true }, async () => {
        hasJoined.open();
        // The time only lets a faulty transaction end first. The right result does not depend on it.
        await hasFailed.opened.then(() => sleep(150));
        await a.add(id);
      });
      await hasJoined.opened;
      hasFailed.open();
      throw FAILURE;
    });
    await assert.rejects(call, FAILURE);
    await inner;
    assert.equal(await a.readCommitted(id), 0);
  },

  async 'fence() in a second transaction is refused, because it would wait for the first one'({ a, key }) {
    const call = a.run(key, () => a.orm.transaction((other) => fence(other, a.orm.fenceOptions)));
    await assert.rejects(call, { name: 'LockConfigError', message: /has fenced it already/ });
  },

  async 'an option of the transaction is followed or refused'({ a, key, id, url }) {
    const refusal = { name: 'LockConfigError', message: /has no transaction option/ };
    if (isPostgres(url)) {
      for (const isolationLevel of ['READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE']) {
        const read = () => a.sql("SELECT upper(current_setting('transaction_isolation')) AS level");
        assert.equal((await a.run(key, read, { isolationLevel }))[0].level, isolationLevel);
      }
    } else {
      const call = a.run(key, () => a.read(id), { isolationLevel: 'READ COMMITTED' });
      await (isMySql(url) ? call : assert.rejects(call, refusal));
    }
    const work = async () => {
      for (let n = 0; n < 5000; n += 1) await a.add(id);
    };
    await assert.rejects(
      a.run(key, work, { timeoutMs: 1 }),
      a.orm.hasTimeout ? /timeout for this transaction was 1 ms/ : refusal,
    );
    assert.equal(await a.readCommitted(id), 0);
  },

  async "the table is created in the ORM's schema"({ a, start, url, key }) {
    if (!isPostgres(url) || !a.orm.tellsSchema) return;
    await a.sql('DROP SCHEMA IF EXISTS "Staging" CASCADE');
    await a.sql('CREATE SCHEMA "Staging"');
    const staging = await start({ schema: 'Staging' });
    await staging.run(key, () => undefined).finally(() => staging.close());
    assert.equal((await a.sql('SELECT mode FROM "Staging".nestjs_locked_fences')).length, 2);
  },

  async 'calls for three times as many keys as the pool has connections all end'({ a, key, id }) {
    await Promise.all(Array.from({ length: 3 * POOL_SIZE }, (_, n) => a.run(`${key}:${n}`, () => a.read(id))));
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
    // MongoDB's driver runs such a method again, which mongoose.spec.ts tests.
    if (!a.orm.sql) return;
    const call = a.run(key, async () => {
      await a.deposit(id);
      await assert.rejects(a.fail());
    });
    // MariaDB undoes only the statement. On PostgreSQL, the flush of MikroORM fails before the fence is checked.
    const isStored = isMySql(url);
    await (isStored ? call : assert.rejects(call, /was undone|transaction is aborted/));
    assert.equal(await a.readCommitted(id), isStored ? 1 : 0);
  },

  async 'a shutdown that closes the pool after drainMs ends as it does with the transaction of the ORM'(context) {
    const { id, url } = context;
    const steps = {
      'a slow HTTP call': () => sleep(20),
      'a loop of short queries': (replica) => replica.add(id, 0),
      ...(isPostgres(url) && { 'a slow query': (replica) => replica.sql('SELECT 1 AS one FROM pg_sleep(0.5)') }),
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

await runSuite(CASES, { hasHost: true });

/** Repeats `step` in a transaction until the application has closed, or its hook has waited two seconds for the pool. */
async function shutDownDuringTransaction({ b, start, id }, step, runInTransaction) {
  const [hasBegun, isClosingPool] = [createGate(), createGate()];
  const replica = await start({
    drainMs: 50,
    onApplicationShutdown: () => (isClosingPool.open(), replica.orm.close()),
  });
  const before = await b.readCommitted(id);
  const finish = new AbortController();
  const body = async () => {
    await replica.add(id);
    hasBegun.open();
    while (!finish.signal.aborted) await step(replica);
    await replica.add(id);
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
function concurrently(replicas, deposit, length = DEPOSITS) {
  return Promise.all(Array.from({ length }, (_, n) => deposit(replicas[n % replicas.length])));
}
