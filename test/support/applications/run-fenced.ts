import { fence, type SqlFenceOptions, type SqlTransaction } from 'nestjs-locked/transactions';
import { type Database } from '../../../demo/break-the-lock/database.js';

export interface RunFencedOptions extends SqlFenceOptions {
  /** Default: `'READ COMMITTED'`. */
  readonly isolationLevel?: string;
  /** A statement that the transaction runs before its fence. */
  readonly setting?: string;
}

/** Runs `body` in a transaction that begins with `fence()`. */
export function runFenced(database: Database, options: RunFencedOptions = {}, body?: () => unknown): Promise<unknown> {
  const { isolationLevel = 'READ COMMITTED', setting, ...fenceOptions } = options;
  return database.transaction(isolationLevel, async () => {
    if (setting !== undefined) await database.query(setting);
    await fence(toSqlTransaction(database), fenceOptions);
    return body?.();
  });
}

/** Returns the argument of `fence()` for the transaction of the running code, or for the pool if there is none. */
export function toSqlTransaction(database: Database): SqlTransaction {
  return { dialect: database.dialect, query: (sql, values) => database.query(sql, values) };
}
