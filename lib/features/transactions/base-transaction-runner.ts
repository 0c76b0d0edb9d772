import { INTERNALS } from '../../core/api/internals.js';
import type {
  TransactionCaller,
  TransactionOptions,
  TransactionRunner,
} from '../../core/api/lock-options.interface.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote } from '../../errors/messages.js';
import { COUNT_RULE, type OptionRules } from '../../utils/validate-options.js';
import { confirmLock } from './confirm-lock.js';
import { Deferred } from './deferred.js';
import type { SqlDialect } from './fence.sql.js';
import { getLiveContexts, runCommittedTasks, runOutsideTransactions } from './transaction-context.js';
import type { TransactionCall, TransactionRouter } from './transaction-router.js';
import { type FenceSteps, type Leave, TransactionScope, type TransactionSettings } from './transaction-scope.js';

/** The options that apply to transactions in any database. */
export interface TransactionRunnerOptions {
  /**
   * How many times a transaction is retried under the same lock if the database reports a serialization failure or a
   * deadlock. Each retry calls the locked method again, so the method must not have side effects outside the database.
   * Default: 0.
   */
  readonly retries?: number | undefined;
  /**
   * What happens if code requests a lock inside an open transaction. The lock would be released before the commit, so
   * the next holder would read stale data. A call with `transaction: true` fails in that case regardless of this
   * option. Default: `'error'`.
   * - `'error'`: the call fails with LockConfigError.
   * - `'warn'`: the call gets the lock, and the first such call emits a process warning.
   * - `'allow'`: the call gets the lock.
   */
  readonly insideTransaction?: 'error' | 'warn' | 'allow' | undefined;
}

/** @internal */
export const RUNNER_OPTION_RULES: OptionRules<TransactionRunnerOptions> = {
  retries: COUNT_RULE,
  insideTransaction: [
    "'error', 'warn' or 'allow'",
    (value) => value === 'error' || value === 'warn' || value === 'allow',
  ],
};

/**
 * Opens the transactions of a client. It is the ORM itself, or a package that keeps them in an async context.
 *
 * @internal
 */
export interface TransactionManager {
  /** Calls the transaction method of the client, which runs `body`. */
  readonly run: (body: () => Promise<unknown>) => PromiseLike<unknown>;
  /** Returns whether the package knows of an open transaction of the calling code. Default: never. */
  readonly isActive?: () => boolean;
  /** Returns the function that leaves the package's context. It is called before each transaction. */
  readonly prepareLeave?: () => Leave | Promise<Leave>;
}

/**
 * A database client, as a transaction runner needs it.
 *
 * @internal
 */
export interface TransactionClient<Handle> {
  /** The name of the adapter, for error messages. */
  readonly adapter: string;
  readonly router: TransactionRouter<Handle>;
  readonly transactionManager: TransactionManager;
  readonly dialect: SqlDialect | undefined;
  readonly supportedOptions: readonly (keyof TransactionOptions)[];
  /** Whether the queries of the client reach the router. Otherwise, a rollback must wait for the method. */
  readonly isHooked: boolean;
  /** Returns the size of the pool, if it is known. It is missing if a transaction holds no connection of a pool. */
  readonly getPoolSize?: (() => number | undefined) | undefined;
}

/**
 * A call that needs a new transaction.
 *
 * @internal
 */
export interface LockedCall<T> {
  readonly lock: Lock;
  readonly body: () => Promise<T>;
  readonly options: TransactionOptions;
  readonly caller?: TransactionCaller | undefined;
}

const ADVICE_FOR_LISTENERS =
  'If an event has called this code, emit the event after the commit. A subscriber of the ORM runs in the ' +
  'transaction of its write, so lock the method that writes.';

/**
 * Implements the rules that apply to transactions in any database: which calls may request a lock inside a transaction,
 * which calls join it, and when it is retried. A subclass fences the transaction.
 *
 * @internal
 */
export abstract class BaseTransactionRunner<Handle> implements TransactionRunner {
  private readonly retries: number;
  private readonly insideTransaction: 'error' | 'warn' | 'allow';
  private hasWarned = false;

  constructor(
    protected readonly client: TransactionClient<Handle>,
    { retries = 0, insideTransaction = 'error' }: TransactionRunnerOptions,
  ) {
    this.retries = retries;
    this.insideTransaction = insideTransaction;
  }

  assertNotInTransaction(key: string): void {
    const { insideTransaction } = this;
    this.client.router.dependOn(key);
    if (insideTransaction === 'allow' || this.hasWarned || !this.isActive()) return;
    const message = describeLockInsideTransaction(key, this.client.router.scope?.settings.key);
    if (insideTransaction === 'error') throw new LockConfigError(message, key);
    this.hasWarned = true;
    process.emitWarning(message, 'LockTransactionWarning');
  }

  async run<T>(
    lock: Lock,
    body: () => Promise<T>,
    options: TransactionOptions = {},
    caller?: TransactionCaller,
  ): Promise<T> {
    const { router } = this.client;
    this.assertSupported(lock, options);
    const join = (scope: TransactionScope<Handle>): Promise<T> => {
      if (!canJoinTransaction(lock, scope.settings)) throw createInsideTransactionError(lock);
      scope.assertAllowed(options);
      return body().catch((error: unknown) => {
        if (this.client.isHooked) scope.abortAfterInnerFailure(error);
        throw error;
      });
    };
    const begin = (): Promise<T> => {
      if (this.isActive()) throw createInsideTransactionError(lock);
      return this.runUntilLost({ lock, body, options, caller });
    };
    // Work that an ended transaction has left running is still in the contexts of that transaction.
    const beginOutside = (): Promise<T> =>
      runOutsideTransactions(begin, ({ client, kind }) => client === router && kind === 'member');
    // A poller or a retry continues after a rollback. A reentrant call is a part of its caller, and is refused.
    const { scope } = router;
    if (scope?.isLeftOver && !caller?.isReentrant) return scope.waitForEnd().then(beginOutside);
    return router.route({}, join, beginOutside);
  }

  /** Runs the body in a fenced transaction, with `runInTransaction`. */
  protected abstract runInNewTransaction<T>(call: LockedCall<T>): Promise<T>;

  /** Opens one transaction, runs the fence and the body in it, and commits it if the lock is still held. */
  protected async runInTransaction<T>(
    { lock, body, options, caller }: LockedCall<T>,
    fence: FenceSteps<Handle>,
  ): Promise<T> {
    const { router, transactionManager, dialect, isHooked, getPoolSize } = this.client;
    const leave = await transactionManager.prepareLeave?.();
    const outerContexts = getLiveContexts();
    // A reentrant call has not passed `assertNotInTransaction`.
    for (const key of lock.keys) router.dependOn(key);
    const slot = getPoolSize && (await router.connections.acquire(lock, getPoolSize));
    const settings = {
      client: router,
      key: lock.key,
      fencingTokens: lock.fencingTokens,
      dialect,
      leave,
      isHooked,
      slot,
    };
    const steps: FenceSteps<Handle> = {
      enter: async (scope) => {
        await fence.enter(scope);
        if (lock[INTERNALS].loss !== undefined) throw lock[INTERNALS].loss;
      },
      check: async (scope) => {
        await fence.check(scope);
        await confirmLock(lock);
      },
    };
    let committed: TransactionScope<Handle> | undefined;
    const start = async (call: TransactionCall<Handle>): Promise<unknown> => {
      const isolationLevel = options.isolationLevel ?? call.isolationLevel;
      const timeoutMs = options.timeoutMs ?? call.timeoutMs;
      const scope = new TransactionScope<Handle>({ ...settings, isolationLevel, timeoutMs });
      const stopListening = lock[INTERNALS].onEnd((loss) => isHooked && loss && scope.abort(loss));
      try {
        const value = await scope.run(
          (callback) => call.begin(callback, options),
          () => call.body(scope.handle, scope),
          steps,
        );
        committed = scope;
        return value;
      } finally {
        stopListening();
      }
    };
    let work: Promise<T> | undefined;
    const runBody = async (): Promise<T> => {
      // Without this check, the method would run outside the transaction, where nothing protects it.
      if (router.scope === undefined)
        throw this.createNotJoinedError('asked for a transaction, but its client is not in one');
      return (work = body());
    };
    try {
      await router.intercept(start, async () => transactionManager.run(runBody));
    } finally {
      // The scope has released it, unless the ORM has failed before it began.
      slot?.release();
    }
    if (committed === undefined || work === undefined)
      throw this.createNotJoinedError('did not see the commit of its transaction');
    await runCommittedTasks(caller, committed.takeAfterCommitTasks(), outerContexts);
    return work;
  }

  /** Runs a statement of the fence through the plain client, and fails unless it has joined the transaction. */
  protected async assertJoins<T>(scope: TransactionScope<Handle>, statement: () => PromiseLike<T>): Promise<T> {
    const { statementCount } = scope;
    const result = await statement();
    if (this.client.isHooked && scope.statementCount === statementCount) throw this.createNotJoinedError();
    return result;
  }

  protected createNotJoinedError(
    problem = 'cannot make the queries of its client join the transaction',
  ): LockConfigError {
    return new LockConfigError(
      `${this.client.adapter} ${problem}. Pass the client that the application injects, and check that transactions ` +
        'are enabled. If they are, this version of the ORM is not supported, or another package has replaced ' +
        'its methods.',
    );
  }

  /** Runs `attempt`, and repeats it after a conflict as often as the `retries` option allows. */
  protected async retryOnConflict<T>(attempt: () => Promise<T>, isConflict: (error: unknown) => boolean): Promise<T> {
    for (let retriesLeft = this.retries; ; retriesLeft -= 1) {
      try {
        return await attempt();
      } catch (error) {
        if (retriesLeft <= 0 || !isConflict(error)) throw error;
      }
    }
  }

  /**
   * Runs the call, and fails at once if the lock is lost before the body has started. A transaction that still waits
   * for a connection or at the fence is then rolled back in the background.
   */
  private async runUntilLost<T>(call: LockedCall<T>): Promise<T> {
    const lost = new Deferred<never>();
    const stopListening = call.lock[INTERNALS].onEnd((loss) => loss && lost.reject(loss));
    const body = (): Promise<T> => {
      stopListening();
      return call.body();
    };
    return Promise.race([this.runInNewTransaction({ ...call, body }), lost.promise]).finally(stopListening);
  }

  /** Returns whether the calling code is inside an open transaction. */
  private isActive(): boolean {
    const { router, transactionManager } = this.client;
    return router.handle !== undefined || (router.scope === undefined && transactionManager.isActive?.() === true);
  }

  private assertSupported({ key }: Lock, options: TransactionOptions): void {
    const { adapter, supportedOptions } = this.client;
    for (const [name, value] of Object.entries(options)) {
      if (value === undefined || supportedOptions.some((supported) => supported === name)) continue;
      throw new LockConfigError(`Lock ${quote(key)}: ${adapter} has no transaction option ${name}. Remove it.`, key);
    }
  }
}

/** Returns whether the transaction of the outer lock is already fenced for this lock, so that the body can join it. */
function canJoinTransaction(lock: Lock, { fencingTokens: outerTokens }: TransactionSettings): boolean {
  // Equal tokens are not enough. Another caller that shares the claim has the same token, but the transaction does not
  // wait for that caller.
  return lock[INTERNALS].isReentered && [...lock.fencingTokens].every(([key, token]) => outerTokens.get(key) === token);
}

/** @param outerKey The lock of the open transaction, or undefined if the application has opened it itself. */
function describeLockInsideTransaction(key: string, outerKey: string | undefined): string {
  const advice =
    outerKey === undefined
      ? 'Request it before the transaction begins: put @Locked above @Transactional(), and LockInterceptor before an ' +
        'interceptor that opens transactions.'
      : `Add this key to the keys of the outer lock ${quote(outerKey)}, and set reentrant: true here. ` +
        'If one of the keys is reserved, use one runWithReservation call instead, with the others in additionalKeys.';
  return (
    `Lock ${quote(key)} was requested inside an open transaction, so it would be released before the commit, ` +
    `and the next holder would read old data. ${advice} ${ADVICE_FOR_LISTENERS}`
  );
}

function createInsideTransactionError({ key }: Lock): LockConfigError {
  return new LockConfigError(
    `Lock ${quote(key)} with transaction: true was requested inside an open transaction ` +
      'that does not begin with its fencing token, so the database could not reject a stale write. ' +
      'Lock this key in the method that opens the transaction: ' +
      `set transaction: true in its @Locked, and remove @Transactional(). ${ADVICE_FOR_LISTENERS}`,
    key,
  );
}
