// A client that fence() does not know, for own-transaction-suite.mjs.
import postgres from 'postgres';
import { addSql, DROP_FENCES, POOL_SIZE } from './helpers.mjs';

export async function open(url) {
  const sql = postgres(url, { max: POOL_SIZE, onnotice: () => undefined });
  return {
    client: sql,
    // The row of docs/transactions.md.
    toFenceable: (tx) => ({ dialect: 'postgres', query: (text, values) => tx.unsafe(text, values) }),
    transaction: (body) => sql.begin(body),
    read: async (db, id) => (await db`SELECT balance FROM wallet WHERE id = ${id}`)[0].balance,
    write: (db, id, balance) => db`UPDATE wallet SET balance = ${balance} WHERE id = ${id}`,
    add: (db, id, amount) => db.unsafe(addSql(id, amount)),
    sql: (db, text) => db.unsafe(text),
    dropFences: () => sql.unsafe(DROP_FENCES),
    close: () => sql.end(),
  };
}
