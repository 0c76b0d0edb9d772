// A client that fence() does not know, for own-transaction-suite.mjs.
import { Sequelize } from 'sequelize';
import { addSql, DROP_FENCES, isMySql, POOL_SIZE } from './helpers.mjs';

export async function open(url) {
  const sequelize = new Sequelize(url, { pool: { max: POOL_SIZE }, logging: false });
  const run = async (transaction, text) => (await sequelize.query(text, { transaction }))[0];
  return {
    client: sequelize,
    injected: null,
    // The rows of docs/transactions.md.
    toFenceable: (transaction) =>
      isMySql(url)
        ? { dialect: 'mysql', query: (sql, replacements) => sequelize.query(sql, { replacements, transaction }) }
        : { dialect: 'postgres', query: (sql, bind) => sequelize.query(sql, { bind, transaction }) },
    transaction: (body) => sequelize.transaction(body),
    listNonTransactions: () => [undefined],
    read: async (db, id) => (await run(db, `SELECT balance FROM wallet WHERE id = ${id}`))[0].balance,
    write: (db, id, balance) => run(db, `UPDATE wallet SET balance = ${balance} WHERE id = ${id}`),
    add: (db, id, amount) => run(db, addSql(id, amount)),
    sql: run,
    dropFences: () => sequelize.query(DROP_FENCES),
    close: () => sequelize.close(),
  };
}
