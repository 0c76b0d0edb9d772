import { INTERNALS, type LockInternals } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import type { SqlClient } from './clients/sql-client.interface.js';
import { confirmLock } from './confirm-lock.js';
import { isDatabaseError } from './database-errors.js';
import { rejectBlockedFence } from './fence-errors.js';
import { FenceGate } from './fence-gate.js';
import type { SqlFenceOptions } from './fence.types.js';
import { qualifyFenceTable } from './sql-dialects.js';
import { type KeyTokenPairs, TokenTable } from './token-table.js';
import { warnIfOpenAtRelease } from './warn-if-open-at-release.js';

/** How many fences have passed for a key, by the lock that has acquired the key. */
const passCounts = new WeakMap<LockInternals, number>();

/**
 * Stores the tokens of an exclusive lock in the open transaction of a client. It waits for a key in one of two ways:
 *
 * | Fences of this lock that have passed | The row is usually held by | The fence waits                    |
 * | ------------------------------------ | -------------------------- | ---------------------------------- |
 * | none                                 | an earlier holder          | as long as FenceGate allows        |
 * | one or more                          | a transaction of this lock | as long as other fences still pass |
 *
 * @throws LockConfigError if the client is in no transaction, or if the dialect is not known.
 * @internal
 */
export async function fenceSqlTransaction(lock: Lock, client: SqlClient, options: SqlFenceOptions): Promise<void> {
  const { dialect = client.dialect } = options;
  if (dialect === undefined) {
    throw new LockConfigError(
      "fence() cannot tell the kind of database from this transaction. Write fence(transaction, { dialect: 'postgres' " +
        "}), or use 'mysql' or 'sqlite'. Other SQL databases are not supported.",
      lock.key,
    );
  }
  const table = new TokenTable(lock, client, dialect, qualifyFenceTable(dialect, client.schema, options.table));
  await table.assertInTransaction();
  // The tokens are sorted by their keys, so that transactions lock their rows in the same order.
  await passFence(lock, table, [...lock.fencingTokens]);
  // The lock may have been lost during the wait.
  await confirmLock(lock);
  warnIfOpenAtRelease(lock, client);
}

async function passFence(lock: Lock, table: TokenTable, tokens: KeyTokenPairs): Promise<void> {
  const keys = tokens.map(([key]) => key);
  const originals = keys.map((key) => lock[INTERNALS].getOriginalLock(key));
  const countPasses = (): number => originals.reduce((sum, original) => sum + (passCounts.get(original) ?? 0), 0);
  const recordPass = (): void => {
    for (const original of originals) passCounts.set(original, (passCounts.get(original) ?? 0) + 1);
  };

  if (countPasses() === 0) {
    const wasFirst = await FenceGate.of(lock).run(lock, keys, async (needsTimeout) => {
      if (countPasses() > 0) return false;
      await (needsTimeout ? raiseWhileOthersPass(lock, table, tokens, countPasses) : table.raise(tokens));
      recordPass();
      return true;
    });
    if (wasFirst) return;
  }
  // A nested call may have other keys than its caller. Those that have been fenced come first, because the open
  // transaction of the caller may also have the rows of the others.
  const fenced = tokens.filter(([key]) => passCounts.has(lock[INTERNALS].getOriginalLock(key)));
  if (fenced.length < tokens.length) {
    await passFence(lock, table, fenced);
    return passFence(
      lock,
      table,
      tokens.filter((token) => !fenced.includes(token)),
    );
  }
  await raiseWhileOthersPass(lock, table, tokens, countPasses);
  recordPass();
}

/**
 * PostgreSQL starts its lock timeout again whenever the transaction ahead ends. That of MySQL covers the whole wait, so
 * the statement is repeated there.
 */
async function raiseWhileOthersPass(
  lock: Lock,
  table: TokenTable,
  tokens: KeyTokenPairs,
  countPasses: () => number,
): Promise<void> {
  for (;;) {
    const passesBefore = countPasses();
    try {
      return await table.raiseWithTimeout(tokens);
    } catch (error) {
      if (!isDatabaseError(error, 'lockTimeout')) throw error;
      const shouldRetry = countPasses() > passesBefore && (await table.canRetryAfterTimeout());
      if (!shouldRetry) return rejectBlockedFence(lock, error);
    }
    await confirmLock(lock);
  }
}
