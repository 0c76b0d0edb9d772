import type { TransactionRunner } from '../../../core/api/lock-options.interface.js';
import type { Lock } from '../../../core/api/lock.interface.js';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import { LockNotAcquiredError } from '../../../errors/lock-not-acquired.error.js';
import { quote } from '../../../errors/messages.js';
import { systemClock, systemRandom } from '../../../utils/clock.js';
import { retry } from '../../../utils/retry.js';
import { isName, type OptionRules, validateOptions } from '../../../utils/validate-options.js';
import { waitWithTimeout } from '../../../utils/wait-with-timeout.js';
import {
  BaseTransactionRunner,
  type LockedCall,
  RUNNER_OPTION_RULES,
  type TransactionClient,
  type TransactionManager,
} from '../base-transaction-runner.js';
import { confirmLock } from '../confirm-lock.js';
import { getCauseChain } from '../database-errors.js';
import { DEFAULT_TABLE } from '../fence.sql.js';
import type { FenceSteps, TransactionScope } from '../transaction-scope.js';
import { ADAPTER_OPTION_RULES, assertClient } from './create-adapter.js';
import { createHostTransactionManager } from './create-host-transaction-manager.js';
import {
  BOUNDED_WRITE_CONCERN,
  DURABLE,
  type FenceCollection,
  isWriteConcernError,
  MongoFence,
} from '../mongo-fence.js';
import { type Connection, hookMongoose, type Session } from './mongoose.hooks.js';
import type { OrmAdapterOptions } from './orm-adapter-options.interface.js';
import { type CallOriginal, wrapOwnMethod } from './wrap-own-method.js';

/** The members of a Mongoose `Connection` that `fromMongoose` uses. */
export interface MongooseClientLike {
  readonly base: { readonly version: string };
  readonly name: string;
  asPromise(): Promise<unknown>;
  getClient(): { db(name: string): object };
  startSession(): Promise<object>;
  transaction<T>(body: () => Promise<T>): Promise<T>;
}

interface MongooseConnection extends MongooseClientLike, Connection {
  readonly base: {
    readonly version: string;
    /** Exists if the application has set the option of the same name. */
    readonly transactionAsyncLocalStorage?: { run<T>(store: undefined, callback: () => T): T };
  };
  readonly models: Readonly<Record<string, { init(): Promise<unknown> }>>;
  collection(name: string): FenceCollection;
}

/**
 * Options of `fromMongoose`.
 *
 * @experimental A minor version may change this API.
 */
export interface MongooseAdapterOptions extends Pick<OrmAdapterOptions, 'host' | 'insideTransaction'> {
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

const OPTION_RULES: OptionRules<MongooseAdapterOptions> = {
  host: ADAPTER_OPTION_RULES.host,
  ...RUNNER_OPTION_RULES,
  collection: ['the name of a collection', isName],
};

const TRANSACTION_OPTIONS = { readConcern: { level: 'snapshot' }, ...DURABLE };

/** How long a call waits for the transaction of an earlier holder. By default, MongoDB aborts that one after 60 s. */
const FENCE_WAIT_MS = 120_000;

/** How long the first calls wait for Mongoose's models. Building an index of a large collection may take hours. */
const MODEL_WAIT_MS = 5_000;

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
 * useFactory: (connection: Connection) => ({ backend, transactions: fromMongoose(connection) })
 * ```
 *
 * In such a method, all models of the connection use the transaction, and so do those of `connection.useDb()`. MongoDB
 * has no savepoints, so an inner `transaction()` joins, and fails the call if it fails.
 *
 * Each transaction first writes the fencing token to a document, so MongoDB refuses a holder that arrives after its
 * successor. A holder that has already passed the fence is not refused: its successor waits until that transaction
 * ends, which takes 60 s or more if the process was killed. Unlike `connection.transaction()`, the adapter never runs
 * the locked code again unless `retries` is set.
 *
 * The adapter wraps the collections and `startSession` of this connection. It notices a lock inside a transaction of
 * the application, unless `session.startTransaction()` has started that transaction.
 *
 * @throws LockConfigError if an option is invalid, or if Mongoose is older than 8.5. A call fails with LockConfigError
 * if the server is standalone.
 * @experimental A minor version may change this API.
 */
export function fromMongoose(connection: MongooseClientLike, options: MongooseAdapterOptions = {}): TransactionRunner {
  assertClient<MongooseConnection>(
    connection,
    ['getClient', 'transaction'],
    'fromMongoose() needs the Connection that getConnectionToken() injects',
  );
  validateOptions(options, OPTION_RULES, 'fromMongoose()');
  const { host, collection = DEFAULT_TABLE } = options;
  assertSupportedVersion(connection.base.version);
  const router = hookMongoose(connection, beginOnce);
  const transactionManager: TransactionManager =
    host === undefined ? { run: (body) => connection.transaction(body) } : createHostTransactionManager(host, router);
  // With this option of Mongoose, queries would carry the session even where they must not join.
  const withoutSession = <T>(callback: () => T): T => {
    const storage = connection.base.transactionAsyncLocalStorage;
    return storage === undefined ? callback() : storage.run(undefined, callback);
  };
  const client: TransactionClient<Session> = {
    adapter: 'fromMongoose()',
    router,
    transactionManager: {
      ...transactionManager,
      run: (body) => transactionManager.run(() => withoutSession(body)),
      async prepareLeave() {
        const leaveHost = await transactionManager.prepareLeave?.();
        return (callback, isCommitted) =>
          withoutSession(() => (leaveHost === undefined ? callback() : leaveHost(callback, isCommitted)));
      },
    },
    dialect: undefined,
    supportedOptions: [],
    isHooked: true,
  };
  return new MongooseTransactions(client, connection, collection, options);
}

function assertSupportedVersion(version: string): void {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  if (major > 8 || (major === 8 && minor >= 5)) return;
  throw new LockConfigError(`fromMongoose() needs Mongoose 8.5 or newer, and this is ${version}. Update Mongoose.`);
}

/** The driver has aborted the commit of a transaction, and would have run its callback again. */
class CommitAbortedError extends Error {}

/**
 * Runs the body in a transaction, and prevents the driver from running it again. The driver calls its callback again
 * after a transient error of the callback or of the commit. It may still repeat a commit whose result is unknown.
 */
async function beginOnce(call: CallOriginal, session: Session, body: (session: Session) => unknown): Promise<unknown> {
  let hasRun = false;
  let commitError: unknown;
  // Record the error of the commit, because the driver does not pass on a transient one.
  wrapOwnMethod(session, 'commitTransaction', async (commit) => {
    try {
      return await commit();
    } catch (error) {
      commitError = error;
      throw error;
    }
  });
  const callback = async (): Promise<unknown> => {
    if (hasRun) throw new CommitAbortedError('The commit was aborted', { cause: commitError });
    hasRun = true;
    try {
      return await body(session);
    } catch (cause) {
      // The driver does not repeat the callback after this error. TransactionScope reports the original one.
      throw new Error('The transaction has failed', { cause });
    }
  };
  return call([callback, TRANSACTION_OPTIONS]);
}

class MongooseTransactions extends BaseTransactionRunner<Session> {
  private fenceCollection: Promise<FenceCollection> | undefined;

  constructor(
    client: TransactionClient<Session>,
    private readonly connection: MongooseConnection,
    private readonly collectionName: string,
    options: MongooseAdapterOptions,
  ) {
    super(client, options);
  }

  protected async runInNewTransaction<T>(call: LockedCall<T>): Promise<T> {
    const { lock } = call;
    this.fenceCollection ??= this.prepareFenceCollection().catch((error: unknown) => {
      this.fenceCollection = undefined;
      throw error;
    });
    const fence = new MongoFence(lock, await this.fenceCollection, this.connection.collection(this.collectionName));
    const runWrite = <Result>(write: () => Promise<Result>): Promise<Result> =>
      this.runOnce({ lock, body: write, options: {} }, { enter: async () => undefined, check: async () => undefined });
    try {
      await fence.createTickets();
      await this.retryWhileBlocked(lock, () => fence.storeSharedTokens(runWrite));
      return await this.retryOnConflict(() => this.runWhenFenceIsFree(call, fence), isTransient);
    } catch (error) {
      fence.discardTickets();
      throw error;
    }
  }

  /**
   * Runs the body at most once, in a transaction that has passed the fence. MongoDB does not wait for a document that
   * another transaction has written, so this method starts new transactions until that one has ended.
   */
  private async runWhenFenceIsFree<T>(call: LockedCall<T>, fence: MongoFence): Promise<T> {
    let hasEntered = false;
    const steps: FenceSteps<Session> = {
      enter: async (scope) => {
        await this.assertJoins(scope, () => fence.enter());
        hasEntered = true;
      },
      check: (scope) => this.assertOpen(call.lock, fence, scope),
    };
    return this.retryWhileBlocked(
      call.lock,
      () => this.runOnce(call, steps),
      () => !hasEntered,
    );
  }

  /** Repeats `attempt` while the transaction of another holder blocks it, and the lock is still held. */
  private retryWhileBlocked<T>(lock: Lock, attempt: () => Promise<T>, canRetry = (): boolean => true): Promise<T> {
    const startedAt = systemClock.now();
    const shouldRetry = (error: unknown): boolean => {
      const isConflict =
        hasCode(error, 'writeConflict') || hasCode(error, 'duplicateKey') || hasCode(error, 'maxTimeExpired');
      if (!canRetry() || !(isConflict || isTransient(error))) return false;
      const waitedMs = systemClock.now() - startedAt;
      if (waitedMs < FENCE_WAIT_MS) return true;
      if (isConflict && !isWriteConcernError(error)) throw createBlockedError(lock, waitedMs);
      return false;
    };
    return retry({ clock: systemClock, random: systemRandom }, attempt, {
      shouldRetry,
      beforeRetry: () => confirmLock(lock),
      signal: lock.signal,
      keepsProcessAlive: true,
    });
  }

  private async runOnce<T>(call: LockedCall<T>, steps: FenceSteps<Session>): Promise<T> {
    try {
      return await this.runInTransaction(call, steps);
    } catch (error) {
      throw error instanceof CommitAbortedError ? createAbortedError(call.lock, error.cause) : error;
    }
  }

  /** Fails if the server has aborted the transaction while the body ran. */
  private async assertOpen(lock: Lock, fence: MongoFence, scope: TransactionScope<Session>): Promise<void> {
    try {
      await this.assertJoins(scope, () => fence.ping());
    } catch (error) {
      if (!isTransient(error)) throw error;
      // A pause of this process can outlast both the lease and the transaction. Report the lost lock in that case.
      await confirmLock(lock);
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
    await this.waitForModels();
    return database.collection(collectionName);
  }

  /**
   * Waits until Mongoose has created the collections and indexes of its models, which it does in the background after
   * the start. MongoDB aborts a transaction that uses a collection meanwhile. Mongoose itself reports a failure.
   */
  private async waitForModels(): Promise<void> {
    const initializations = Object.values(this.connection.models).map(async (model) => model.init());
    await waitWithTimeout(systemClock, MODEL_WAIT_MS, Promise.allSettled(initializations));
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
