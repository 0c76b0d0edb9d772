import assert from 'node:assert/strict';
import { AsyncResource } from 'node:async_hooks';
import { afterCommit, currentTransaction, fromTypeOrm } from 'nestjs-locked/transactions';
import { DataSource, EntitySchema } from 'typeorm';
import {
  addSql,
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

const ID = { type: 'int', primary: true };
const AUTHOR = new EntitySchema({
  name: 'author',
  columns: { id: ID, name: { type: 'varchar' }, deleted: { type: 'timestamp', deleteDate: true, nullable: true } },
  relations: { books: { type: 'one-to-many', target: 'book', inverseSide: 'author', cascade: true } },
});
const BOOK = new EntitySchema({
  name: 'book',
  columns: { id: ID, title: { type: 'varchar' } },
  relations: { author: { type: 'many-to-one', target: 'author', joinColumn: { name: 'author_id' } } },
});

export async function open(url, { schema }) {
  const columns = { id: ID, balance: { type: 'int' } };
  const entities = [new EntitySchema({ name: 'wallet', columns }), AUTHOR, BOOK];
  const type = isMySql(url) ? 'mariadb' : 'postgres';
  const dataSource = await new DataSource({ type, url, entities, schema, poolSize: POOL_SIZE }).initialize();
  const client = toInjected(dataSource);
  const pool = isMySql(url) ? client.driver.pool.promise() : client.driver.master;
  const getRows = (result) => result.rows ?? result[0];
  return {
    client,
    dataSource,
    adapt: (options) => fromTypeOrm(client, { createTable: true, ...options }),
    async clsAdapter(dataSourceToken) {
      const { TransactionalAdapterTypeOrm } = await import('@nestjs-cls/transactional-adapter-typeorm');
      return new TransactionalAdapterTypeOrm({ dataSourceToken });
    },
    transaction: (body, level) => (level ? client.transaction(level, body) : client.transaction(body)),
    read: async (db, id) => (await db.getRepository('wallet').findOneByOrFail({ id })).balance,
    write: (db, id, balance) => db.getRepository('wallet').save({ id, balance }),
    add: (db, id, amount) => db.getRepository('wallet').increment({ id }, 'balance', amount),
    fail: (db) => db.query(INVALID_STATEMENT),
    sql: (db, text) => db.query(text),
    addWithDriver: (id, amount) => pool.query(addSql(id, amount)),
    removeHook: () => void (client.query = async (text, values) => getRows(await pool.query(text, values))),
    async manualTransaction(body) {
      const runner = client.createQueryRunner();
      await runner.startTransaction();
      const end = { commit: () => runner.commitTransaction(), rollback: () => runner.rollbackTransaction() };
      return runManually(end, () => body(runner)).finally(() => runner.release());
    },
    listNonTransactions: async () => [
      client,
      client.manager,
      client.createQueryRunner(),
      await client.transaction(async (manager) => manager),
    ],
    tellsSchema: true,
    dropFences: () => client.query(DROP_FENCES),
    close: () => client.destroy(),
  };
}

/** Runs `work` while the DataSource has this subscriber. */
export async function withSubscriber(dataSource, subscriber, work) {
  dataSource.subscribers.push(subscriber);
  try {
    return await work();
  } finally {
    dataSource.subscribers.pop();
  }
}

export const CASES = {
  async 'pessimistic locks, query builders and parallel saves join'(context) {
    const { a, id } = context;
    const wallets = a.db.getRepository('wallet');
    const work = async () => {
      const { balance } = await wallets.findOne({ where: { id }, lock: { mode: 'pessimistic_write' } });
      await Promise.all([wallets.save({ id, balance: balance + 1 }), wallets.save({ id: 98, balance })]);
      await a.db
        .createQueryBuilder()
        .update('wallet')
        .set({ balance: () => 'balance + 1' })
        .where({ id })
        .execute();
    };
    await assertJoins(context, work, 2);
  },

  async 'a query runner of the application is in no transaction of its own, and its queries join'(context) {
    const { a, id } = context;
    await assertJoins(context, async () => {
      const runner = a.db.createQueryRunner();
      await runner.connect();
      await a.orm.write(runner.manager, id, (await a.read(id)) + 1);
      assert.equal(runner.isTransactionActive, false);
      await runner.release();
    });
    const withData = () => a.orm.add(Object.assign(a.db.createQueryRunner(), { data: { user: 1 } }).manager, id, 1);
    await assertRefused(context, withData, /another transaction or connection/);
  },

  async 'the refusal of an outer transaction names only remedies that keep the lock'({ a, key, id }) {
    const runner = a.db.createQueryRunner();
    await runner.startTransaction();
    const error = await a.run(key, () => a.orm.add(runner.manager, id, 1)).catch((reason) => reason);
    await runner.rollbackTransaction().finally(() => runner.release());
    assert.match(error.message, /Remove the outer transaction/);
    assert.doesNotMatch(error.message, /withoutTransaction|afterCommit/);
  },

  async 'a query runner from before the lock joins, unless it has a connection'(context) {
    const { a, id } = context;
    const runner = a.db.createQueryRunner();
    await assertJoins(context, () => a.orm.add(runner.manager, id, 1));
    await runner.connect();
    await assertRefused(context, () => a.orm.add(runner.manager, id, 1), /another transaction or connection/);
    await runner.release();
  },

  async 'the code cannot end the transaction through its query runner'(context) {
    const getRunner = () => currentTransaction(context.a.db).queryRunner;
    await assertRefused(context, () => getRunner().commitTransaction(), /cannot be committed or rolled back/);
    await assertRefused(context, () => getRunner().release(), /cannot be committed or rolled back/);
    const endAndRelease = (runner = getRunner()) => runner.commitTransaction().finally(() => runner.release());
    await assertRefused(context, endAndRelease, /cannot be committed or rolled back/);
  },

  async 'the DataSource can be destroyed while a method runs'({ b, start, key, id }) {
    const closing = await start();
    // A shutdown is not started by the method.
    const destroy = AsyncResource.bind(() => closing.db.destroy());
    await assert.rejects(closing.run(key, () => closing.add(id).then(destroy)));
    await closing.db.initialize();
    await closing.close();
    assert.equal(await b.readCommitted(id), 0);
  },

  async 'a subscriber of a plain save() is inside a transaction, until its commit'({ a, key, id }) {
    const refusals = [];
    const tryEach = async () => {
      const uses = [() => a.locks.run(key, () => 0), () => a.run(key, () => 0), async () => afterCommit(() => 0)];
      for (const use of uses)
        refusals.push(
          await use().then(
            () => 'allowed',
            ({ name }) => name,
          ),
        );
    };
    const subscriber = { afterUpdate: tryEach, afterTransactionCommit: () => refusals.length === 3 && tryEach() };
    await withSubscriber(a.db, subscriber, () => a.write(id, 1));
    assert.deepEqual(refusals, [...Array(3).fill('LockConfigError'), ...Array(3).fill('allowed')]);
    const withoutOwnTransaction = () => a.db.getRepository('wallet').save({ id, balance: 2 }, { transaction: false });
    await withSubscriber(a.db, { afterUpdate: () => a.locks.run(key, () => 0) }, withoutOwnTransaction);
  },

  async 'a save() that outlives the method is stored with the writes of its subscriber, or not at all'(context) {
    const { a, b, key, id } = context;
    for (const [balance, finish] of [
      [1, () => Promise.reject(FAILURE)],
      [2, () => a.add(id, 10)],
    ]) {
      let saved;
      const call = () => a.run(key, () => void (saved = Promise.allSettled([a.write(id, balance)])));
      let hasRun = false;
      const afterUpdate = () => (hasRun ? undefined : ((hasRun = true), finish()));
      await withSubscriber(a.db, { afterUpdate }, () => Promise.allSettled([call()]).then(() => saved));
      assert.equal(await b.readCommitted(id), balance === 1 ? 0 : 12);
    }
  },

  async "a listener's read through the runner of a loaded entity waits for the commit"({ a, key, id }) {
    // That is how TypeORM loads a lazy relation.
    const load = (runner) => a.db.createQueryBuilder('wallet', 'wallet', runner).where({ id }).getOne();
    const loaded = new Promise((resolve) => a.events.once('loaded', (runner) => resolve(load(runner))));
    await a.run(key, () => (a.events.emit('loaded', currentTransaction(a.db).queryRunner), a.add(id)));
    assert.equal((await loaded).balance, 1);
  },

  async 'the data of a subscriber survives the end of a save()'({ a, key, id }) {
    let published;
    const subscriber = {
      afterUpdate: ({ queryRunner }) => void (queryRunner.data = { events: ['updated'] }),
      afterTransactionCommit: ({ queryRunner }) => void (published = queryRunner.data.events),
    };
    await withSubscriber(a.db, subscriber, () => a.run(key, () => a.write(id, 1)));
    assert.deepEqual(published, ['updated']);
  },

  async 'a stream is refused'(context) {
    const work = () => context.a.db.getRepository('wallet').createQueryBuilder().stream();
    await assertRefused(context, work, /cannot stream/);
  },
};
