// Tests fence() with one ORM, and a library that propagates its transactions. run-suite.mjs has the
// arguments. Here, `open` also returns:
//
//   clsAdapter(token)           the adapter for @nestjs-cls/transactional
//   host, leave(callback)       in its place, the same members for another library, and its way out of a transaction
//   getDb()                     what a query of the locked code uses; default: host.tx
//   exported                    the exports of the ORM's package
//   keepsEndedTransaction       whether late work stays in a transaction that has ended
//   hangsIfClosedDuringQuery    whether a transaction may never end if the client is closed during one of its queries
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { OnEvent } from '@nestjs/event-emitter';
import { Locked } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { fence } from 'nestjs-locked/transactions';
import { findFunctionsOfPackage } from './find-functions-of-package.mjs';
import { FAILURE, FENCED, isPostgres, PATIENT, POOL_SIZE, UNAWARE } from './helpers.mjs';
import { createGate, runSuite } from './run-suite.mjs';

const DEPOSITS = 20;
const INSIDE = { name: 'LockConfigError', message: /requested inside an open transaction/ };

/** Each case gets two replicas, a key, and the id of a wallet with a balance of 0. */
const CASES = {
  async 'no object or class of the ORM is changed'({ a, key, id }) {
    const listOwn = () => findFunctionsOfPackage([a.orm.client, a.orm.exported, a.host, a.host.tx]);
    // The control: the search finds a function of the package that has been put on a class of the ORM.
    const prototype = Object.getPrototypeOf(a.orm.client);
    prototype.planted = fence;
    assert.deepEqual(listOwn(), ['fence']);
    delete prototype.planted;
    assert.deepEqual(await runLocked(a, key, () => a.deposit(id).then(listOwn)), []);
    assert.deepEqual(listOwn(), []);
  },

  async '200 deposits on two replicas give 200'({ a, b, key, id }) {
    await concurrently([a, b], (replica) => runLocked(replica, key, () => replica.deposit(id)), 200);
    assert.equal(await a.readCommitted(id), 200);
  },

  async 'no deposit is lost if the lock lets everybody in'({ a, b, key, id }) {
    const backend = new TestingBackend();
    const calls = [];
    for (let n = 0; n < DEPOSITS; n += 1) {
      const replica = n % 2 === 0 ? a : b;
      // The fence of a transaction conflicts with those of the others, because all of them hold the lock.
      const lock = await replica.manage(backend).acquire(key, UNAWARE);
      await backend.expire(key);
      calls.push(() => runFenced(replica, () => replica.deposit(id), lock).finally(() => lock.release()));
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
    const backend = new TestingBackend();
    const paused = await a.manage(backend).acquire(key, UNAWARE);
    await backend.expire(key);
    await b.manage(backend).run(key, UNAWARE, () => runFenced(b, () => b.deposit(id)));
    assert.ok(paused.held, 'Only the database knows that the holder is late');
    await assert.rejects(
      runFenced(a, () => a.deposit(id), paused),
      { ...FENCED, message: /comes from another backend/ },
    );
    await paused.release();
    assert.equal(await a.readCommitted(id), 1);
  },

  async 'the next holder waits for a holder that is paused inside its transaction'({ a, b, key, id }) {
    const backend = new TestingBackend();
    const [hasRead, resumed] = [createGate(), createGate()];
    const paused = a.manage(backend).run(key, { ...UNAWARE, onLost: 'ignore' }, () =>
      runFenced(a, async () => {
        const balance = await a.read(id);
        hasRead.open();
        await resumed.opened;
        await a.write(id, balance + 1);
      }),
    );
    await Promise.race([hasRead.opened, paused]);
    await backend.expire(key);
    const next = b.manage(backend).run(key, UNAWARE, () => runFenced(b, () => b.deposit(id)));
    // The time only lets a faulty fence finish the second deposit. The right result does not depend on it.
    await Promise.race([next, sleep(150)]).finally(resumed.open);
    await Promise.all([paused, next]);
    assert.equal(await a.readCommitted(id), 2);
  },

  async 'an error of the method rolls the transaction back'({ a, key, id }) {
    const call = runLocked(a, key, async () => {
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
        await runLocked(replica, key, () => replica.deposit(id));
      }),
    );
    assert.equal(await a.readCommitted(id), DEPOSITS);
  },

  async 'a lock inside an open transaction is refused, and one beside or after it is not'({ a, key }) {
    await assert.rejects(
      a.transaction(() => a.locks.run(key, assert.fail)),
      INSIDE,
    );
    const [begun, ended] = [createGate(), createGate()];
    let listener;
    const transaction = a.transaction(async () => {
      const runLater = () => transaction.then(() => runLocked(a, key, () => 'after'));
      listener = a.orm.keepsEndedTransaction ? a.leave(runLater) : runLater();
      begun.open();
      await ended.opened;
    });
    await Promise.race([begun.opened, transaction]);
    assert.equal(await runLocked(a, key, () => 'beside').finally(ended.open), 'beside');
    assert.equal(await listener, 'after');
  },

  async 'a listener that takes a lock is refused and logged, unless it leaves the transaction'({ start, key, id }) {
    class Listener {
      async onPaid(payment) {
        await runFenced(a, () => a.deposit(payment));
      }
    }
    const decorators = [OnEvent('paid'), Locked(`${key}:listener`, PATIENT)];
    const descriptor = Object.getOwnPropertyDescriptor(Listener.prototype, 'onPaid');
    Object.defineProperty(
      Listener.prototype,
      'onPaid',
      Reflect.decorate(decorators, Listener.prototype, 'onPaid', descriptor),
    );
    const a = await start({ providers: [Listener] });
    a.errors.length = 0;
    await a.inRequest(() => runLocked(a, key, () => a.events.emitAsync('paid', id)));
    assert.match(a.errors[0], /^\[LockService\] .* inside an open transaction.* leave the transaction/);
    assert.equal(await a.readCommitted(id), 0);
    let heard;
    await a.inRequest(() => runLocked(a, key, () => void (heard = a.leave(() => a.events.emitAsync('paid', id)))));
    await heard;
    assert.equal(await a.readCommitted(id), 1);
    await a.close();
  },

  async "a listener of its emitter's key does not run in an ended transaction, and may leave it"({ a, key, id }) {
    const emitAndListen = async (surround) => {
      const heard = new Promise((resolve) => a.events.once(key, () => resolve(runLocked(a, key, () => a.deposit(id)))));
      const emit = () => void surround(async () => a.events.emit(key));
      // The event comes from a helper that joins the transaction.
      await Promise.all([heard, a.inRequest(() => runLocked(a, key, () => a.transaction(async () => emit())))]);
    };
    await emitAndListen((emit) => a.leave(emit));
    assert.equal(await a.readCommitted(id), 1);
    // Only some libraries remove an ended transaction from the context.
    const error = await emitAndListen((emit) => emit()).catch((reason) => reason);
    if (error !== undefined) assert.match(error.message, /inside an open transaction.* leave the transaction/);
    assert.equal(await a.readCommitted(id), error === undefined ? 2 : 1);
  },

  async 'a reentrant call joins the transaction, and may fence it again'({ a, key, id }) {
    const inner = () => a.locks.run(key, { reentrant: true }, () => runFenced(a, () => a.add(id)));
    await runLocked(a, key, inner);
    await assert.rejects(
      runLocked(a, key, () => inner().then(() => Promise.reject(FAILURE))),
      FAILURE,
    );
    assert.equal(await a.readCommitted(id), 1);
  },

  async 'calls for three times as many keys as the pool has connections all end'({ a, key, id }) {
    await Promise.all(Array.from({ length: 3 * POOL_SIZE }, (_, n) => runLocked(a, `${key}:${n}`, () => a.read(id))));
  },

  async 'a shutdown that closes the pool after drainMs ends as it does with the transaction of the ORM'(context) {
    const { a, id, url } = context;
    const steps = {
      'a slow HTTP call': () => sleep(20),
      ...(!a.orm.hangsIfClosedDuringQuery && { 'a loop of short queries': (replica) => replica.add(id, 0) }),
      ...(isPostgres(url) && { 'a slow query': (replica) => replica.sql('SELECT 1 AS one FROM pg_sleep(0.5)') }),
    };
    for (const [name, step] of Object.entries(steps)) {
      const control = await shutDownDuringTransaction(context, step, (replica, body) => replica.transaction(body));
      const locked = await shutDownDuringTransaction(context, step, (replica, body) =>
        runLocked(replica, `${context.key}:${url}:${context.mode}:${name}`, () => body()),
      );
      assert.equal(locked.added, locked.hasSucceeded ? 2 : 0, name);
      // If the shutdown does not wait for a call, chance decides whether it commits.
      if (control.hasSucceeded && control.wasAwaited) assert.ok(locked.hasSucceeded, name);
    }
  },
};

await runSuite(CASES, { hasHost: true });

/** Runs the body as a method with `@Transactional()` whose first statement is `fence(txHost.tx)`. */
function runFenced(replica, body, lock) {
  return replica.transaction(() => fence(replica.host.tx, { ...replica.orm.fenceOptions, lock }).then(body));
}

/** With `onLost: 'ignore'`, the call succeeds if, and only if, its transaction is committed. */
function runLocked(replica, key, body) {
  return replica.locks.run(key, { ...PATIENT, onLost: 'ignore' }, () => runFenced(replica, body));
}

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
