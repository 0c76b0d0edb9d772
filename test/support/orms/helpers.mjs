export const POOL_SIZE = 4;
export const DROP_FENCES = 'DROP TABLE IF EXISTS nestjs_locked_fences';
export const FAILURE = new Error('of the method');
export const PATIENT = { waitMs: 120_000, backendTimeoutMs: 120_000 };
/** A holder does not renew this lease during a test, so it does not notice that the test has expired its lock. */
export const UNAWARE = { leaseMs: 3_600_000 };
export const FENCED = { name: 'LockLostError', reason: 'fenced' };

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
