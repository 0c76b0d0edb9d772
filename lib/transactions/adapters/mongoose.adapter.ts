import { systemClock, systemRandom } from '../../core/clock.js';
import type { Lock } from '../../core/lock.interface.js';
import type { TransactionRunner } from '../../core/lock-options.interface.js';
import { getRetryDelayMs } from '../../core/utils/backoff.js';
import { sleep } from '../../core/utils/sleep.js';
import { assertKnownOptions, hasMethod } from '../../core/utils/validate-options.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { LockNotAcquiredError } from '../../errors/lock-not-acquired.error.js';
import { quote } from '../../errors/messages.js';
import { assertOption, BaseTransactionRunner } from '../base-transaction-runner.js';
import { getCauseChain } from '../database-errors.js';
import { DEFAULT_TABLE } from '../fence.sql.js';
import type { AdapterOptions } from './adapter-options.interface.js';
import { assertClient, createHostContext } from './create-adapter.js';
import { addTransactionSource, type TransactionSource } from './current-transaction.js';
import {
  BOUNDED_WRITE_CONCERN,
  DURABLE,
  type FenceCollection,
  isWriteConcernError,
  MongoFence,
} from './mongo-fence.js';
import { TransactionScope, wrapOwnMethod } from './transaction-scope.js';

/** The members of a Mongoose `Connection` that `fromMongoose` uses. */
export interface MongooseClientLike {
  readonly base: { get(option: 'transactionAsyncLocalStorage'): unknown };
  readonly name: string;
  asPromise(): Promise<unknown>;
  getClient(): { db(name: string): object };
  startSession(): Promise<object>;
  transaction<T>(body: () => Promise<T>, options: object): Promise<T>;
}

/** Options of `fromMongoose`. */
export interface MongooseAdapterOptions extends Pick<AdapterOptions, 'host' | 'insideTransaction'> {
  /**
   * How many times a transaction is retried under the same lock if MongoDB reports a transient error, such as a write
   * conflict. Each retry calls the locked method again, so the method must not have side effects outside the database.
   * Default: 0.
   */
  readonly retries?: number | undefined;
  /** The collection of fencing tokens, which is created on first use. Default: `'nestjs_locked_fences'`. */
  readonly collection?: string | undefined;
}

/** The methods of the driver's `Db` that the adapter uses. */
interface Database {
  command(command: object, options: object): Promise<Record<string, unknown>>;
  collection(name: string): FenceCollection;
}

interface Session {
  inTransaction(): boolean;
}

const KNOWN_OPTIONS: Record<keyof MongooseAdapterOptions, true> = {
  host: true,
  insideTransaction: true,
  retries: true,
  collection: true,
};

const TRANSACTION_OPTIONS = { readConcern: { level: 'snapshot' }, ...DURABLE };

/** How long a call waits for the transaction of an earlier holder. By default, MongoDB aborts that one after 60 s. */
const FENCE_WAIT_MS = 120_000;

const ERROR_CODES = {
  unauthorized: 13,
  namespaceExists: 48,
  maxTimeExpired: 50,
  writeConflict: 112,
  duplicateKey: 11_000,
};

/**
 * Runs locked code in MongoDB transactions that stay correct even if the lock is lost. Pass the result to LockModule as
 * the `transactions` option, and set `transaction: true` in `@Locked` or `run`.
 *
 * ```ts
 * mongoose.set('transactionAsyncLocalStorage', true);
 * useFactory: (connection: Connection) => ({ backend, transactions: fromMongoose(connection) })
 * ```
 *
 * Each transaction first writes the fencing token to a document, so MongoDB refuses a holder that arrives after its
 * successor. A holder that has already passed the fence is not refused: its successor waits until that transaction
 * ends, which takes 60 s or more if the process was killed. Unlike `connection.transaction()`, the adapter never runs
 * the locked code again unless `retries` is set.
 *
 * Without `host`, the adapter wraps `startSession` of this connection, in order to notice a lock that is requested
 * inside `connection.transaction()` or `session.withTransaction()`. It does not notice `session.startTransaction()`
 * or a transaction of `connection.useDb()`.
 *
 * @throws LockConfigError if an option is invalid, or if neither `host` nor Mongoose's `transactionAsyncLocalStorage`
 * is set. A call fails with LockConfigError if the server is standalone.
 */
export function fromMongoose(connection: MongooseClientLike, options: MongooseAdapterOptions = {}): TransactionRunner {
  assertClient<MongooseClientLike>(
    connection,
    ['getClient', 'transaction'],
    'fromMongoose() needs the Connection that getConnectionToken() injects',
  );
  assertKnownOptions(options, KNOWN_OPTIONS);
  const { host, collection = DEFAULT_TABLE } = options;
  assertOption('collection', typeof collection === 'string' && collection !== '', 'the name of a collection');
  const source = host === undefined ? trackSessions(connection) : createHostContext(host).source;
  addTransactionSource(connection, source);
  return new MongooseTransactions(connection, source, collection, options);
}

/** Returns the scope that has the transactions of this connection. `connection.transaction()` uses its sessions. */
function trackSessions(connection: MongooseClientLike): TransactionSource {
  if (!connection.base.get('transactionAsyncLocalStorage')) {
    throw new LockConfigError(
      "fromMongoose() needs mongoose.set('transactionAsyncLocalStorage', true) before the application starts, " +
        'because models would otherwise write outside the transaction. With @nestjs-cls/transactional, ' +
        'pass its TransactionHost as the option host instead.',
    );
  }
  return TransactionScope.of(connection, (scope) => {
    wrapOwnMethod(connection, 'startSession', async (call, args) => {
      const session = (await call(args)) as Session;
      scope.track(session, 'withTransaction');
      return session;
    });
  });
}

class MongooseTransactions extends BaseTransactionRunner {
  private fenceCollection: Promise<FenceCollection> | undefined;

  constructor(
    private readonly connection: MongooseClientLike,
    private readonly source: TransactionSource,
    private readonly collectionName: string,
    private readonly options: MongooseAdapterOptions,
  ) {
    super(options);
  }

  protected isActive(): boolean {
    return this.source.current !== undefined;
  }

  protected async runInNewTransaction<T>(lock: Lock, body: () => Promise<T>): Promise<T> {
    this.fenceCollection ??= this.prepareFenceCollection().catch((error: unknown) => {
      this.fenceCollection = undefined;
      throw error;
    });
    const fence = new MongoFence(lock, await this.fenceCollection);
    const checkedBody = async (session: Session): Promise<T> => {
      const value = await this.runBody(lock, body);
      await this.assertOpen(lock, fence, session);
      await this.confirmLock(lock);
      return value;
    };
    try {
      await fence.createTickets();
      await this.retryWhileBlocked(lock, () => fence.storeSharedTokens((write) => this.runOnce(lock, write)));
      return await this.retryOnConflict(() => this.runWhenFenceIsFree(lock, fence, checkedBody), isTransient);
    } catch (error) {
      fence.discardTickets();
      throw error;
    }
  }

  /**
   * Runs the body at most once, in a transaction that has passed the fence. MongoDB does not wait for a document that
   * another transaction has written, so this method starts new transactions until that one has ended.
   */
  private async runWhenFenceIsFree<T>(
    lock: Lock,
    fence: MongoFence,
    body: (session: Session) => Promise<T>,
  ): Promise<T> {
    let hasEntered = false;
    const enterAndRun = async (session: Session): Promise<T> => {
      await fence.enter(session);
      hasEntered = true;
      return body(session);
    };
    return this.retryWhileBlocked(
      lock,
      () => this.runOnce(lock, enterAndRun),
      () => !hasEntered,
    );
  }

  /** Repeats `attempt` while the transaction of another holder blocks it, and the lock is still held. */
  private async retryWhileBlocked<T>(
    lock: Lock,
    attempt: () => Promise<T>,
    canRetry = (): boolean => true,
  ): Promise<T> {
    const startedAt = systemClock.now();
    for (let failures = 1; ; failures += 1) {
      try {
        return await attempt();
      } catch (error) {
        const isConflict =
          hasCode(error, 'writeConflict') || hasCode(error, 'duplicateKey') || hasCode(error, 'maxTimeExpired');
        if (!canRetry() || !(isConflict || isTransient(error))) throw error;
        const waitedMs = systemClock.now() - startedAt;
        if (waitedMs >= FENCE_WAIT_MS)
          throw isConflict && !isWriteConcernError(error) ? createBlockedError(lock, waitedMs) : error;
      }
      await sleep({ clock: systemClock }, getRetryDelayMs({ random: systemRandom }, failures), lock.signal, true);
      await this.confirmLock(lock);
    }
  }

  /**
   * Runs the body in a transaction, and prevents the driver from running it again. The driver calls its callback again
   * after a transient error of the callback or of the commit. It may still repeat a commit whose result is unknown.
   */
  private async runOnce<T>(lock: Lock, body: (session: Session) => Promise<T>): Promise<T> {
    let hasRun = false;
    let failure: Error | undefined;
    let commitError: unknown;
    const callback = async (): Promise<T> => {
      if (hasRun) throw createAbortedError(lock, commitError);
      hasRun = true;
      try {
        const session = this.getSession();
        // Record the error of the commit, because the driver does not pass on a transient one.
        wrapOwnMethod(session, 'commitTransaction', async (call, args) => {
          try {
            return await call(args);
          } catch (error) {
            commitError = error;
            throw error;
          }
        });
        return await body(session);
      } catch (cause) {
        // Wrap the error, because the driver would run the callback again after a transient MongoError.
        failure = new Error('The transaction has failed', { cause });
        throw failure;
      }
    };
    const { host } = this.options;
    try {
      return await (host?.withTransaction(TRANSACTION_OPTIONS, callback) ??
        this.connection.transaction(callback, TRANSACTION_OPTIONS));
    } catch (error) {
      // The error of the body matters more than an error of the rollback.
      throw failure === undefined ? error : failure.cause;
    }
  }

  /** Returns the session of the calling code. Without one, the fence would succeed and protect nothing. */
  private getSession(): Session {
    const session = this.source.current;
    if (hasMethod(session, 'inTransaction')) return session as Session;
    throw new LockConfigError(
      'fromMongoose() asked its host for a transaction, but got no session. ' +
        'Pass the TransactionHost that uses TransactionalAdapterMongoose.',
    );
  }

  /** Fails if the transaction has ended while the body ran. The driver would report success if the body ended it. */
  private async assertOpen(lock: Lock, fence: MongoFence, session: Session): Promise<void> {
    if (!session.inTransaction()) {
      throw new LockConfigError(
        `The transaction of lock ${quote(lock.key)} was ended by the locked code. ` +
          'Return to commit it, or throw an error to roll it back.',
        lock.key,
      );
    }
    try {
      await fence.ping(session);
    } catch (error) {
      if (!isTransient(error)) throw error;
      // A pause of this process can outlast both the lease and the transaction. Report the lost lock in that case.
      await this.confirmLock(lock);
      throw createAbortedError(lock, error);
    }
  }

  /**
   * Creates the collection of fencing tokens outside a transaction. If transactions created it, two of them could pass
   * the fence at the same time, and one would fail only at its commit.
   */
  private async prepareFenceCollection(): Promise<FenceCollection> {
    const { connection, collectionName } = this;
    await connection.asPromise();
    const database = connection.getClient().db(connection.name) as Database;
    const options = { readPreference: 'primary' };
    const { setName, msg } = await database.command({ hello: 1 }, options);
    if (setName === undefined && msg !== 'isdbgrid') {
      throw new LockConfigError(
        'transaction: true needs a replica set, because a standalone MongoDB server has no transactions. ' +
          'One member is enough: start mongod with --replSet rs0, and run rs.initiate() in mongosh once.',
      );
    }
    try {
      await database.command({ create: collectionName, writeConcern: BOUNDED_WRITE_CONCERN }, options);
    } catch (error) {
      if (hasCode(error, 'unauthorized')) {
        throw new LockConfigError(
          `The user of the database may not use the collection ${collectionName} for fencing tokens. ` +
            'Grant it the role readWrite, or the actions find, insert, update and remove on the collection.',
          undefined,
          { cause: error },
        );
      }
      if (!hasCode(error, 'namespaceExists')) throw error;
    }
    return database.collection(collectionName);
  }
}

/**
 * Creates the error for a transaction that MongoDB has aborted after the body. The server does not tell the reason.
 * Like any other failure of the application's database, it is no LockError. A LockBackendError would tell the caller
 * that the locked code did not run.
 */
function createAbortedError(lock: Lock, cause: unknown): Error {
  const description =
    'MongoDB aborted the transaction after the locked code had run. Nothing was committed. ' +
    'Repeat the call, or set retries in fromMongoose() if the method may run twice. ' +
    'The primary may have changed, or the transaction took longer than transactionLifetimeLimitSeconds ' +
    '(60 by default). If a statement failed and the method caught that error, let the error pass.';
  return new Error(`Lock ${quote(lock.key)}: ${description}`, { cause });
}

function createBlockedError(lock: Lock, waitedMs: number): LockNotAcquiredError {
  const advice =
    'The transaction of an earlier holder is still open. ' +
    'End its session, or lower transactionLifetimeLimitSeconds of MongoDB.';
  return new LockNotAcquiredError(lock.key, { waitedMs, ahead: 1, advice });
}

function hasCode(error: unknown, name: keyof typeof ERROR_CODES): boolean {
  return getCauseChain(error).some(({ code }) => code === ERROR_CODES[name]);
}

/** Returns whether the error says that the transaction was not committed, and that a new one may succeed. */
function isTransient(error: unknown): boolean {
  return getCauseChain(error).some((cause) => {
    const labels: unknown = Reflect.get(cause, 'errorLabels');
    return Array.isArray(labels) && labels.includes('TransientTransactionError');
  });
}
