import assert from 'node:assert/strict';
import { currentTransaction, fromTypeOrm, withoutTransaction } from 'nestjs-locked/transactions';
import { DataSource, EntitySchema } from 'typeorm';
import { addSql, assertJoins, assertRefused, DROP_FENCES, INVALID_STATEMENT, isMySql, POOL_SIZE } from './helpers.mjs';

export async function open(url, { schema, poolSize = POOL_SIZE }) {
  const columns = { id: { type: 'int', primary: true }, balance: { type: 'int' } };
  const entities = [new EntitySchema({ name: 'wallet', columns })];
  const type = isMySql(url) ? 'mariadb' : 'postgres';
  const client = await new DataSource({ type, url, entities, schema, poolSize }).initialize();
  const pool = isMySql(url) ? client.driver.pool.promise() : client.driver.master;
  return {
    client,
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
    removeHook: () => void delete client.createQueryRunner,
    dropFences: () => client.query(DROP_FENCES),
    close: () => client.destroy(),
  };
}

/** The transaction of TypeORM's documentation, with a query runner. */
async function runManually(dataSource, body) {
  const runner = dataSource.createQueryRunner();
  await runner.connect();
  await runner.startTransaction();
  try {
    await body(runner.manager);
    await runner.commitTransaction();
  } catch (error) {
    await runner.rollbackTransaction();
    throw error;
  } finally {
    await runner.release();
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

  async 'the transaction of a query runner is a savepoint'(context) {
    const { a, id } = context;
    await assertJoins(context, async () => {
      await runManually(a.db, async (manager) => a.orm.write(manager, id, (await a.read(id)) + 1));
      const failing = runManually(a.db, (manager) => a.orm.add(manager, id, 10).then(() => a.orm.fail(manager)));
      await assert.rejects(failing, /missing/);
    });
  },

  async "the rollback of a query runner cannot undo other code's write silently"(context) {
    const { a, id } = context;
    const work = () => runManually(a.db, (manager) => a.add(id).then(() => a.orm.fail(manager)));
    await assertRefused(context, work, /could not be undone separately/);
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
    await assertJoins(context, () =>
      getRunner()
        .release()
        .then(() => context.a.add(context.id)),
    );
  },

  async 'a subscriber publishes what it has collected after the real commit'(context) {
    const { a, id } = context;
    const published = [];
    a.db.subscribers.push({
      afterUpdate: ({ queryRunner }) => void (queryRunner.data.events ??= []).push('updated'),
      afterTransactionCommit: ({ queryRunner }) => void published.push(...(queryRunner.data.events?.splice(0) ?? [])),
    });
    const work = () => a.add(id).then(() => a.db.transaction((manager) => a.orm.add(manager, id, 1)));
    await assertJoins(context, work, 2).finally(() => a.db.subscribers.pop());
    assert.deepEqual(published, ['updated', 'updated']);
  },

  async 'a stream is refused'(context) {
    const work = () => context.a.db.getRepository('wallet').createQueryBuilder().stream();
    await assertRefused(context, work, /cannot stream/);
  },

  async 'withoutTransaction is refused with a pool of one connection'({ start, key, id }) {
    const single = await start({ poolSize: 1 });
    const call = single.run(key, () => withoutTransaction(() => single.read(id)));
    await assert.rejects(call, /only one connection/).finally(() => single.close());
  },
};
