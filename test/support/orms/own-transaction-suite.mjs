// Tests fence() in the application's own transaction, with one ORM or driver. run-suite.mjs has the arguments. Here,
// `open` also returns:
//
//   manualTransaction(body)     the library's other way to a transaction, usually one that is begun and ended by hand
//   listNonTransactions()       objects of the library that are no open transaction; default: the client
//   tellsSchema                 whether fence() follows the option schema
//   tellsEnd                    whether the object of a transaction tells that the transaction has ended
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { NoopLockService, TestingBackend } from 'nestjs-locked/testing';
import { FAILURE, FENCED, isPostgres, PATIENT, UNAWARE } from './helpers.mjs';
import { createGate, runSuite } from './run-suite.mjs';

const warnings = [];
process.on('warning', ({ name, message }) => name === 'LockTransactionWarning' && warnings.push(message));

const CASES = {
  async 'a missing table is not created, and the error has its migration'({ a, key, id }) {
    await a.orm.dropFences();
    const getMigration = async () => {
      const error = await a.locks.run(key, PATIENT, () => deposit(a, id)).then(assert.fail, (error) => error);
      assert.equal(error.code, 'LOCK_CONFIG');
      return /does not exist.*? migration: (.+)$/s.exec(error.message)[1];
    };
    const migration = await getMigration();
    // The second call would succeed if the first one had created the table.
    assert.equal(await getMigration(), migration);
    await (a.orm.createFences?.() ?? a.sql(migration));
    await a.locks.run(key, PATIENT, () => deposit(a, id));
    assert.equal(await a.readCommitted(id), 1);
  },

  async '200 deposits on two replicas give 200'({ a, b, key, id }) {
    const replicas = Array.from({ length: 200 }, (_, n) => (n % 2 === 0 ? a : b));
    await Promise.all(replicas.map((replica) => replica.locks.run(key, PATIENT, () => deposit(replica, id))));
    assert.equal(await a.readCommitted(id), 200);
  },

  // These cases also show that a lock of TestingBackend does not turn the fence off.
  async 'a holder that was paused before its fence is refused'({ a, b, key, id }) {
    const otherKey = `${key} 'é\\`;
    for (const begin of ['transaction', 'manualTransaction'].filter((name) => a.orm[name])) {
      const before = await a.readCommitted(id);
      const backend = new TestingBackend();
      const paused = await a.manage(backend).acquire([key, otherKey], UNAWARE);
      await backend.expire(otherKey);
      await b.manage(backend).run(otherKey, UNAWARE, () => deposit(b, id, { begin }));
      await assert.rejects(deposit(a, id, { begin, options: { lock: paused } }), FENCED);
      assert.equal(await a.readCommitted(id), before + 1);
      await paused.release();
    }
  },

  async 'a holder that was paused after its fence loses no update'({ a, b, key, id }) {
    const backend = new TestingBackend();
    const [hasRead, resumed] = [createGate(), createGate()];
    const afterRead = () => (hasRead.open(), resumed.opened);
    const paused = a.manage(backend).run(key, { ...UNAWARE, onLost: 'ignore' }, () => deposit(a, id, { afterRead }));
    await Promise.race([hasRead.opened, paused]);
    await backend.expire(key);
    const next = b.manage(backend).run(key, UNAWARE, () => deposit(b, id));
    // The time only lets a faulty fence finish the second deposit. The right result does not depend on it.
    await Promise.race([next, sleep(300)]).finally(resumed.open);
    await Promise.all([paused, next]);
    assert.equal(await a.readCommitted(id), 2);
  },

  async 'a busy key and a lost lock have errors of their own'({ a, b, key, id }) {
    const call = a.locks.run(key, PATIENT, async (lock) => {
      const busy = b.locks.run(key, { ...PATIENT, waitMs: 0 }, () => deposit(b, id));
      await assert.rejects(busy, { code: 'LOCK_NOT_ACQUIRED' });
      const isLost = new Promise((resolve) => lock.signal.addEventListener('abort', resolve));
      await b.locks.forceRelease(key, { claim: (await b.locks.inspect(key)).holders[0].claim });
      await isLost;
      await deposit(a, id);
    });
    await assert.rejects(call, { code: 'LOCK_LOST' });
    assert.equal(await a.readCommitted(id), 0);
  },

  async 'a body that throws stores nothing, not even its token'({ a, key, id }) {
    const backend = new TestingBackend();
    const earlier = await a.manage(backend).acquire(key, UNAWARE);
    await backend.expire(key);
    const afterWrite = () => Promise.reject(FAILURE);
    const failing = a.manage(backend).run(key, UNAWARE, () => deposit(a, id, { afterWrite }));
    await assert.rejects(failing, (error) => error === FAILURE);
    assert.equal(await a.readCommitted(id), 0);
    await deposit(a, id, { options: { lock: earlier } });
    await earlier.release();
  },

  async 'a second transaction inside the first one fails, and both remedies work'({ a, key, id }) {
    // MikroORM's own nested transaction is only a savepoint.
    const begin = a.orm.manualTransaction ? 'manualTransaction' : 'transaction';
    const nested = a.locks.run(key, PATIENT, () => deposit(a, id, { afterWrite: () => deposit(a, 99, { begin }) }));
    await assert.rejects(nested, { code: 'LOCK_CONFIG', message: /Pass that transaction on/ });
    assert.deepEqual([await a.readCommitted(id), await a.readCommitted(99)], [0, 0]);
    await a.locks.run([key, `${key}:other`], PATIENT, async () => {
      await deposit(a, id, { afterWrite: a.fence });
      await deposit(a, id);
    });
    assert.equal(await a.readCommitted(id), 2);
  },

  async '30 parallel transactions of one lock give 30'({ a, key, id }) {
    await a.locks.run(key, PATIENT, () => Promise.all(Array.from({ length: 30 }, () => deposit(a, id))));
    assert.equal(await a.readCommitted(id), 30);
  },

  async 'an object that is no transaction is refused, also under a test double'({ a, key }) {
    for (const locks of [a.locks, new NoopLockService()]) {
      for (const object of (await a.orm.listNonTransactions?.()) ?? [a.orm.client]) {
        const call = locks.run(key, PATIENT, () => a.fence(object));
        await assert.rejects(call, { code: 'LOCK_CONFIG', message: /needs an open transaction/ });
      }
    }
  },

  async 'what the transaction does not tell must be an argument'({ a, key }) {
    const call = a.locks.run(key, PATIENT, () => a.orm.transaction((transaction) => a.fence(transaction, {})));
    await (a.orm.fenceOptions ? assert.rejects(call, { code: 'LOCK_CONFIG', message: /cannot tell/ }) : call);
  },

  async "the table is in the ORM's schema, or where the option says"({ a, start, key, url }) {
    const name = a.orm.createFences ? { collection: 'other' } : { table: 'other' };
    const expectMissing = (replica, options, message) =>
      assert.rejects(
        replica.locks.run(key, PATIENT, () => deposit(replica, 1, { options })),
        { code: 'LOCK_CONFIG', message },
      );
    await expectMissing(a, name, /\bother for fencing tokens does not exist/);
    if (!isPostgres(url) || !a.orm.tellsSchema) return;
    await a.sql('CREATE SCHEMA IF NOT EXISTS staging');
    const staging = await start({ schema: 'staging' });
    await expectMissing(staging, {}, /"staging"\.nestjs_locked_fences for/);
    await expectMissing(staging, { table: 'public.other' }, / public\.other for/);
    await staging.close();
  },

  // This case is the last one, so that it also sees a false warning of any other.
  async 'only a lock inside a transaction causes a warning, once for each operation'({ a, key }) {
    await a.inRequest(() =>
      a.orm.transaction(async (transaction) => {
        for (const operation of ['import', 'import', 'pay'])
          await a.locks.run([key, `${key}:other`], { ...PATIENT, operation }, () => a.fence(transaction));
      }),
    );
    const operations = warnings.splice(0).map((message) => message.split(':')[0]);
    assert.deepEqual(operations, a.orm.tellsEnd ? ['import', 'pay'] : []);
  },
};

await runSuite(CASES, { hasHost: false });

/** Adds 1 to a wallet as an application does: it reads the balance, and writes it back in one fenced transaction. */
function deposit({ orm, inRequest, fence }, id, { begin = 'transaction', options, afterRead, afterWrite } = {}) {
  return inRequest(() =>
    orm[begin](async (transaction) => {
      await fence(transaction, { ...orm.fenceOptions, ...options });
      const db = transaction.manager ?? transaction;
      const balance = await orm.read(db, id);
      await afterRead?.();
      await orm.write(db, id, balance + 1);
      await afterWrite?.(transaction);
    }),
  );
}
