// The types name only a few members of each object, so that they need no ORM and fit all of its versions.
import type { Lock } from '../../core/api/lock.interface.js';

/** The supported SQL dialects. `'mysql'` covers MySQL and MariaDB. */
export type SqlDialect = 'postgres' | 'mysql' | 'sqlite';

/**
 * The open transaction of an SQL client that `fence` does not know, such as Sequelize or postgres.js. To prove that it
 * is open, `fence` sends one more statement, or two on MySQL.
 */
export interface SqlTransaction {
  /** The kind of database. */
  readonly dialect: SqlDialect;
  /**
   * Runs a statement in the transaction. If the statement has rows, it resolves to an array of them, to an object with
   * `rows`, or to `[rows, metadata]`. On MySQL, it must not use prepared statements, which cannot set a savepoint.
   *
   * @param values The values of the parameters, which are `$1`, `$2` and so on for PostgreSQL, and `?` elsewhere.
   */
  readonly query: (sql: string, values: string[]) => PromiseLike<unknown>;
}

/** An object that has these members. */
type With<Member extends string> = Readonly<Record<Member, unknown>>;

type PrismaTransaction = With<'$queryRawUnsafe'>;
type MongoSession = With<'inTransaction' | 'withTransaction'>;

/** An open transaction of one of the libraries that `fence` knows, or an `SqlTransaction` for any other. */
export type FenceableTransaction =
  | With<'withRepository' | 'query'> // EntityManager of TypeORM
  | With<'isTransactionActive' | 'query'> // QueryRunner of TypeORM
  | PrismaTransaction // Prisma 6 and 7
  | With<'invalidated' | 'nativeEnums' | 'raw'> // Prisma 8 on PostgreSQL
  | With<'transaction' | 'select' | 'execute'> // Drizzle
  | With<'isTransaction' | 'executeQuery'> // Kysely
  | With<'transactionProvider' | 'raw'> // Knex
  | With<'isInTransaction' | 'getTransactionContext'> // MikroORM
  | With<'escapeIdentifier' | 'query'> // pg
  | With<'beginTransaction' | 'execute' | 'format'> // mysql2
  | MongoSession
  | SqlTransaction;

/** Options of `fence` for a transaction of an SQL database. */
export interface SqlFenceOptions {
  /** The lock that protects the transaction. Default: the innermost lock of the running code. */
  readonly lock?: Lock | undefined;
  /** The kind of database. Default: what the transaction tells. Prisma 6 and 7 do not tell it. */
  readonly dialect?: SqlDialect | undefined;
  /**
   * The table of fencing tokens, which may include a schema. Default: `'nestjs_locked_fences'`. On PostgreSQL, a name
   * without a schema gets the `schema` of TypeORM or MikroORM, or that of Kysely's `withSchema()`.
   */
  readonly table?: string | undefined;
}

/** Options of `fence` for a session of MongoDB or Mongoose. */
export interface MongoFenceOptions {
  /** The lock that protects the transaction. Default: the innermost lock of the running code. */
  readonly lock?: Lock | undefined;
  /** The database of the fencing tokens: a `Db` of the session's client, or the `Connection` of Mongoose. */
  readonly database: With<'collection' | 'createCollection'>;
  /** The collection of fencing tokens. Default: `'nestjs_locked_fences'`. */
  readonly collection?: string | undefined;
}

/** The second argument of `fence`, which is required if the transaction does not tell all that the fence needs. */
export type FenceArguments<Transaction> = Transaction extends MongoSession
  ? [options: MongoFenceOptions]
  : Transaction extends PrismaTransaction
    ? [options: SqlFenceOptions & { readonly dialect: SqlDialect }]
    : [options?: SqlFenceOptions];
