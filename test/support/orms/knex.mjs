import assert from 'node:assert/strict';
import knex from 'knex';
import Runner from 'knex/lib/execution/runner.js';
import { currentTransaction, fromKnex } from 'nestjs-locked/transactions';
import { createClsAdapter } from './cls.mjs';
import { assertJoins, assertRefused, DROP_FENCES, FAILURE, INVALID_STATEMENT, isMySql, POOL_SIZE } from './helpers.mjs';

export async function open(url, { schema }) {
  const pool = { min: 0, max: POOL_SIZE };
  const client = knex({ client: isMySql(url) ? 'mysql2' : 'pg', connection: url, pool, searchPath: schema });
  const transaction = (body, level) => client.transaction(body, level && { isolationLevel: level.toLowerCase() });
  return {
    client,
    adapt: (options) => fromKnex(client, { createTable: true, ...options }),
    clsAdapter: (token) => createClsAdapter(token, transaction),
    transaction,
    read: async (db, id) => (await db('wallet').where({ id }).first()).balance,
    write: (db, id, balance) => db('wallet').where({ id }).update({ balance }),
    add: (db, id, amount) => db('wallet').where({ id }).increment('balance', amount),
    fail: (db) => db.raw(INVALID_STATEMENT),
    sql: (db, text) => db.raw(text).then((result) => result.rows ?? result[0]),
    removeHook: () => void (client.client.runner = (builder) => new Runner(client.client, builder)),
    dropFences: () => client.raw(DROP_FENCES),
    close: () => client.destroy(),
  };
}

export const CASES = {
  async 'the code cannot end the transaction, and keeps its lock until it returns'(context) {
    const { a, key } = context;
    for (const method of ['commit', 'rollback']) {
      let holders;
      const work = async () => {
        await assert.rejects(currentTransaction(a.db)[method]());
        await assert.rejects(a.read(context.id));
        ({ holders } = await a.locks.inspect(key));
      };
      await assertRefused(context, work, /cannot be committed or rolled back/);
      assert.equal(holders.length, 1);
    }
  },

  async 'a manual transaction is a savepoint'(context) {
    const { a, id } = context;
    const work = async () => {
      const committed = await a.db.transaction();
      await a.orm.write(committed, id, (await a.read(id)) + 1);
      await committed.commit();
      const rolledBack = await a.db.transaction();
      await a.db('wallet').transacting(rolledBack).where({ id }).increment('balance', 10);
      await rolledBack.rollback();
      await a.db.transaction((trx) => void a.orm.add(trx, id, 1).then(trx.commit, trx.rollback));
      await a.db.transaction((trx) => a.orm.add(trx, id, 10).then(() => trx.rollback()));
      await assert.rejects(
        a.db.transaction((trx) => a.orm.add(trx, id, 10).then(() => trx.rollback(FAILURE))),
        FAILURE,
      );
    };
    await assertJoins(context, work, 2);
  },

  async 'a copy of withUserParams() joins'(context) {
    const { a, id } = context;
    const copy = a.db.withUserParams({});
    await assertJoins(
      context,
      () => a.orm.add(copy, id, 1).then(() => copy.transaction((trx) => a.orm.add(trx, id, 1))),
      2,
    );
  },

  async 'a built statement that would commit is refused'(context) {
    if (isMySql(context.url))
      await assertRefused(context, () => context.a.db('wallet').truncate(), /MySQL would commit/);
  },

  async 'a stream is refused'(context) {
    await assertRefused(context, () => context.a.db('wallet').stream().toArray(), /cannot stream/);
  },
};
