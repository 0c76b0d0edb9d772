import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import * as core from '@mikro-orm/core';
import { Locked } from 'nestjs-locked';
import { attachLockService } from 'nestjs-locked/testing';
import { afterCommit, fromMikroOrm } from 'nestjs-locked/transactions';
import { assertJoins, assertRefused, DROP_FENCES, FAILURE, INVALID_STATEMENT, isMySql, POOL_SIZE } from './helpers.mjs';

const decorators = core.CreateRequestContext ? core : await import('@mikro-orm/decorators/legacy');

export async function open(url, { schema }) {
  const { MikroORM } = await import(isMySql(url) ? '@mikro-orm/mariadb' : '@mikro-orm/postgresql');
  const properties = { id: { type: 'number', primary: true }, balance: { type: 'number' } };
  const Wallet = new core.EntitySchema({ name: 'Wallet', properties });
  // Reads outside a transaction use the connections of the replica.
  const options = {
    entities: [Wallet],
    clientUrl: url,
    // Both replicas are in one process, so each ORM needs a name.
    contextName: randomUUID(),
    schema,
    pool: { min: 0, max: POOL_SIZE },
    replicas: [{ clientUrl: url }],
  };
  const orm = await MikroORM.init(options);
  const client = orm.em;
  return {
    client,
    Wallet,
    adapt: ({ retries }) => fromMikroOrm(client, { createTable: true, retries }),
    transaction: (body, level) => client.transactional(body, level && { isolationLevel: level.toLowerCase() }),
    read: async (em, id) => (await em.findOneOrFail(Wallet, id)).balance,
    async write(em, id, balance) {
      (await em.findOneOrFail(Wallet, id)).balance = balance;
    },
    add: (em, id, amount) => em.nativeUpdate(Wallet, id, { balance: core.raw(`balance + ${amount}`) }),
    fail: (em) => em.execute(INVALID_STATEMENT),
    sql: (em, text) => em.execute(text),
    removeHook() {
      // The statements go over the connections of another ORM, which have no hooks.
      const other = MikroORM.init(options);
      client.getConnection().execute = async (text, values) => (await other).em.getConnection().execute(text, values);
      return async () => (await other).close();
    },
    // Each request has an identity map of its own, which must not write old values back afterwards.
    inRequest: (handle) => core.RequestContext.create(client, () => handle().finally(() => client.flush())),
    dropFences: () => client.getConnection().execute(DROP_FENCES),
    close: () => orm.close(),
  };
}

/** Returns a method of a service with these decorators, which are listed from top to bottom. */
function decorate(a, method, ...list) {
  class Service {
    em = a.db;
  }
  const descriptor = { value: method, configurable: true };
  Object.defineProperty(Service.prototype, 'call', Reflect.decorate(list, Service.prototype, 'call', descriptor));
  const service = new Service();
  if (list.length > 1) attachLockService(service, a.locks);
  return (...args) => service.call(...args);
}

export const CASES = {
  async 'the changes of a request context are flushed, in any order of the decorators'({ a, b, key, id }) {
    const { CreateRequestContext, EnsureRequestContext } = decorators;
    const locked = () => Locked(key, { transaction: true });
    const deposit = async (shouldFail) => {
      await a.deposit(id);
      if (shouldFail) await a.db.flush().then(() => Promise.reject(FAILURE));
    };
    const orders = [
      [CreateRequestContext(), locked()],
      [locked(), CreateRequestContext()],
      [locked(), EnsureRequestContext()],
    ];
    for (const order of orders) {
      const call = decorate(a, deposit, ...order);
      await call(false);
      await assert.rejects(call(true), FAILURE);
    }
    assert.equal(await b.readCommitted(id), 3);
  },

  async 'a helper with its own request context changes the same entity'(context) {
    const { a, id } = context;
    const helper = decorate(a, async () => a.deposit(id), decorators.CreateRequestContext());
    await assertJoins(context, () => a.deposit(id).then(helper), 2);
    const clearing = decorate(a, async () => a.db.clear(), decorators.CreateRequestContext());
    await assertRefused(context, () => a.read(id).then(clearing), /cannot clear its EntityManager/);
  },

  async "a listener and a callback of afterCommit can change the method's entity"({ a, b, key, id }) {
    const change = async (wallet) => {
      await a.db.count(a.orm.Wallet);
      wallet.balance += 10;
      await a.db.flush();
    };
    const changed = new Promise((resolve) => a.events.once('loaded', (wallet) => resolve(change(wallet))));
    await a.run(key, async () => {
      const wallet = await a.db.findOneOrFail(a.orm.Wallet, id);
      a.events.emit('loaded', wallet);
      afterCommit(() => changed.then(() => change(wallet)));
      wallet.balance += 1;
    });
    assert.equal(await b.readCommitted(id), 21);
  },

  async 'forks join, and may flush in parallel'(context) {
    const { a, id } = context;
    const earlier = a.db.fork();
    const deposit = async (em, wallet) => {
      (await em.findOneOrFail(a.orm.Wallet, wallet, { refresh: true })).balance += 1;
      await em.flush();
    };
    await assertJoins(context, () => Promise.all([deposit(earlier, id), deposit(a.db.fork(), 98)]));
  },

  async 'the query builder of the EntityManager joins'(context) {
    const { a, id } = context;
    const add = (em) =>
      em.getKysely
        ? em
            .getKysely()
            .updateTable('wallet')
            .set((eb) => ({ balance: eb('balance', '+', 1) }))
            .where('id', '=', id)
            .execute()
        : em.getKnex()('wallet').where({ id }).increment('balance', 1);
    await assertJoins(context, () => add(a.db).then(() => add(a.db.fork())), 2);
  },

  async 'independent and manual transactions are refused'(context) {
    const { db } = context.a;
    for (const propagation of ['requires_new', 'not_supported']) {
      await assertRefused(context, () => db.transactional(assert.fail, { propagation }), /REQUIRES_NEW/);
      await assertRefused(context, () => db.fork().transactional(assert.fail, { propagation }), /REQUIRES_NEW/);
    }
    await assertRefused(context, () => db.fork().begin(), /begun manually/);
    await assertRefused(context, () => db.commit(), /cannot be committed or rolled back/);
  },
};
