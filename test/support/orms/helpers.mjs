import assert from 'node:assert/strict';

export const POOL_SIZE = 4;
export const DROP_FENCES = 'DROP TABLE IF EXISTS nestjs_locked_fences';
export const INVALID_STATEMENT = 'SELECT missing FROM wallet';
export const FAILURE = new Error('of the method');

export const isMySql = (url) => url.startsWith('mysql');
export const isPostgres = (url) => url.startsWith('postgres');
export const addSql = (id, amount) => `UPDATE wallet SET balance = balance + ${amount} WHERE id = ${id}`;

/** Asserts that `work`, which adds `amount` to the wallet, is rolled back and committed with the method. */
export async function assertJoins({ a, b, key, id }, work, amount = 1) {
  const before = await b.readCommitted(id);
  const failing = a.run(key, async () => {
    await work();
    throw FAILURE;
  });
  await assert.rejects(failing, (error) => error === FAILURE);
  assert.equal(await b.readCommitted(id), before);
  await a.run(key, work);
  assert.equal(await b.readCommitted(id), before + amount);
}

/** Asserts that the call fails and stores nothing, although the method catches the error of `work`. */
export async function assertRefused({ a, b, key, id }, work, message) {
  const before = await b.readCommitted(id);
  const call = a.run(key, async () => {
    await a.add(id);
    try {
      await work();
    } catch {
      // The call must fail anyway.
    }
  });
  await assert.rejects(call, { name: 'LockConfigError', message });
  assert.equal(await b.readCommitted(id), before);
}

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

/** Keeps a pool of `pg` from ending the process when the server closes a connection. */
export function ignoreConnectionErrors(pool) {
  return pool.on('error', () => undefined).on('connect', (client) => client.on('error', () => undefined));
}

/** Marks an operation of the differential suite whose call must fail with this message, and store nothing. */
export const refused = (refusal, run) => ({ run, refusal });

/**
 * Marks an operation of the differential suite that differs from the ORM's own transaction.
 *
 * @param _title The entry in the list of differences in docs/transactions.md. joining.spec.ts checks that it exists.
 * @param expected What is observed with `transaction: true`.
 */
export const differs = (_title, expected, run) => ({ run, expected });

/** Returns the result of a query, or the name of its error. */
export async function attempt(query) {
  try {
    return await query();
  } catch (error) {
    return `caught ${error.name}`;
  }
}

export const USE_LOCK_ALONE = /Remove transaction: true, so that the lock alone protects this code/;
export const LET_ERROR_PASS = /Let (that|the) error pass|transaction is aborted/i;
