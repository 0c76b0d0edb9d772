import assert from 'node:assert/strict';
import knex from 'knex';
import Runner from 'knex/lib/execution/runner.js';
import { currentTransaction, fromKnex } from 'nestjs-locked/transactions';
import { createClsAdapter } from './cls.mjs';
import {
  assertJoins,
  assertRefused,
  DROP_FENCES,
  INVALID_STATEMENT,
  isMySql,
  POOL_SIZE,
  runManually,
} from './helpers.mjs';
import { toInjected } from './instrumentation.mjs';

export async function open(url, { schema }) {
  const pool = { min: 0, max: POOL_SIZE };
  const client = toInjected(
    knex({ client: isMySql(url) ? 'mysql2' : 'pg', connection: url, pool, searchPath: schema }),
  );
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
    async manualTransaction(body) {
      const trx = await client.transaction();
      return runManually(trx, () => body(trx));
    },
    listNonTransactions: () => client.transaction(async (trx) => [client, trx]),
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
        await Promise.allSettled([currentTransaction(a.db)[method]()]);
        await assert.rejects(a.read(context.id));
        ({ holders } = await a.locks.inspect(key));
      };
      await assertRefused(context, work, /cannot be committed or rolled back/);
      assert.equal(holders.length, 1);
    }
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
      await assertRefused(context, () => context.a.db('wallet').truncate(), /MySQL could commit/);
  },

  async 'a stream is refused'(context) {
    await assertRefused(context, () => context.a.db('wallet').stream().toArray(), /cannot stream/);
  },
};
