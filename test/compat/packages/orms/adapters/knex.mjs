import knex from 'knex';
import { fromKnex } from 'nestjs-locked/transactions';
import { createClsAdapter } from './cls.mjs';
import { DROP_FENCES, INVALID_STATEMENT, isMySql } from './sql.mjs';

export const modes = ['direct', 'host'];

export async function open(url) {
  const client = knex({ client: isMySql(url) ? 'mysql2' : 'pg', connection: url });
  const transaction = (body) => client.transaction(body);
  return {
    client,
    adapt: (options) => fromKnex(client, { createTable: true, ...options }),
    clsAdapter: (token) => createClsAdapter(token, transaction),
    transaction,
    read: async (tx, id) => (await tx('wallet').where({ id }).first()).balance,
    write: (tx, id, balance) => tx('wallet').where({ id }).update({ balance }),
    fail: (tx) => tx.raw(INVALID_STATEMENT),
    dropFences: () => client.raw(DROP_FENCES),
    close: () => client.destroy(),
  };
}
