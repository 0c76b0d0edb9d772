// Prisma 8 on PostgreSQL, for own-transaction-suite.mjs.
import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder';
import postgres from '@prisma/orm-postgres/runtime';
import pg from 'pg';
import { addSql, DROP_FENCES, POOL_SIZE } from './helpers.mjs';

const contract = defineContract(
  { requiredCapabilities: [...postgres15, ...postgresDriver] },
  ({ field, model, type }) => {
    const fields = { id: field.column(type.Int()).id(), balance: field.column(type.Int()) };
    return { models: { Wallet: model('Wallet', { fields }).sql({ table: 'wallet' }) } };
  },
);

export async function open(url) {
  const pool = new pg.Pool({ connectionString: url, max: POOL_SIZE });
  const client = postgres({ contract, pg: pool });
  const sql = (db, text) =>
    db.execute(
      db.raw
        .sql(Object.assign([text], { raw: [text] }))
        .affectedCount()
        .build(),
    );
  return {
    client,
    transaction: (body) => client.transaction(body),
    read: async (db, id) => (await db.orm.public.Wallet.where({ id }).first()).balance,
    write: (db, id, balance) => db.orm.public.Wallet.where({ id }).updateFirst({ balance }),
    add: (db, id, amount) => sql(db, addSql(id, amount)),
    sql,
    listNonTransactions: () => client.transaction(async (transaction) => [client, transaction]),
    tellsEnd: true,
    dropFences: () => sql(client, DROP_FENCES),
    close: () => client.close().then(() => pool.end()),
  };
}
