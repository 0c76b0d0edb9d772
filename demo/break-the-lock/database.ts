import { type SqlDialect } from 'nestjs-locked/transactions';

/** A database with explicit transactions. AsyncLocalStorage gives the running code its own transaction. */
export interface Database {
  readonly name: string;
  readonly dialect: SqlDialect;
  readonly isolationLevels: readonly string[];
  /** Runs `body` in a transaction. Commits if it resolves, and rolls back if it rejects. */
  transaction<T>(isolationLevel: string, body: () => Promise<T>): Promise<T>;
  /** Runs a statement in the transaction of the running code, if there is one. Resolves to the rows. */
  query(sql: string, values?: readonly unknown[]): Promise<readonly Record<string, unknown>[]>;
  isActive(): boolean;
  close(): Promise<void>;
}
