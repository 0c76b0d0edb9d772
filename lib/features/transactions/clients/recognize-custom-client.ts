import { FUNCTION_RULE, validateOptions } from '../../../utils/validate-options.js';
import { isDatabaseError } from '../database-errors.js';
import type { SqlTransaction } from '../fence.types.js';
import { DIALECT_RULE } from '../sql-dialects.js';
import { hasMethods } from './has-methods.js';
import type { SqlClient } from './sql-client.interface.js';

/** Numbers the savepoints, because two concurrent fences in one transaction would release each other's. */
let savepointCount = 0;

/**
 * Returns the SqlClient for the `{ dialect, query }` with which an application describes any other client.
 *
 * @internal
 */
export function recognizeCustomClient(candidate: object): SqlClient | undefined {
  if (!hasMethods<SqlTransaction>(candidate, 'query') || typeof candidate.dialect !== 'string') return undefined;
  // An option such as `table` in this object would otherwise be ignored.
  validateOptions(candidate, { dialect: DIALECT_RULE, query: FUNCTION_RULE }, 'The first argument of fence()');
  return {
    expected: 'a function query that runs its statement in the transaction, and not on the pool',
    isInTransaction: (table) => isInTransaction(candidate, table),
    dialect: candidate.dialect,
    query: async (sql, values) => candidate.query(sql, values),
  };
}

/** Asks the database, with statements that change nothing and work only inside, or only outside, a transaction. */
async function isInTransaction(transaction: SqlTransaction, table: string): Promise<boolean> {
  const savepoint = `SAVEPOINT nestjs_locked_${(savepointCount += 1)}`;
  const { statements, needTransaction } = {
    // The write of the fence takes the same lock, which blocks no other write.
    postgres: { statements: [`LOCK TABLE ${table} IN ROW EXCLUSIVE MODE`], needTransaction: true },
    mysql: { statements: [savepoint, `RELEASE ${savepoint}`], needTransaction: true },
    // SQLite ignores this setting for its temporary database, but refuses it in a transaction.
    sqlite: { statements: ['PRAGMA temp.synchronous = OFF'], needTransaction: false },
  }[transaction.dialect];
  try {
    for (const sql of statements) await transaction.query(sql, []);
    return needTransaction;
  } catch (error) {
    if (isDatabaseError(error, 'noTransaction')) return false;
    if (isDatabaseError(error, 'inTransaction')) return true;
    throw error;
  }
}
