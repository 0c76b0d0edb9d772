// Tests that the queries of ordinary code join the transaction, or that the call fails. run-suite.mjs has the arguments.
import assert from 'node:assert/strict';
import { AsyncResource } from 'node:async_hooks';
import { EventEmitter } from 'node:events';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { MemoryBackend } from 'nestjs-locked/memory';
import { afterCommit, currentTransaction, withoutTransaction } from 'nestjs-locked/transactions';
import { assertJoins, assertRefused, FAILURE, isMySql, isPostgres, POOL_SIZE } from './helpers.mjs';
import { createGate, IN_TRANSACTION, runSuite } from './run-suite.mjs';

/** A wallet that no case gets as its own. */
const OTHER_ID = 99;
const isFailure = (error) => error === FAILURE;
const fail = () => Promise.reject(FAILURE);

/** Returns the inner transaction of the ORM, also where typeorm-transactional refuses that of the DataSource. */
const getInner = ({ orm }) => orm.innerTransaction ?? orm.transaction;

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc');

/** Returns a gate that opens when `arrive` has been called `count` times. */
function createBarrier(count) {
  const { open, opened } = createGate();
  let arrived = 0;
  return { opened, arrive: () => ((arrived += 1) === count && open(), opened) };
}

/** Rolls a call back, and returns a function that runs code as the work which its method has left running. */
async function rollBack(a, key, bind = () => AsyncResource.bind((work) => work())) {
  let runLate;
  await assert.rejects(
    a.run(key, () => ((runLate = bind()), fail())),
    isFailure,
  );
  return runLate;
}

const QUERIES = {
  async 'a query through the injected client joins'(context) {
    const { a, b, id } = context;
    await assertJoins(context, async () => {
      await a.add(id);
      assert.equal(await a.read(id), 1);
      assert.equal(await b.readCommitted(id), 0);
    });
  },

  async 'parallel queries join'(context) {
    await assertJoins(context, () => Promise.all([1, 2, 3].map(() => context.a.add(context.id))), 3);
  },

  async 'a query through currentTransaction joins'(context) {
    const { a, id } = context;
    await assertJoins(context, () => a.orm.add(currentTransaction(a.orm.client), id, 1));
  },

  async 'more calls than the pool has connections all end'({ a, key, id }) {
    const keys = Array.from({ length: 3 * POOL_SIZE }, (_, n) => `${key}:${n}`);
    assert.deepEqual(await Promise.all(keys.map((each) => a.run(each, () => a.read(id)))), Array(keys.length).fill(0));
  },

  async 'a query of another request in the same tick does not join'({ a, key, id }) {
    const written = createGate();
    const other = written.opened.then(() => a.readCommitted(id));
    const balances = await a.run(key, async () => {
      await a.add(id);
      written.open();
      return Promise.all([written.opened.then(() => a.read(id)), other]);
    });
    assert.deepEqual(balances, [1, 0]);
  },

  async 'a failed query that nobody awaits cannot turn the commit into a silent rollback'({ a, b, key, id }) {
    for (let ticks = 0, stored = 0; ticks < 30; ticks += 3) {
      let failing;
      const call = a.run(key, async () => {
        await a.add(id);
        failing = assert.rejects(a.fail());
        for (let n = 0; n < ticks; n += 1) await undefined;
      });
      stored += await call.then(
        () => 1,
        () => 0,
      );
      await failing;
      assert.equal(await b.readCommitted(id), stored);
    }
  },

  async 'a statement that would end the transaction is refused'(context) {
    const { a, url } = context;
    if (a.orm.sql === undefined) return;
    await assertRefused(context, () => a.orm.sql(a.db, '/* done */ commit'), /cannot be committed or rolled back/);
    if (isMySql(url)) await assertRefused(context, () => a.orm.sql(a.db, 'TRUNCATE wallet'), /MySQL could commit/);
  },

  async 'the method does not run if the hook does not work'({ start, key }) {
    const broken = await start();
    const restore = broken.orm.removeHook();
    try {
      const refusal = { name: 'LockConfigError', message: /cannot make the queries of its client join/ };
      for (const mode of ['exclusive', 'shared'])
        await assert.rejects(broken.locks.run(key, { ...IN_TRANSACTION, mode }, assert.fail), refusal);
    } finally {
      await restore?.();
      await broken.close();
    }
  },

  async "the table of fencing tokens is in the ORM's schema"({ a, start, url, key }) {
    if (!isPostgres(url) || a.orm.hasSchema === false) return;
    await a.orm.sql(a.db, 'DROP SCHEMA IF EXISTS "Staging" CASCADE');
    await a.orm.sql(a.db, 'CREATE SCHEMA "Staging"');
    const staging = await start({ schema: 'Staging' });
    await staging.run(key, () => undefined).finally(() => staging.close());
    assert.equal((await a.orm.sql(a.db, 'SELECT mode FROM "Staging".nestjs_locked_fences')).length, 2);
  },
};

const INNER_TRANSACTIONS = {
  async 'an inner transaction on the same row joins'(context) {
    const { a, id } = context;
    const work = async () => {
      await a.add(id);
      await a.addInTransaction(id, 1);
      await getInner(a)(async (tx) => {
        await a.orm.add(tx, id, 1);
        await getInner(a)(() => a.add(id));
      });
    };
    await assertJoins(context, work, 4);
  },

  async 'a failed inner transaction is undone alone, or fails the call'(context) {
    const { a, id } = context;
    const failInner = () => getInner(a)(() => a.add(id, 10).then(a.fail));
    if (a.orm.hasSavepoints === false) return assertRefused(context, failInner, /could not be undone separately/);
    await assertJoins(context, async () => {
      await assert.rejects(failInner);
      await a.add(id);
    });
  },

  async 'the rollback of an inner transaction keeps a parallel query'(context) {
    const { a, id } = context;
    if (a.orm.hasSavepoints === false) return;
    await assertJoins(context, async () => {
      const [begun, queried] = [createGate(), createGate()];
      const inner = getInner(a)(async () => {
        begun.open();
        await queried.opened;
        await a.add(id, 10).then(fail);
      });
      await begun.opened;
      const parallel = a.add(id);
      queried.open();
      await Promise.all([assert.rejects(inner, isFailure), parallel]);
    });
  },

  async 'a failed reentrant call fails the transaction'(context) {
    const { a, key, id } = context;
    const work = () => a.locks.run(key, { ...IN_TRANSACTION, reentrant: true }, () => a.add(id, 10).then(fail));
    await assertRefused(context, work, /could not be undone separately/);
  },

  async 'two inner transactions at once are refused'(context) {
    const { a, id } = context;
    const work = () => {
      const failed = createGate();
      const run = () => getInner(a)(() => a.add(id).then(() => failed.opened)).finally(failed.open);
      return Promise.allSettled([run(), run()]);
    };
    await assertRefused(context, work, /two inner transactions at the same time/);
  },

  async 'an inner transaction that is still open fails the call'(context) {
    const { a, b, id } = context;
    const [begun, ended] = [createGate(), createGate()];
    let inner;
    const work = () => {
      const body = async () => {
        begun.open();
        await ended.opened;
        await a.add(id);
      };
      inner = assert.rejects(getInner(a)(body), { name: 'LockConfigError' });
      return begun.opened;
    };
    await assertRefused(context, work, /was still open/).finally(ended.open);
    await inner;
    assert.equal(await b.readCommitted(id), 0);
  },

  async 'a stricter isolation level is refused, unless the lock has it'(context) {
    const { a, key, url } = context;
    const serializable = { isolationLevel: 'SERIALIZABLE' };
    if (a.orm.sql === undefined) return assert.rejects(a.run(key, assert.fail, serializable), /no transaction option/);
    await assertRefused(context, () => getInner(a)(assert.fail, 'SERIALIZABLE'), /isolationLevel: 'SERIALIZABLE'/);
    const show = isMySql(url)
      ? 'SELECT trx_isolation_level FROM information_schema.INNODB_TRX WHERE trx_mysql_thread_id = CONNECTION_ID()'
      : "SELECT current_setting('transaction_isolation') AS level";
    const readLevel = async () => {
      // InnoDB refreshes its list of transactions only after nobody has read it for 100 ms.
      if (isMySql(url)) await sleep(200);
      return a.orm.sql(a.db, show);
    };
    const [row] = await a.run(key, () => getInner(a)(readLevel, 'SERIALIZABLE'), serializable);
    assert.equal(Object.values(row)[0].toUpperCase(), 'SERIALIZABLE');
  },

  async 'READ COMMITTED is refused where the transaction may have a snapshot'(context) {
    const { a, key, url } = context;
    if (a.orm.sql === undefined) return;
    const work = () => getInner(a)(async () => 'done', 'READ COMMITTED');
    await assert.rejects(a.run(key, work, { isolationLevel: 'REPEATABLE READ' }), /isolationLevel: 'READ COMMITTED'/);
    assert.equal(await a.run(key, work, { isolationLevel: 'READ COMMITTED' }), 'done');
    if (isMySql(url)) await assertRefused(context, work, /isolationLevel: 'READ COMMITTED'/);
  },

  async 'the propagations of @nestjs-cls/transactional keep their meaning, or are refused'(context) {
    const { a, b, start, key, id, mode } = context;
    if (mode !== 'host') return;
    assert.doesNotMatch(a.warnings.join(), /TransactionHost/);
    const unaware = await start({ hidesHost: true });
    await unaware.close();
    assert.match(unaware.warnings.splice(0).join(), /has not got its TransactionHost/);
    await assertJoins(context, () => a.host.withTransaction(async () => a.orm.add(a.host.tx, id, 1)));
    await assertJoins(context, () => a.host.withTransaction('NESTED', async () => a.orm.add(a.host.tx, id, 1)));
    await assertRefused(context, () => a.host.withTransaction('REQUIRES_NEW', assert.fail), /REQUIRES_NEW/);
    const call = a.run(key, () => a.host.withTransaction('NOT_SUPPORTED', () => a.add(id)).then(fail));
    await assert.rejects(call, isFailure);
    assert.equal(await b.readCommitted(id), 3);
  },
};

const LATE_WORK = {
  async 'a late step of a failed Promise.all is refused'({ a, b, key, id }) {
    const ended = createGate();
    let steps;
    const call = a.run(key, () => {
      const tx = currentTransaction(a.orm.client);
      const late = [() => a.add(id), () => a.orm.add(tx, id, 1), () => a.orm.transaction(() => a.add(id))];
      steps = late.map((step) => ended.opened.then(step));
      return Promise.all([...steps, fail()]);
    });
    await assert.rejects(call, isFailure).finally(ended.open);
    for (const step of steps) await assert.rejects(step, { name: 'LockConfigError', message: /was rolled back/ });
    assert.equal(await b.readCommitted(id), 0);
  },

  async 'a transaction object that the code has kept is refused'({ a, b, key, id }) {
    const kept = await a.run(key, () => [currentTransaction(a.orm.client)]);
    await assert.rejects(async () => a.orm.add(kept[0], id, 1));
    assert.equal(await b.readCommitted(id), 0);
  },

  async 'late work of a rolled-back call is refused, also under a lock, and its afterCommit warns once'({
    a,
    b,
    key,
    id,
  }) {
    const runLate = await rollBack(a, key);
    const refusal = { name: 'LockConfigError', message: /was rolled back.*withoutTransaction/ };
    for (const options of [{ transaction: false }, { reentrant: true }]) {
      await assert.rejects(
        runLate(() => a.locks.run(key, { ...IN_TRANSACTION, ...options }, () => a.add(id))),
        refusal,
      );
    }
    let receipts = 0;
    a.warnings.length = 0;
    for (const _ of [1, 2]) runLate(() => afterCommit(() => (receipts += 1)));
    assert.deepEqual([await b.readCommitted(id), receipts], [0, 0]);
    assert.equal(a.warnings.filter((warning) => warning.includes('afterCommit()')).length, 1);
  },

  async 'late work of a rolled-back call may begin a new locked transaction, or leave the old one'({ a, b, key, id }) {
    const runLate = await rollBack(a, key);
    await assert.rejects(
      runLate(() => a.run(key, () => a.add(id, 10).then(fail))),
      isFailure,
    );
    const pay = () => a.deposit(id).then(() => afterCommit(() => a.add(id)));
    await runLate(() => a.run(key, pay));
    await runLate(() => withoutTransaction(() => a.add(id)));
    await runLate(() => withoutTransaction(() => a.addInTransaction(id, 1)));
    await assert.rejects(
      runLate(() => a.add(id, 100)),
      /was rolled back/,
    );
    const { emit, result } = listen(a, 'emit', () => a.run(key, pay));
    await rollBack(a, key, emit);
    await result;
    // The other replica has a client of its own, as a second database has.
    await runLate(() => b.inRequest(() => b.run(key, () => afterCommit(() => b.add(id)))));
    assert.equal(await b.readCommitted(id), 7);
  },

  async 'a method that schedules itself goes on after rollbacks, and keeps no earlier round alive'({ a, key, id }) {
    const references = [];
    const alive = await new Promise((resolve, reject) => {
      const countAlive = async () => {
        await nextTurn();
        collectGarbage();
        // A connection may keep the async context in which it was opened or last used.
        return references.slice(0, -5).filter((reference) => reference.deref() !== undefined).length;
      };
      const runRound = () => {
        const call = a.run(key, async (lock) => {
          const result = { balance: await a.read(id) };
          const tx = a.orm.linksTransactions ? {} : currentTransaction(a.orm.client);
          references.push(new WeakRef(result), new WeakRef(lock), new WeakRef(tx));
          afterCommit(() => result);
          const scheduleNext = () => setImmediate(references.length < 180 ? runRound : () => resolve(countAlive()));
          void call.then(scheduleNext, scheduleNext);
          // Twenty rounds in a row are rolled back.
          if (references.length > 60 && references.length <= 120) throw Object.assign(new Error(), { result });
          return result;
        });
        call.catch((error) => error.result ?? reject(error));
      };
      runRound();
    });
    assert.ok(alive <= 3 * POOL_SIZE, `${alive} objects are alive`);
  },

  async 'a query that starts while the transaction closes is stored'({ a, b, key, id }) {
    let late;
    await a.run(key, async () => {
      await a.add(id);
      late = nextTurn().then(() => a.add(id));
    });
    await late;
    assert.equal(await b.readCommitted(id), 2);
  },

  async 'a lost lock rolls back at once, and the call waits for its method'({ a, b, key, id }) {
    const [written, resumed] = [createGate(), createGate()];
    const locks = a.manage(new MemoryBackend());
    let hasEnded = false;
    const call = locks.run(key, IN_TRANSACTION, async () => {
      await a.add(id, 10);
      written.open();
      await resumed.opened;
      await a.add(id, 10);
    });
    const failed = assert.rejects(call, { name: 'LockLostError', reason: 'forced' }).finally(() => (hasEnded = true));
    await Promise.race([written.opened, call]);
    await locks.forceRelease(key, (await locks.inspect(key)).holders[0]);
    await b.manage(new MemoryBackend()).run(key, IN_TRANSACTION, () => b.add(id));
    assert.equal(hasEnded, false);
    resumed.open();
    await failed;
    assert.equal(await b.readCommitted(id), 1);
  },

  async 'the successors of a transaction that hangs in another process do not take the pool'({ a, b, key, id }) {
    const [begun, resumed] = [createGate(), createGate()];
    const hanging = b.manage(new MemoryBackend()).run(key, IN_TRANSACTION, () => (begun.open(), resumed.opened));
    await Promise.race([begun.opened, hanging]);
    const locks = a.manage(new MemoryBackend());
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

  async 'a caller that holds its lock is told why the fence may refuse it'({ a, b, key }) {
    const earlier = await a.manage(new MemoryBackend()).acquire(key);
    // The tokens of this backend come from the time.
    for (const now = Date.now(); Date.now() < now + 2;) await nextTurn();
    await b.manage(new MemoryBackend()).run(key, IN_TRANSACTION, () => undefined);
    await assert.rejects(a.transactions.run(earlier, assert.fail), {
      reason: 'fenced',
      message: /two lock namespaces/,
    });
    await earlier.release();
  },
};

/** Calls `listener` for the next event of this kind. Returns the function that emits one, and the listener's result. */
function listen(a, kind, listener) {
  const name = `event ${Math.random()}`;
  const result = new Promise((resolve) => {
    const handle = () => void resolve(listener());
    if (kind === 'emit') a.events.once(name, handle);
    else a.eventBus.subscribe((event) => event.name === name && handle());
  });
  return { emit: () => (kind === 'emit' ? a.events.emit(name) : a.eventBus.publish({ name })), result };
}

const LISTENERS = {
  async 'a listener sees the committed data, and its failure does not affect the commit'({ a, b, key, id }) {
    for (const kind of ['emit', 'cqrs']) {
      const before = await b.readCommitted(id);
      const reader = listen(a, kind, async () => {
        const balance = await a.read(id);
        await a.add(id);
        return balance;
      });
      const failing = listen(a, kind, () => assert.rejects(a.fail()));
      await a.run(key, async () => {
        reader.emit();
        failing.emit();
        for (let n = 0; n < 3; n += 1) await a.add(id);
      });
      await failing.result;
      assert.equal(await reader.result, before + 3);
      assert.equal(await b.readCommitted(id), before + 4);
    }
  },

  async "a listener's writes are stored after a rollback, and its transactions are its own"({ a, b, key, id }) {
    const { emit, result } = listen(a, 'emit', async () => {
      await a.addInTransaction(id, 1);
      await assert.rejects(a.addInTransaction(id, 10, fail), isFailure);
      await a.run(`${key}:other`, () => a.add(id));
    });
    await assert.rejects(
      a.run(key, () =>
        a
          .add(id, 100)
          .then(emit)
          .then(() => a.read(id))
          .then(fail),
      ),
      isFailure,
    );
    await result;
    assert.equal(await b.readCommitted(id), 2);
  },

  async 'a listener may lock the key of its emitter with a transaction'({ a, b, key, id }) {
    const { emit, result } = listen(a, 'emit', () => a.run(key, () => a.deposit(id)));
    await a.run(key, () => a.deposit(id).then(emit));
    await result;
    assert.equal(await b.readCommitted(id), 2);
  },

  async "the application's publisher of CQRS events joins"(context) {
    const { a, id } = context;
    const { publisher } = a.eventBus;
    a.eventBus.publisher = { publish: () => a.add(id) };
    await assertJoins(context, () => a.eventBus.publish({})).finally(() => (a.eventBus.publisher = publisher));
  },

  async 'a listener of emitAsync joins'(context) {
    const { a, id } = context;
    a.events.on('awaited', () => a.add(id));
    await assertJoins(context, () => a.events.emitAsync('awaited'));
  },

  async 'afterCommit runs once, after the outermost commit and the release'({ a, b, key, id }) {
    const seen = [];
    const look = async () => {
      seen.push({ balance: await a.read(id), holders: (await a.locks.inspect(key)).holders.length });
      await a.run(key, () => a.add(id));
    };
    const result = await a.run(key, async () => {
      afterCommit(fail);
      await a.locks.run(key, { ...IN_TRANSACTION, reentrant: true }, () => getInner(a)(async () => afterCommit(look)));
      if (a.orm.hasSavepoints !== false) {
        await assert.rejects(
          getInner(a)(async () => (afterCommit(look), fail())),
          isFailure,
        );
      }
      await a.add(id);
      return 'result';
    });
    assert.equal(result, 'result');
    assert.match(a.errors.join(), /afterCommit.*of the method/);
    await assert.rejects(
      a.run(key, () => (afterCommit(look), fail())),
      isFailure,
    );
    assert.deepEqual(seen, [{ balance: 1, holders: 0 }]);
    assert.equal(await b.readCommitted(id), 2);
  },

  async 'a first use of withoutTransaction that finds the pool taken is refused at once'({ start, b, key, id, url }) {
    if (!isPostgres(url) && !isMySql(url)) return;
    const a = await start();
    const allBegun = createBarrier(POOL_SIZE);
    const work = () => allBegun.arrive().then(() => withoutTransaction(() => a.add(id)));
    const results = await Promise.allSettled(Array.from({ length: POOL_SIZE }, (_, n) => a.run(`${key}:${n}`, work)));
    await a.close();
    assert.match(results.find(({ reason }) => reason).reason.message, /has no connection for a query in withoutT/);
    assert.equal(await b.readCommitted(id), POOL_SIZE - 1);
  },

  async 'calls with withoutTransaction succeed after a burst of three times the pool'({ start, b, key, id, url }) {
    if (!isPostgres(url) && !isMySql(url)) return;
    const a = await start();
    let count = 0;
    let work = () => a.read(OTHER_ID);
    const order = () => a.run(`${key}:${(count += 1)}`, () => work().then(() => withoutTransaction(() => a.add(id))));
    const burst = () => Promise.allSettled(Array.from({ length: 3 * POOL_SIZE }, order));
    const firstBurst = await burst();
    // From now on, all orders wait for one row, and hold their connections meanwhile.
    work = () => a.add(OTHER_ID);
    const later = [];
    for (let n = 0; n < 20; n += 1) {
      later.push(n === 5 ? burst() : Promise.allSettled([order()]));
      await sleep(20);
    }
    const getErrors = (results) => results.flatMap(({ reason }) => reason?.message ?? []);
    const [refusals, laterErrors] = [getErrors(firstBurst), getErrors((await Promise.all(later)).flat())];
    await a.close();
    // No call has failed by a timeout, so none has waited for one.
    for (const message of refusals) assert.match(message, /has no connection for a query in withoutT/);
    assert.deepEqual(laterErrors, []);
    assert.equal(await b.readCommitted(id), count - refusals.length);
  },

  async 'locked transactions inside withoutTransaction do not wait for their callers'({ a, b, key, id }) {
    await a.run(key, () => withoutTransaction(() => a.read(id)));
    const order = (_, n) => a.run(`${key}:${n}`, () => withoutTransaction(() => a.run(key, () => a.add(id))));
    // The last call holds the key that the others need.
    await Promise.all([...Array.from({ length: 2 * POOL_SIZE }, order), a.run(key, () => a.add(id))]);
    assert.equal(await b.readCommitted(id), 2 * POOL_SIZE + 1);
  },

  async 'withoutTransaction leaves the transaction, also for work that outlives the method'({ a, b, key, id }) {
    const ended = createGate();
    let poller;
    const call = a.run(key, async () => {
      await withoutTransaction(() => a.orm.add(a.db, id, 1));
      await withoutTransaction(() => a.addInTransaction(id, 1));
      await assert.rejects(
        withoutTransaction(() => a.addInTransaction(id, 10, fail)),
        isFailure,
      );
      withoutTransaction(() => void (poller = ended.opened.then(() => a.add(id))));
      await a.transaction(() => a.add(OTHER_ID));
      throw FAILURE;
    });
    const other = await b.readCommitted(OTHER_ID);
    await assert.rejects(call, isFailure).finally(ended.open);
    await poller;
    assert.deepEqual([await b.readCommitted(id), await b.readCommitted(OTHER_ID)], [3, other]);
  },
};

/** The cases of the list "What does not join" in docs/transactions.md. */
const EXCEPTIONS = {
  async 'exception: a task in a queue that was started elsewhere joins only if it is bound'({ a, b, key, id }) {
    /** Starts a worker, and returns the function that gives it its task. */
    const startQueue = () => {
      const { open, opened } = createGate();
      const result = opened.then((task) => task());
      return (task) => (open(task), result);
    };
    const [enqueue, enqueueBound] = [startQueue(), startQueue()];
    await assert.rejects(
      a.run(key, () => enqueue(() => a.add(id)).then(fail)),
      isFailure,
    );
    await assert.rejects(
      a.run(key, () => enqueueBound(AsyncResource.bind(() => a.add(id))).then(fail)),
      isFailure,
    );
    assert.equal(await b.readCommitted(id), 1);
  },

  async 'exception: a direct call of the driver does not join'({ a, b, key, id }) {
    if (a.orm.addWithDriver === undefined) return;
    await assert.rejects(
      a.run(key, () => a.orm.addWithDriver(id, 1).then(fail)),
      isFailure,
    );
    assert.equal(await b.readCommitted(id), 1);
  },

  async 'exception: work that starts after the commit runs on the pool'({ a, b, key, id }) {
    const ended = createGate();
    let late;
    const work = async () => {
      await a.add(id);
      await a.addInTransaction(id, 1);
      await assert.rejects(a.addInTransaction(id, 10, fail), isFailure);
      await a.run(key, () => a.add(id));
    };
    await a.run(key, () => void (late = ended.opened.then(work))).finally(ended.open);
    await late;
    assert.equal(await b.readCommitted(id), 3);
  },

  async 'exception: the listener of another emitter is part of the method'(context) {
    const { a, id } = context;
    let added;
    const emitter = new EventEmitter().on('event', () => (added = a.add(id)));
    await assertJoins(context, () => (emitter.emit('event'), added));
  },
};

await runSuite((ownCases) => ({
  ...QUERIES,
  ...INNER_TRANSACTIONS,
  ...LATE_WORK,
  ...LISTENERS,
  ...EXCEPTIONS,
  ...ownCases,
}));
