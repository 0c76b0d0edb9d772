import type { Lock } from '../../core/api/lock.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import type { SqlClient } from './clients/sql-client.interface.js';
import { qualifyFenceTable } from './sql-dialects.js';
import { type FenceOptions, type FenceQuery, SqlFence } from './sql-fence.js';

/**
 * Stores the tokens of an exclusive lock in the open transaction of a client.
 *
 * @throws LockConfigError if the client is in no transaction, or if the dialect is not known.
 * @internal
 */
export async function fenceSqlTransaction(lock: Lock, client: SqlClient, options: FenceOptions): Promise<void> {
  const createNoTransactionError = (): LockConfigError =>
    new LockConfigError(
      `fence() needs an open transaction, or it protects nothing. Pass ${client.expected}.`,
      lock.key,
    );
  if (!(await client.isInTransaction())) throw createNoTransactionError();
  const { dialect = client.dialect } = options;
  if (dialect === undefined) {
    throw new LockConfigError(
      "fence() cannot tell the kind of database from this transaction. Write fence(transaction, { dialect: 'postgres' " +
        "}), or use 'mysql' or 'sqlite'. Other SQL databases are not supported.",
      lock.key,
    );
  }
  const query: FenceQuery = async (sql, values) => {
    const result = await client.query(sql, values);
    if (client.wasAutocommitted?.(result)) throw createNoTransactionError();
    return result;
  };
  const table = qualifyFenceTable(dialect, client.schema, options.table);
  await new SqlFence(lock, query, { dialect, table }).raiseExclusive();
}
