import knex from 'knex';
import { createClsAdapter } from './cls.mjs';
import { DROP_FENCES, isMySql, POOL_SIZE, runManually } from './helpers.mjs';
import { toInjected } from './instrumentation.mjs';

export async function open(url, { schema }) {
  const pool = { min: 0, max: POOL_SIZE };
  const client = toInjected(
    knex({ client: isMySql(url) ? 'mysql2' : 'pg', connection: url, pool, searchPath: schema }),
  );
  const transaction = (body) => client.transaction(body);
  return {
    client,
    clsAdapter: (token) => createClsAdapter(token, transaction),
    transaction,
    read: async (db, id) => (await db('wallet').where({ id }).first()).balance,
    write: (db, id, balance) => db('wallet').where({ id }).update({ balance }),
    add: (db, id, amount) => db('wallet').where({ id }).increment('balance', amount),
    sql: (db, text) => db.raw(text).then((result) => result.rows ?? result[0]),
    async manualTransaction(body) {
      const trx = await client.transaction();
      return runManually(trx, () => body(trx));
    },
    listNonTransactions: () => client.transaction(async (trx) => [client, trx]),
    tellsEnd: true,
    dropFences: () => client.raw(DROP_FENCES),
    close: () => client.destroy(),
  };
}
