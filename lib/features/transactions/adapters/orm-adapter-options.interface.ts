import type { SqlDialect } from '../fence.sql.js';
import type { SqlTransactionOptions } from '../sql-transaction-runner.js';

/**
 * The members of `TransactionHost` from `@nestjs-cls/transactional` that the adapters use.
 *
 * @experimental A minor version may change this API.
 */
export interface TransactionHostLike {
  withTransaction<T>(body: () => Promise<T>): Promise<T>;
  withoutTransaction<T>(body: () => Promise<T>): Promise<T>;
  isTransactionActive(): boolean;
}

/**
 * Options of the adapters for SQL databases, such as `fromTypeOrm` and `fromPrisma`.
 *
 * @experimental A minor version may change this API.
 */
export interface OrmAdapterOptions extends SqlTransactionOptions {
  /** The kind of database. Default: the one that the ORM is configured for. */
  readonly dialect?: SqlDialect | undefined;
  /**
   * The table of fencing tokens. On PostgreSQL, a name without a schema gets the schema that the ORM is configured for.
   * Default: `'nestjs_locked_fences'`.
   */
  readonly table?: string | undefined;
  /**
   * The `TransactionHost` of `@nestjs-cls/transactional`, if the application uses that package. The host then opens the
   * transactions, so that `host.tx` and `@Transactional()` use them. Default: the adapter opens them with the ORM.
   */
  readonly host?: TransactionHostLike | undefined;
}
