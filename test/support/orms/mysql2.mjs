// The plain driver, for own-transaction-suite.mjs. Its manual transaction has the connection that takes callbacks.
import { createPool } from 'mysql2/promise';
import { addSql, DROP_FENCES, POOL_SIZE, runManually } from './helpers.mjs';

export async function open(url) {
  const pool = createPool({ uri: url, connectionLimit: POOL_SIZE });
  const idle = await pool.getConnection();
  const withPromises = (db) => db.promise?.() ?? db;
  async function transaction(body) {
    const connection = await pool.getConnection();
    await connection.beginTransaction();
    return runManually(connection, () => body(connection)).finally(() => connection.release());
  }
  return {
    client: pool,
    transaction,
    manualTransaction: (body) => transaction(({ connection }) => body(connection)),
    listNonTransactions: () => [pool, pool.pool, idle, idle.connection],
    read: async (db, id) => (await withPromises(db).query(`SELECT balance FROM wallet WHERE id = ${id}`))[0][0].balance,
    write: (db, id, balance) => withPromises(db).query('UPDATE wallet SET balance = ? WHERE id = ?', [balance, id]),
    add: (db, id, amount) => db.query(addSql(id, amount)),
    sql: (db, text) => db.query(text),
    dropFences: () => pool.query(DROP_FENCES),
    close: () => (idle.release(), pool.end()),
  };
}
