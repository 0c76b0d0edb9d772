import { INTERNALS } from '../../core/api/internals.js';
import type { TransactionRunner } from '../../core/api/lock-options.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { assertOptionsObject, hasMethod, validateOptions } from '../../utils/validate-options.js';
import { assertSupportedOptions, createNoTransactionError, type LockedCall } from './base-transaction-runner.js';
import { recognizeOrmClient } from './clients/recognize-sql-client.js';
import type { OrmClient } from './clients/sql-client.interface.js';
import { toOrmOptions } from './clients/to-orm-options.js';
import type { SqlDialect } from './fence.sql.js';
import {
  MONGO_OPTION_RULES,
  type MongoTransactionOptions,
  MongoTransactionRunner,
} from './mongo-transaction-runner.js';
import { qualifyFenceTable } from './sql-dialects.js';
import {
  SQL_OPTION_RULES,
  type SqlTransactionOptions,
  type SqlTransactionPlan,
  SqlTransactionRunner,
} from './sql-transaction-runner.js';
import type { TransactionHostLike } from './transaction-host.interface.js';

const SUBJECT = 'fromTransactionHost()';

/**
 * Creates the `transactions` option of LockModule from the `TransactionHost` of `@nestjs-cls/transactional`, or from
 * an object with the same three members for another library:
 *
 * ```ts
 * useFactory: (txHost: TransactionHost) => ({ backend, transactions: fromTransactionHost(txHost) })
 * ```
 *
 * A method with `transaction: true` then behaves as it does under that library's `@Transactional()`, with a lock around
 * it and a fence in it:
 * 1. The lock is acquired, without occupying a connection of the library.
 * 2. The library opens a transaction, whose first statement stores the fencing token. That statement fails if a later
 *    holder has already stored a token, and waits while the transaction of an earlier holder is open.
 * 3. The method runs. On MongoDB, the driver may repeat steps 2 and 3 after a transient error.
 * 4. The transaction is committed if the lock is still held, and the database has not undone the fence.
 * 5. The lock is released.
 *
 * A query that does not use the library's transaction is neither rolled back nor fenced. A lock inside a transaction
 * of the library is refused, but one inside any other transaction is not noticed. With SQLite, the transactions run one
 * at a time, and a call fails after it has waited 20 seconds for its turn.
 *
 * With a lock of `TestingBackend`, the method runs without a transaction if the ORM is a mock.
 *
 * @param options Prisma needs `{ dialect }`, and MongoDB needs `{ database }`. With other ORMs, the default `dialect`
 * is detected, and on PostgreSQL the `table` is in the schema of the ORM, as for `fence`.
 * @throws LockConfigError if the host or an option is invalid, or if the kind of database is not known.
 */
export function fromTransactionHost(
  host: TransactionHostLike,
  options: SqlTransactionOptions | MongoTransactionOptions = {},
): TransactionRunner {
  if (!hasMethod(host, 'withTransaction') || !hasMethod(host, 'isTransactionActive')) {
    throw new LockConfigError(
      `${SUBJECT} needs the TransactionHost of @nestjs-cls/transactional, or an object with the members tx, ` +
        'withTransaction and isTransactionActive. Without such a library, call fence() in your own transaction.',
    );
  }
  assertOptionsObject(options, SUBJECT);
  if ('database' in options) {
    validateOptions(options, MONGO_OPTION_RULES, `${SUBJECT} with MongoDB`);
    return new MongoTransactionRunner(host, options);
  }
  validateOptions(options, SQL_OPTION_RULES, SUBJECT);
  // The adapters for MongoDB have no object outside a transaction.
  if (host.tx === undefined || host.tx === null) throw createUnknownClientError();
  // Fail at startup. An unknown client fails the first call instead, because only a lock tells whether a test runs.
  const client = findClient(host);
  if (client !== undefined) getDialect(client, options);
  return new SqlTransactionRunner(host, options, (call) => createPlan(host, options, call));
}

/** Asks the host for each call, because it may have another client for each tenant. */
function createPlan(
  host: TransactionHostLike,
  options: SqlTransactionOptions,
  call: LockedCall<unknown>,
): SqlTransactionPlan | undefined {
  const { lock } = call;
  const client = findClient(host);
  if (client === undefined) {
    if (lock[INTERNALS].isFromTestDouble) return undefined;
    throw createUnknownClientError();
  }
  const { orm } = client;
  assertSupportedOptions(call, orm === 'Prisma' ? ['isolationLevel', 'timeoutMs'] : ['isolationLevel'], orm);
  const dialect = getDialect(client, options);
  const getCurrentClient = (): OrmClient => {
    const current = findClient(host);
    if (current === undefined) throw createUnknownClientError();
    return current;
  };
  return {
    dialect,
    table: qualifyFenceTable(dialect, client.schema, options.table),
    libraryOptions: toOrmOptions(orm, call.options),
    query: (sql, values) => getCurrentClient().query(sql, values),
    async assertInTransaction() {
      if (!(await getCurrentClient().isInTransaction())) throw createNoTransactionError(lock);
    },
  };
}

function findClient(host: TransactionHostLike): OrmClient | undefined {
  return recognizeOrmClient(Object(host.tx));
}

function getDialect(client: OrmClient, { dialect = client.dialect }: SqlTransactionOptions): SqlDialect {
  if (dialect !== undefined) return dialect;
  throw new LockConfigError(
    `${SUBJECT} cannot tell the kind of database from ${client.orm}. Write fromTransactionHost(txHost, ` +
      "{ dialect: 'postgres' }), or use 'mysql' or 'sqlite'. Other SQL databases are not supported.",
  );
}

function createUnknownClientError(): LockConfigError {
  return new LockConfigError(
    `${SUBJECT} does not recognize the tx of its host. It knows TypeORM, Prisma, Drizzle on PostgreSQL or MySQL, ` +
      'Kysely, Knex and MikroORM. With MongoDB, write fromTransactionHost(txHost, { database }), where database is ' +
      'the Connection of Mongoose or client.db(). With another SQL client, use FencedTransactions.',
  );
}
