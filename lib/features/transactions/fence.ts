import { INTERNALS } from '../../core/api/internals.js';
import { isLock } from '../../core/api/is-lock.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { lockContextStorage } from '../../core/handles/lock-context.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { isLockError } from '../../errors/lock.error.js';
import { quote } from '../../errors/messages.js';
import { isName, type OptionRule, type OptionRules, validateOptions } from '../../utils/validate-options.js';
import { isMongoSession } from './clients/recognize-mongodb.js';
import { recognizeSqlClient } from './clients/recognize-sql-client.js';
import { confirmLock } from './confirm-lock.js';
import { fenceMongoSession } from './fence-mongo-session.js';
import { fenceSqlTransaction } from './fence-sql-transaction.js';
import type { FenceableTransaction, FenceArguments, MongoFenceOptions, SqlFenceOptions } from './fence.types.js';
import { OpenTransaction } from './open-transaction.js';
import { FENCE_OPTION_RULES, type FenceOptions, type FenceQuery, SqlFence } from './sql-fence.js';

type AnyFenceOptions = SqlFenceOptions & Partial<MongoFenceOptions>;

const LOCK_RULE: OptionRule = ['a lock of LockService', isLock];
const SQL_RULES: OptionRules<SqlFenceOptions> = { lock: LOCK_RULE, ...FENCE_OPTION_RULES };
const MONGO_RULES: OptionRules<MongoFenceOptions> = {
  lock: LOCK_RULE,
  // A unit test may pass any mock, so the database is checked when it is used.
  database: ['a database', () => true],
  collection: ['the name of a collection', isName],
};

/**
 * Fences a transaction through a function that runs its statements. Use this form with a client that the other form
 * does not know, and with a read lock or a semaphore:
 *
 * ```ts
 * await fence(lock, (sql, values) => transaction.query(sql, values));
 * ```
 *
 * With an exclusive lock, call it as the first statement of the transaction. With a read lock or a semaphore, call it
 * before the transaction begins, and again as the last statement of the transaction. Such transactions then do not wait
 * for each other.
 *
 * @throws LockLostError with the reason `'fenced'` if a later holder has already stored its token. Roll back the
 * transaction in that case.
 * @throws LockConfigError if the table does not exist, or cannot refuse a late transaction, for example because it has
 * no primary key. The message contains the statement that creates it.
 */
export function fence(lock: Lock, query: FenceQuery, options?: FenceOptions): Promise<void>;
/**
 * Makes a transaction safe even if its lock is lost. Call it under an exclusive lock, as the first statement of the
 * transaction, and let its error roll the transaction back:
 *
 * ```ts
 * await this.dataSource.transaction(async (manager) => {
 *   await fence(manager);
 * });
 * ```
 *
 * `fence` stores the lock's fencing token in a row for the key. From then on, `fence` fails in any transaction with an
 * older token, and the row lock makes transactions for the same key wait for each other. MongoDB does not wait, but
 * fails with a write conflict, after which `withTransaction()` begins again. Fencing costs one statement on PostgreSQL,
 * two on SQLite, and three on MySQL and MongoDB. Source: Martin Kleppmann, "How to do distributed locking" (2016).
 *
 * Only transactions that call `fence` are protected, and only against other holders of the keys of this one lock. An
 * earlier statement of the transaction may have read data from before the commit of the previous holder.
 *
 * With a lock of `TestingBackend`, `NoopLockService` or a mocked LockService, an object that is not recognized is
 * skipped, so that a unit test can pass a mock.
 *
 * @param transaction The transaction of TypeORM, Prisma, Drizzle, Kysely, Knex or MikroORM, a connection of `pg` or
 * `mysql2` that has begun one, or a session of MongoDB or Mongoose.
 * @param options Prisma needs `{ dialect }`, and a session needs `{ database }`.
 * @throws LockLostError if the lock has been lost, or if a later holder has already stored its token.
 * @throws LockConfigError if there is no exclusive lock or no open transaction, or if the table or the collection does
 * not exist. `fence` never creates it, and the message contains the migration.
 */
export function fence<Transaction extends FenceableTransaction>(
  transaction: Transaction,
  ...options: FenceArguments<Transaction>
): Promise<void>;
export async function fence(
  target: unknown,
  queryOrOptions: FenceQuery | AnyFenceOptions = {},
  options: FenceOptions = {},
): Promise<void> {
  if (typeof queryOrOptions === 'function') {
    if (!isLock(target))
      throw new LockConfigError('fence(lock, query) needs a lock. With a transaction, write fence(transaction).');
    return runAndRecordFailure(target, () => fenceWithQuery(target, queryOrOptions, options));
  }
  if (isLock(target) || isLock(queryOrOptions))
    throw new LockConfigError('fence() takes the lock as an option. Write fence(transaction, { lock }).');
  validateOptions(queryOrOptions, { ...SQL_RULES, ...MONGO_RULES }, 'fence()');
  // `LockService.current()` would return an outer lock to work that has outlived its own, and so fence another key.
  const { lock = lockContextStorage.getStore()?.lock } = queryOrOptions;
  if (lock === undefined) {
    throw new LockConfigError(
      'fence() found no lock. Call it in a @Locked method or in the callback of LockService.run, and await the ' +
        'transaction there. With acquire(), write fence(transaction, { lock }). In a unit test, use NoopLockService.',
    );
  }
  return runAndRecordFailure(lock, () => fenceTransaction(lock, Object(target), queryOrOptions));
}

async function fenceWithQuery(lock: Lock, query: FenceQuery, options: FenceOptions): Promise<void> {
  validateOptions(options, FENCE_OPTION_RULES, 'fence()');
  assertNotBlocked(lock);
  const sqlFence = new SqlFence(lock, query, options);
  await sqlFence.raiseExclusive();
  await sqlFence.raiseShared();
  await sqlFence.checkSharedTokensAndLockRows();
}

async function fenceTransaction(lock: Lock, transaction: object, options: AnyFenceOptions): Promise<void> {
  assertExclusive(lock);
  await confirmLock(lock);
  if (OpenTransaction.listCurrent().some((open) => open.isFencedFor(lock, transaction))) return;
  assertNotBlocked(lock);
  if (isMongoSession(transaction)) {
    validateOptions(options, MONGO_RULES, 'fence() with a session');
    return fenceMongoSession(lock, transaction, options);
  }
  const client = recognizeSqlClient(transaction);
  if (client !== undefined) {
    validateOptions(options, SQL_RULES, 'fence() with an SQL transaction');
    return fenceSqlTransaction(lock, client, options);
  }
  if (lock[INTERNALS].isFromTestDouble) return;
  throw new LockConfigError(
    'fence() does not recognize this transaction. Pass the transaction object (not a repository) of TypeORM, Prisma, ' +
      'Drizzle on PostgreSQL or MySQL, Kysely, Knex, MikroORM, pg or mysql2, or a session of MongoDB. With another SQL ' +
      'client, write fence(lock, (sql, values) => …). To pass a mock in a test, take the lock from TestingBackend or ' +
      'NoopLockService.',
    lock.key,
  );
}

function assertExclusive(lock: Lock): void {
  const sharedKey = lock.keys.find((key) => lock[INTERNALS].getMaxHolders(key) !== 1);
  if (sharedKey === undefined) return;
  throw new LockConfigError(
    `fence(transaction) needs an exclusive lock, but ${quote(sharedKey)} is a read lock or a semaphore, whose holders ` +
      'would block each other. Set transaction: true on the lock. Or, on an SQL database, call fence(lock, (sql, ' +
      'values) => …) twice: before the transaction begins, and as its last statement.',
    sharedKey,
  );
}

function assertNotBlocked(lock: Lock): void {
  if (!OpenTransaction.listCurrent().some((open) => open.blocksFenceOf(lock))) return;
  throw new LockConfigError(
    `Lock ${quote(lock.key)} has transaction: true, which has fenced it already. A second fence in the same database ` +
      "could wait for that transaction forever. Remove fence(), and use the library's transaction. If the method " +
      'needs several transactions or databases, remove transaction: true, and call fence() in each transaction.',
    lock.key,
  );
}

/** Makes the call of the lock count as failed in the reports, even if its code catches the error. */
async function runAndRecordFailure(lock: Lock, work: () => Promise<void>): Promise<void> {
  try {
    await work();
  } catch (error) {
    if (isLockError(error)) lock[INTERNALS].recordFailure(error);
    throw error;
  }
}
