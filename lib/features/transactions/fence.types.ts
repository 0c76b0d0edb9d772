// The types name only a few members of each object, so that they need no ORM and fit all of its versions.
import type { Lock } from '../../core/api/lock.interface.js';
import type { SqlDialect } from './fence.sql.js';

/** An object that has these members. */
type With<Member extends string> = Readonly<Record<Member, unknown>>;

type PrismaTransaction = With<'$queryRawUnsafe'>;
type MongoSession = With<'inTransaction' | 'withTransaction'>;

/** An open transaction of TypeORM, Prisma, Drizzle, Kysely, Knex, MikroORM, `pg`, `mysql2`, MongoDB or Mongoose. */
export type FenceableTransaction =
  | With<'withRepository' | 'query'> // EntityManager of TypeORM
  | With<'isTransactionActive' | 'query'> // QueryRunner of TypeORM
  | PrismaTransaction
  | With<'transaction' | 'select' | 'execute'> // Drizzle
  | With<'isTransaction' | 'executeQuery'> // Kysely
  | With<'transactionProvider' | 'raw'> // Knex
  | With<'isInTransaction' | 'getTransactionContext'> // MikroORM
  | With<'escapeIdentifier' | 'query'> // pg
  | With<'beginTransaction' | 'execute' | 'format'> // mysql2
  | MongoSession;

/** Options of `fence` for a transaction of an SQL database. */
export interface SqlFenceOptions {
  /** The lock that protects the transaction. Default: the innermost lock of the running code. */
  readonly lock?: Lock | undefined;
  /** The kind of database. Default: what the transaction tells. Prisma does not tell it. */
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
