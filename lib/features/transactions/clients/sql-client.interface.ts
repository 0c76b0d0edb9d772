import type { SqlDialect } from '../fence.types.js';

/**
 * What the public members of an object of an ORM or a driver tell.
 *
 * @internal
 */
export interface SqlClient {
  /** What the object should be, for the error if it is no open transaction. */
  readonly expected: string;
  /** Whether the object is an open transaction, as far as that is known before the write to this table of tokens. */
  isInTransaction(table: string): boolean | Promise<boolean>;
  /** For an object that knows when its transaction has ended: whether that transaction is still open. */
  readonly isStillOpen?: () => boolean;
  /** For a driver that tells it only with a result: whether the write of this result ran outside a transaction. */
  wasAutocommitted?(result: unknown): boolean;
  /** The kind of database, or undefined if the object does not tell it. */
  readonly dialect: SqlDialect | undefined;
  /** The schema that the ORM is configured for, if it is a string. */
  readonly schema?: unknown;
  /** Runs a statement in the transaction. */
  query(sql: string, values: string[]): Promise<unknown>;
}
