import { INTERNALS } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { runWithoutDatabase } from '../../core/run-in-transaction.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { LockNotAcquiredError } from '../../errors/lock-not-acquired.error.js';
import { systemClock, systemRandom } from '../../utils/clock.js';
import { retry } from '../../utils/retry.js';
import { isName, type OptionRules, requireOption } from '../../utils/validate-options.js';
import {
  assertSupportedOptions,
  BaseTransactionRunner,
  createNoTransactionError,
  type LockedCall,
  RUNNER_OPTION_RULES,
  type TransactionRunnerOptions,
} from './base-transaction-runner.js';
import { hasMethods } from './clients/has-methods.js';
import {
  type Database,
  type FenceCollection,
  findDatabase,
  isMongoSession,
  type Session,
} from './clients/recognize-mongodb.js';
import { confirmLock } from './confirm-lock.js';
import { getCauseChain } from './database-errors.js';
import { DEFAULT_TABLE } from './fence.sql.js';
import type { MongoFenceOptions } from './fence.types.js';
import { BOUNDED_WRITE_CONCERN, DURABLE, isWriteConcernError, MongoFence } from './mongo-fence.js';
import type { TransactionHostLike } from './transaction-host.interface.js';

/** The options of fenced transactions in MongoDB. The collection of fencing tokens is created on first use. */
export interface MongoTransactionOptions
  extends Pick<MongoFenceOptions, 'database' | 'collection'>, TransactionRunnerOptions {}

/** @internal */
export const MONGO_OPTION_RULES: OptionRules<MongoTransactionOptions> = {
  database: requireOption(['the Connection of Mongoose, or a Db of the driver', (value) => Object(value) === value]),
  collection: ['the name of a collection', isName],
  ...RUNNER_OPTION_RULES,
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

/** Hides an error of the fence from the driver. Its older versions would repeat the transaction without a delay. */
class FenceError extends Error {}

/**
 * Fences the transactions of MongoDB. After a transient error of the body or of the commit, the driver runs the fence
 * and the body again.
 *
 * @internal
 */
export class MongoTransactionRunner extends BaseTransactionRunner {
  private fenceCollection: Promise<FenceCollection> | undefined;

  constructor(
    host: TransactionHostLike,
    private readonly options: MongoTransactionOptions,
  ) {
    super(host, options);
  }

  protected async runFenced<T>(call: LockedCall<T>): Promise<T> {
    const { lock } = call;
    assertSupportedOptions(call, [], 'MongoDB');
    const database = await openDatabase(this.options.database);
    if (database === undefined) {
      if (lock[INTERNALS].isFromTestDouble) return runWithoutDatabase(lock, call.body);
      throw new LockConfigError(
        'fromTransactionHost(): database must be an open Connection of Mongoose, or client.db() of the driver.',
      );
    }
    const fence = new MongoFence(lock, await this.getFenceCollection(database));
    try {
      await fence.createTickets();
      await this.storeSharedTokens(lock, fence);
      return await this.runWhenFenceIsFree(call, fence);
    } catch (error) {
      fence.discardTickets();
      throw error;
    }
  }

  private storeSharedTokens(lock: Lock, fence: MongoFence): Promise<void> {
    const runWrite = <T>(write: (session: Session) => Promise<T>): Promise<T> =>
      this.host.withTransaction(TRANSACTION_OPTIONS, async () => write(this.getSession(lock)).catch(hideFromDriver));
    return retryWhileBlocked(lock, () => fence.storeSharedTokens(runWrite));
  }

  /**
   * MongoDB does not wait for a document that another transaction has written, so this method starts new transactions
   * until one has passed the fence. From then on, only the driver repeats a transaction.
   */
  private runWhenFenceIsFree<T>(call: LockedCall<T>, fence: MongoFence): Promise<T> {
    let hasEntered = false;
    const enter = async (): Promise<void> => {
      const entering = fence.enter(this.getSession(call.lock));
      await (hasEntered ? entering : entering.catch(hideFromDriver));
      hasEntered = true;
    };
    const attempt = (): Promise<T> => this.runInTransaction(call, TRANSACTION_OPTIONS, { enter });
    return retryWhileBlocked(call.lock, attempt, () => !hasEntered);
  }

  private getSession(lock: Lock): Session {
    const session: object = Object(this.host.tx);
    if (isMongoSession(session) && session.inTransaction()) return session;
    throw createNoTransactionError(lock);
  }

  private getFenceCollection(database: Database): Promise<FenceCollection> {
    this.fenceCollection ??= createFenceCollection(database, this.options.collection).catch((error: unknown) => {
      this.fenceCollection = undefined;
      throw error;
    });
    return this.fenceCollection;
  }
}

/** Waits until a Connection of Mongoose is open, and returns its `Db`. */
async function openDatabase(candidate: object): Promise<Database | undefined> {
  const database = findDatabase(candidate);
  if (database !== undefined || !hasMethods<{ asPromise(): unknown }>(candidate, 'asPromise')) return database;
  await candidate.asPromise();
  return findDatabase(candidate);
}

/**
 * Creates the collection of fencing tokens outside a transaction. If transactions created it, two of them could pass
 * the fence at the same time, and one would fail only at its commit.
 */
async function createFenceCollection(database: Database, name = DEFAULT_TABLE): Promise<FenceCollection> {
  const options = { readPreference: 'primary' };
  const { setName, msg } = await database.command({ hello: 1 }, options);
  if (setName === undefined && msg !== 'isdbgrid') {
    throw new LockConfigError(
      'transaction: true needs a replica set, because a standalone MongoDB server has no transactions. ' +
        'One member is enough: start mongod with --replSet rs0, and run rs.initiate() in mongosh once.',
    );
  }
  try {
    await database.command({ create: name, writeConcern: BOUNDED_WRITE_CONCERN }, options);
  } catch (error) {
    if (hasCode(error, 'unauthorized')) {
      throw new LockConfigError(
        `The user of the database may not use the collection ${name} for fencing tokens. ` +
          'Grant it the role readWrite, or the actions find, insert, update and remove on the collection.',
        undefined,
        { cause: error },
      );
    }
    if (!hasCode(error, 'namespaceExists')) throw error;
  }
  return database.collection(name);
}

function hideFromDriver(cause: unknown): never {
  throw new FenceError('The fence has failed', { cause });
}

function unwrapFenceError(error: unknown): never {
  throw error instanceof FenceError ? error.cause : error;
}

/** Repeats `attempt` while the transaction of another holder blocks it, and the lock is still held. */
function retryWhileBlocked<T>(lock: Lock, attempt: () => Promise<T>, canRetry = (): boolean => true): Promise<T> {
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
  return retry({ clock: systemClock, random: systemRandom }, () => attempt().catch(unwrapFenceError), {
    shouldRetry,
    beforeRetry: () => confirmLock(lock),
    signal: lock.signal,
    keepsProcessAlive: true,
  });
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
