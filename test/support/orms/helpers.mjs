export const POOL_SIZE = 4;
export const DROP_FENCES = 'DROP TABLE IF EXISTS nestjs_locked_fences';
export const INVALID_STATEMENT = 'SELECT missing FROM wallet';
export const FAILURE = new Error('of the method');

export const isMySql = (url) => url.startsWith('mysql');
export const isPostgres = (url) => url.startsWith('postgres');
export const addSql = (id, amount) => `UPDATE wallet SET balance = balance + ${amount} WHERE id = ${id}`;

/** Runs the body of a transaction that has been begun by hand, and ends the transaction. */
export async function runManually(transaction, body) {
  try {
    await body();
  } catch (error) {
    await transaction.rollback();
    throw error;
  }
  await transaction.commit();
}
