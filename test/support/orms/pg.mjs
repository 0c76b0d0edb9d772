// The plain driver, for own-transaction-suite.mjs. In the mode "without-status", it is like the older versions of pg.
import { Pool } from 'pg';
import { addSql, DROP_FENCES, POOL_SIZE, runManually } from './helpers.mjs';

export async function open(url, { mode }) {
  const pool = new Pool({ connectionString: url, max: POOL_SIZE });
  if (mode === 'without-status') pool.on('connect', (client) => (client.getTransactionStatus = undefined));
  const idle = await pool.connect();
  return {
    client: pool,
    async transaction(body) {
      const client = await pool.connect();
      await client.query('BEGIN');
      const end = { commit: () => client.query('COMMIT'), rollback: () => client.query('ROLLBACK') };
      return runManually(end, () => body(client)).finally(() => client.release());
    },
    listNonTransactions: () => [pool, idle],
    read: async (db, id) => (await db.query('SELECT balance FROM wallet WHERE id = $1', [id])).rows[0].balance,
    write: (db, id, balance) => db.query('UPDATE wallet SET balance = $2 WHERE id = $1', [id, balance]),
    add: (db, id, amount) => db.query(addSql(id, amount)),
    sql: (db, text) => db.query(text),
    dropFences: () => pool.query(DROP_FENCES),
    close: () => (idle.release(), pool.end()),
  };
}
