import { Kysely, MysqlDialect, PostgresDialect, sql } from 'kysely';
import { createPool } from 'mysql2';
import { Pool } from 'pg';
import { createClsAdapter } from './cls.mjs';
import { DROP_FENCES, isMySql, POOL_SIZE, runManually } from './helpers.mjs';
import { toInjected } from './instrumentation.mjs';

export async function open(url, { schema }) {
  const pool = isMySql(url)
    ? createPool({ uri: url, connectionLimit: POOL_SIZE })
    : new Pool({ connectionString: url, max: POOL_SIZE });
  class Database extends Kysely {}
  const base = toInjected(new Database({ dialect: new (isMySql(url) ? MysqlDialect : PostgresDialect)({ pool }) }));
  const client = schema === undefined ? base : base.withSchema(schema);
  const transaction = (body) => client.transaction().execute(body);
  return {
    client,
    clsAdapter: (token) => createClsAdapter(token, transaction),
    transaction,
    read: async (db, id) => (await db.selectFrom('wallet').selectAll().where('id', '=', id).execute())[0].balance,
    write: (db, id, balance) => db.updateTable('wallet').set({ balance }).where('id', '=', id).execute(),
    add: (db, id, amount) =>
      db
        .updateTable('wallet')
        .set({ balance: sql`balance + ${amount}` })
        .where('id', '=', id)
        .execute(),
    sql: async (db, text) => (await sql.raw(text).execute(db)).rows,
    async manualTransaction(body) {
      const trx = await client.startTransaction().execute();
      const end = { commit: () => trx.commit().execute(), rollback: () => trx.rollback().execute() };
      return runManually(end, () => body(trx));
    },
    tellsSchema: true,
    dropFences: () => sql.raw(DROP_FENCES).execute(client),
    close: () => client.destroy(),
  };
}
