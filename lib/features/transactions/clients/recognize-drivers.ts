// These functions recognize the objects of the SQL drivers, in the way that recognize-orms.ts describes.
import { isDatabaseError } from '../database-errors.js';
import { hasMethods } from './has-methods.js';
import type { SqlClient } from './sql-client.interface.js';

/** A `Client` or a `Pool`. */
interface Pg {
  readonly totalCount?: unknown;
  escapeIdentifier?(name: string): unknown;
  getTransactionStatus?(): unknown;
  query(sql: string, values?: string[]): Promise<unknown>;
}

/** @internal */
export function recognizePg(candidate: object): SqlClient | undefined {
  if (!hasMethods<Pg>(candidate, 'query')) return undefined;
  const isPool = typeof candidate.totalCount === 'number';
  if (!isPool && candidate.escapeIdentifier?.('a') !== '"a"') return undefined;
  return {
    expected: 'a client of the pool, after BEGIN',
    isInTransaction: () => !isPool && isInPgTransaction(candidate),
    dialect: 'postgres',
    query: (sql, values) => candidate.query(sql, values),
  };
}

async function isInPgTransaction(client: Pg): Promise<boolean> {
  if (client.getTransactionStatus?.() === 'T') return true;
  // Older versions of `pg` do not tell the status, and BEGIN may still be in the client's queue. So ask the server.
  try {
    await client.query('SAVEPOINT nestjs_locked; RELEASE SAVEPOINT nestjs_locked');
    return true;
  } catch (error) {
    if (isDatabaseError(error, 'noTransaction')) return false;
    throw error;
  }
}

/** A connection or a pool, with promises or with callbacks. */
interface Mysql2 {
  promise?(): Mysql2;
  getConnection?(): unknown;
  escapeId(name: string): unknown;
  execute(): unknown;
  /** The package `mariadb` has the other methods too, but other results. */
  format(): unknown;
  query(sql: string, values: string[]): Promise<unknown>;
}

/** The flag SERVER_STATUS_IN_TRANS of the protocol. */
const IN_TRANSACTION = 1;

/** @internal */
export function recognizeMysql2(candidate: object): SqlClient | undefined {
  if (!hasMethods<Mysql2>(candidate, 'escapeId', 'execute', 'format', 'query')) return undefined;
  if (candidate.escapeId('a') !== '`a`') return undefined;
  return {
    expected: 'a connection of the pool, after beginTransaction()',
    isInTransaction: () => candidate.getConnection === undefined,
    wasAutocommitted(result) {
      const [header] = Array.isArray(result) ? result : [];
      return (Number(header?.serverStatus) & IN_TRANSACTION) === 0;
    },
    dialect: 'mysql',
    query: (sql, values) => (candidate.promise?.() ?? candidate).query(sql, values),
  };
}
