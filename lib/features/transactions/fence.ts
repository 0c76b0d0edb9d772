import { INTERNALS } from '../../core/api/internals.js';
import { isLock } from '../../core/api/is-lock.js';
import { TICK_KEY_PREFIX } from '../../core/api/keys.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { lockContextStorage } from '../../core/handles/lock-context.js';
import { isLockError } from '../../errors/is-lock-error.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote, withDocsLink } from '../../errors/messages.js';
import { isName, type OptionRule, type OptionRules, validateOptions } from '../../utils/validate-options.js';
import { isMongoSession } from './clients/recognize-mongodb.js';
import { recognizeSqlClient } from './clients/recognize-sql-client.js';
import { confirmLock } from './confirm-lock.js';
import { fenceMongoSession } from './fence-mongo-session.js';
import { fenceSqlTransaction } from './fence-sql-transaction.js';
import type { FenceableTransaction, FenceArguments, MongoFenceOptions, SqlFenceOptions } from './fence.types.js';
import { DIALECT_RULE } from './sql-dialects.js';

type AnyFenceOptions = SqlFenceOptions & Partial<MongoFenceOptions>;

const LOCK_RULE: OptionRule = ['a lock of LockService', isLock];
const SQL_RULES: OptionRules<SqlFenceOptions> = {
  lock: LOCK_RULE,
  dialect: DIALECT_RULE,
  table: ['the name of a table', isName],
};
const MONGO_RULES: OptionRules<MongoFenceOptions> = {
  lock: LOCK_RULE,
  // A unit test may pass any mock, so the database is checked when it is used.
  database: ['a database', () => true],
  collection: ['the name of a collection', isName],
};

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
 * two on SQLite and MongoDB, and three on MySQL, where each later fence of the same lock costs five. Source: Martin
 * Kleppmann, "How to do distributed locking" (2016).
 *
 * The fenced transactions of one lock also run one at a time. One that has waited about two seconds for another fails,
 * because the other may be its caller. A second `fence` in the same transaction does not wait. In SQL, that
 * limit also applies while the fence of an earlier holder in this process has not returned.
 *
 * A leader that is told to stop passes for as long as it has its key, although `lock.held` is false.
 *
 * Only transactions that call `fence` are protected, and only against other holders of the keys of this one lock. An
 * earlier statement of the transaction may have read data from before the commit of the previous holder.
 *
 * If a key is released while its latest fenced transaction is still open, the process emits a `LockTransactionWarning`,
 * once for each operation. Only the transactions of TypeORM, Knex and Prisma 8 tell that.
 *
 * With a lock of `TestingBackend`, `NoopLockService` or a mocked LockService, an object that is not recognized is
 * skipped, so that a unit test can pass a mock.
 *
 * @param transaction The transaction of TypeORM, Prisma, Drizzle, Kysely, Knex or MikroORM, a connection of `pg` or
 * `mysql2` that has begun one, a session of MongoDB or Mongoose, or `{ dialect, query }` for another SQL client.
 * Prisma 8 is supported only on PostgreSQL. Some libraries have a session whose type includes null or undefined. These
 * values are refused.
 * @param options Prisma 6 and 7 need `{ dialect }`, and a session needs `{ database }`.
 * @throws LockLostError if the lock has been lost, or if a later holder has already stored its token.
 * @throws LockConfigError if there is no exclusive lock or no open transaction, if the lock is only that of a job's
 * tick, or if another transaction stays open beyond that limit.
 * @throws LockConfigError if the table or the collection does not exist, or cannot refuse a late transaction. `fence`
 * never creates it, and the message contains the migration.
 */
export function fence<Transaction extends FenceableTransaction>(
  transaction: Transaction | null | undefined,
  ...options: FenceArguments<Transaction>
): Promise<void>;
export async function fence(transaction: unknown, options: AnyFenceOptions = {}): Promise<void> {
  if (isLock(transaction) || isLock(options))
    throw new LockConfigError('fence() takes the lock as an option. Write fence(transaction, { lock }).');
  validateOptions(options, { ...SQL_RULES, ...MONGO_RULES }, 'fence()');
  // `LockService.current()` would return an outer lock to work that has outlived its own, and so fence another key.
  const { lock = lockContextStorage.getStore()?.lock } = options;
  if (lock === undefined) {
    throw new LockConfigError(
      'fence() found no lock. Call it in a @Locked method or in the callback of LockService.run, and await the ' +
        'transaction there. A listener of emit() needs a lock of its own. With acquire(), write ' +
        'fence(transaction, { lock }). In a unit test, use NoopLockService.',
    );
  }
  try {
    await fenceTransaction(lock, Object(transaction), options);
  } catch (error) {
    // The call of the lock counts as failed in the reports, even if its code catches the error.
    if (isLockError(error)) lock[INTERNALS].recordFailure(error);
    throw error;
  }
}

async function fenceTransaction(lock: Lock, transaction: object, options: AnyFenceOptions): Promise<void> {
  assertFenceable(lock);
  await confirmLock(lock);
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
  const message =
    'fence() does not recognize this transaction. Pass the transaction object of your ORM, and not a repository. ' +
    'With another SQL client, write fence({ dialect, query }). To pass a mock in a test, use TestingBackend or ' +
    'NoopLockService.';
  throw new LockConfigError(withDocsLink(message, 'errors-of-fence'), lock.key);
}

function assertFenceable(lock: Lock): void {
  if (lock.key.startsWith(TICK_KEY_PREFIX)) {
    throw new LockConfigError(
      'fence() cannot protect one run of this job from the next, because each tick has a lock of its own. Add ' +
        '@WithoutOverlapping() to the job (withoutOverlapping: true with JobScheduler), or lock the key of its data.',
      lock.key,
    );
  }
  const sharedKey = lock.keys.find((key) => lock[INTERNALS].getMaxHolders(key) !== 1);
  if (sharedKey === undefined) return;
  throw new LockConfigError(
    `fence() needs an exclusive lock, but ${quote(sharedKey)} is a read lock or a semaphore. If the code also has an ` +
      'exclusive lock, make that the innermost one, or write fence(transaction, { lock }). Otherwise remove fence().',
    sharedKey,
  );
}
