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

/** Keeps a pool of `pg` from ending the process when the server closes a connection. */
export function ignoreConnectionErrors(pool) {
  return pool.on('error', () => undefined).on('connect', (client) => client.on('error', () => undefined));
}
