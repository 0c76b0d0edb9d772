import type { SqlDialect } from '../fence.sql.js';
import type { FencedTransactionsOptions } from '../fenced-transactions.js';

/** The members of `TransactionHost` from `@nestjs-cls/transactional` that the adapters use. */
export interface TransactionHostLike {
  readonly tx: unknown;
  withTransaction<T>(body: () => Promise<T>): Promise<T>;
  withTransaction<T>(options: object, body: () => Promise<T>): Promise<T>;
  isTransactionActive(): boolean;
}

/** Options of the adapters for SQL databases, such as `fromTypeOrm` and `fromPrisma`. */
export interface AdapterOptions extends Omit<FencedTransactionsOptions, 'run' | 'query' | 'isActive'> {
  /** The kind of database. Default: the one that the ORM is configured for. */
  readonly dialect?: SqlDialect | undefined;
  /**
   * The `TransactionHost` of `@nestjs-cls/transactional`, if the application uses that package. The host then opens the
   * transactions, and locked methods use `host.tx`. Default: the adapter opens them with the ORM.
   */
  readonly host?: TransactionHostLike | undefined;
}
