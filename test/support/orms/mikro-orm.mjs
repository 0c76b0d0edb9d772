import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import * as core from '@mikro-orm/core';
import { Locked } from 'nestjs-locked';
import { attachLockService } from 'nestjs-locked/testing';
import { afterCommit, fromMikroOrm } from 'nestjs-locked/transactions';
import {
  assertJoins,
  assertRefused,
  DROP_FENCES,
  FAILURE,
  INVALID_STATEMENT,
  isMySql,
  POOL_SIZE,
  runManually,
} from './helpers.mjs';
import { toInjected } from './instrumentation.mjs';
import { createGate } from './run-suite.mjs';

export const decorators = core.CreateRequestContext ? core : await import('@mikro-orm/decorators/legacy');

export async function open(url, { schema }) {
  const { MikroORM } = await import(isMySql(url) ? '@mikro-orm/mariadb' : '@mikro-orm/postgresql');
  const properties = { id: { type: 'number', primary: true }, balance: { type: 'number' } };
  const Wallet = new core.EntitySchema({ name: 'Wallet', properties });
  const id = { type: 'number', primary: true };
  const books = { kind: '1:m', entity: () => Book, mappedBy: 'author' };
  const Author = new core.EntitySchema({ name: 'Author', properties: { id, name: { type: 'string' }, books } });
  const author = { kind: 'm:1', entity: () => Author, nullable: true };
  const Book = new core.EntitySchema({ name: 'Book', properties: { id, title: { type: 'string' }, author } });
  // Reads outside a transaction use the connections of the replica.
  const options = {
    entities: [Wallet, Author, Book],
    clientUrl: url,
    // Both replicas are in one process, so each ORM needs a name.
    contextName: randomUUID(),
    schema,
    pool: { min: 0, max: POOL_SIZE },
    replicas: [{ clientUrl: url }],
  };
  const orm = await MikroORM.init(options);
  const client = toInjected(orm.em);
  return {
    client,
    Wallet,
    Author,
    linksTransactions: core.CreateRequestContext === undefined,
    Book,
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
    async manualTransaction(body) {
      const em = client.fork();
      await em.begin();
      return runManually(em, () => body(em));
    },
    tellsSchema: true,
    dropFences: () => client.getConnection().execute(DROP_FENCES),
    close: () => orm.close(),
  };
}

/** Returns a method of a service with these decorators, which are listed from top to bottom. */
export function decorate(a, method, ...list) {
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
  async 'exception: the parameters of a filter outlast an inner RequestContext'({ a, key }) {
    const work = async () => {
      await core.RequestContext.create(a.db, async () => a.db.setFilterParams('tenant', { id: 7 }));
      return a.db.getFilterParams('tenant');
    };
    assert.equal(await work(), undefined);
    assert.deepEqual(await a.run(key, work), { id: 7 });
  },

  async 'the flush of a request context joins, in any order of the decorators'({ a, b, key, id }) {
    const { CreateRequestContext, EnsureRequestContext } = decorators;
    const locked = () => Locked(key, { transaction: true });
    const deposit = async (shouldFail) => {
      await a.deposit(id);
      await a.db.flush();
      if (shouldFail) throw FAILURE;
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

  async "a callback of afterCommit can change the method's entity, and a listener after it has loaded it"(context) {
    const { a, b, key, id } = context;
    const change = (wallet) => ((wallet.balance += 10), a.db.flush());
    const reload = () => a.db.findOneOrFail(a.orm.Wallet, id);
    const changed = new Promise((resolve) => a.events.once('loaded', () => resolve(reload().then(change))));
    await a.run(key, async () => {
      const wallet = await reload();
      a.events.emit('loaded');
      afterCommit(() => changed.then(() => a.db.refresh(wallet)).then(() => change(wallet)));
      wallet.balance += 1;
    });
    assert.equal(await b.readCommitted(id), 21);
  },

  async 'an event and a callback of afterCommit do not copy the identity map'({ a, key }) {
    const sizes = [];
    const identityMaps = new Set();
    const getIdentityMap = () => a.db.getUnitOfWork().getIdentityMap();
    const ended = createGate();
    let listener;
    a.events.once('renewed', () => (listener = ended.opened.then(() => sizes.push([...getIdentityMap()].length))));
    await a.run(key, async () => {
      await a.db.find(a.orm.Wallet, {});
      identityMaps.add(getIdentityMap());
      a.events.emit('renewed');
      afterCommit(() => identityMaps.add(getIdentityMap()));
    });
    ended.open();
    await listener;
    assert.deepEqual([sizes, identityMaps.size], [[0], 1]);
  },

  async 'late work sees what a later locked call has stored, and can change its entity'({ a, b, key, id }) {
    const ended = createGate();
    let late;
    const work = async () => {
      await a.run(key, () => a.deposit(id));
      await a.deposit(id);
      await a.db.flush();
    };
    await a.run(key, () => ((late = ended.opened.then(work)), a.read(id))).finally(ended.open);
    await late;
    assert.equal(await b.readCommitted(id), 2);
  },

  async 'the changes of a failed call are not left for a later flush'(context) {
    const { a, id } = context;
    let em;
    const work = () => ((em = a.db.getContext()), a.deposit(id).then(() => a.db.fork().begin()));
    await assertRefused(context, work, /begun manually/);
    assert.deepEqual([...em.getUnitOfWork().getIdentityMap()], []);
  },

  async 'a flush after the commit has a transaction of its own'({ a, b, key, id }) {
    const ended = createGate();
    let late;
    const flush = async () => {
      await a.deposit(id);
      const subscriber = { afterUpdate: () => Promise.reject(FAILURE) };
      a.db.getContext().getEventManager().registerSubscriber(subscriber);
      await a.db.flush();
    };
    await a.run(key, () => void (late = ended.opened.then(flush))).finally(ended.open);
    await assert.rejects(late, FAILURE);
    assert.equal(await b.readCommitted(id), 0);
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
