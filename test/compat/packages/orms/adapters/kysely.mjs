import { Kysely, MysqlDialect, PostgresDialect, sql } from 'kysely';
import { createPool } from 'mysql2';
import { fromKysely } from 'nestjs-locked/transactions';
import { Pool } from 'pg';
import { createClsAdapter } from './cls.mjs';
import { DROP_FENCES, INVALID_STATEMENT, isMySql } from './sql.mjs';

export const modes = ['direct', 'host'];

export async function open(url) {
  const dialect = isMySql(url)
    ? new MysqlDialect({ pool: createPool(url) })
    : new PostgresDialect({ pool: new Pool({ connectionString: url }) });
  const client = new Kysely({ dialect });
  // Each setting returns a new builder.
  const transaction = (body) => client.transaction().setIsolationLevel('repeatable read').execute(body);
  return {
    client,
    adapt: (options) => fromKysely(client, { createTable: true, ...options }),
    clsAdapter: (token) => createClsAdapter(token, transaction),
    transaction,
    read: async (tx, id) => (await tx.selectFrom('wallet').selectAll().where('id', '=', id).execute())[0].balance,
    write: (tx, id, balance) => tx.updateTable('wallet').set({ balance }).where('id', '=', id).execute(),
    fail: (tx) => sql.raw(INVALID_STATEMENT).execute(tx),
    dropFences: () => sql.raw(DROP_FENCES).execute(client),
    close: () => client.destroy(),
  };
}
