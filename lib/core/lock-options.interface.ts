import type { LockBackend } from './lock-backend.interface.js';
import type { LockMode } from './lock-mode.js';
import type { Lock } from './lock.interface.js';

/** Options of `acquire`, `tryAcquire` and `run`. All durations are in milliseconds. */
export interface AcquireOptions {
  /** How many callers may hold the lock at the same time. Default: `'exclusive'`, which is one. */
  readonly mode?: LockMode | undefined;
  /**
   * How long to wait for the lock, in milliseconds. Then the call fails with LockNotAcquiredError. 0: try once.
   * Infinity: no limit. Default: `waitMs` of the module, 20 000; for `tryAcquire` 0.
   */
  readonly waitMs?: number | undefined;
  /**
   * How long the call may go on after `waitMs` if the backend does not answer, in milliseconds. Then it fails with
   * LockBackendError. Time in which the event loop of this process was blocked does not count. Default: 1000.
   */
  readonly backendTimeoutMs?: number | undefined;
  /**
   * Lease duration in milliseconds, at least 100. The lock is renewed while it is held. If the process crashes, the
   * lock expires after this time. Default: `leaseMs` of the module, 10 000.
   */
  readonly leaseMs?: number | undefined;
  /** The lock counts as lost after this time, in milliseconds, and `lock.signal` aborts. Default: no limit. */
  readonly maxHoldMs?: number | undefined;
  /**
   * Ends the waiting: the call rejects with the signal's reason. Has no effect after the lock is acquired. Default:
   * none.
   */
  readonly signal?: AbortSignal | undefined;
  /**
   * Name of the calling code, such as `'Orders.ship'`. Shown in events, metrics, `inspect` and the dashboard, so
   * use few different names. Default: class and method with `@Locked` and `LockInterceptor`, otherwise none.
   */
  readonly operation?: string | undefined;
}

/** More options of `run`, `@Locked` and `LockInterceptor`. */
export interface RunOptions extends AcquireOptions {
  /**
   * Keeps the key locked for at least this time after it was acquired, in milliseconds, even if the code ends sooner.
   * Use it for a cron job that replicas start at nearly the same time. `leaseMs` is raised to this time if it is
   * shorter. Default: 0.
   */
  readonly minHoldMs?: number | undefined;
  /**
   * If the lock was lost while the code ran: `'throw'` LockLostError, or `'ignore'` the loss and return the value.
   * Default: `'throw'`.
   */
  readonly onLost?: 'throw' | 'ignore' | undefined;
  /**
   * What happens if the code that calls already holds the lock. Default: `false`.
   * - `false`: the call fails with LockReentrancyError at once, because the two calls could wait for each other for ever.
   * - `true`: it runs under the lock that is already held, with the `leaseMs`, `minHoldMs` and `maxHoldMs` of that
   *   lock. Parallel nested calls take turns. The key stays locked until all of them have ended. Risk: a queue or pool may
   *   start the task of another request in the context of this one. That task then runs beside the holder, unless it was
   *   bound with `AsyncResource.bind`.
   * - `'wait'`: it waits until its caller has released the lock. Use it for work that the caller does not await, such
   *   as the listener of an event.
   */
  readonly reentrant?: boolean | 'wait' | undefined;
  /**
   * Runs the code in a database transaction. The lock is acquired before the transaction begins, and released after the
   * commit. If the lock is lost before the commit, the transaction is rolled back and the call fails with
   * LockLostError, whatever `onLost` is. Needs the option `transactions` of the module. Default: false.
   */
  readonly transaction?: boolean | undefined;
}

/** Runs code under a lock in a database transaction. `FencedTransactions` of `nestjs-locked/transactions` is one. */
export interface TransactionRunner {
  /**
   * Called when code asks for a key that it does not hold.
   *
   * @throws LockConfigError if the code is inside an open transaction, because the lock would be released before the
   * commit.
   */
  assertNotInTransaction(key: string): void;
  /**
   * Runs `body` in a transaction that is committed before this resolves, or rolled back if it rejects. If the caller holds the
   * lock already, `body` joins its transaction.
   *
   * @throws LockConfigError inside a transaction that was opened in another way.
   */
  run<T>(lock: Lock, body: () => Promise<T>): Promise<T>;
}

export interface LockManagerOptions {
  /** Where the locks are stored, such as `new RedisBackend({ url })`. */
  readonly backend: LockBackend;
  /**
   * Lease duration in milliseconds, at least 100. Locks are renewed while they are held. If the process crashes, they
   * expire after this time. Default: 10 000.
   */
  readonly leaseMs?: number | undefined;
  /**
   * How long a caller waits for a lock, in milliseconds, before LockNotAcquiredError. Default: 20 000, so that callers
   * outlast the lease of a process that crashed.
   */
  readonly waitMs?: number | undefined;
  /**
   * How many times in a row a lock may pass between callers of this process without a request to the backend, 0 to
   * 1023. Then the next process has its turn. 0: strict order of arrival over all processes, which costs more requests.
   * Default: 16.
   */
  readonly maxLocalHandOffs?: number | undefined;
  /**
   * How many callers of this process may wait for one key. The next one fails with LockNotAcquiredError at once.
   * Default: 10 000.
   */
  readonly maxWaiters?: number | undefined;
  /**
   * How long requests and locked methods have to end during a shutdown, in milliseconds. They still get locks until then.
   * Default: 10 000.
   */
  readonly drainMs?: number | undefined;
  /**
   * Description of this process in `inspect` and on the dashboard: application name, host name, process id and
   * `operation`. false stores none of it. Default: `{}`, with the application name from the environment variable
   * `npm_package_name`.
   */
  readonly owner?: false | { readonly application?: string | undefined } | undefined;
  /**
   * Begins the transactions of calls with `transaction: true`, and rejects calls that ask for a lock inside an open
   * transaction: `new FencedTransactions({ … })` of `nestjs-locked/transactions`. Default: none.
   */
  readonly transactions?: TransactionRunner | undefined;
  /** Name of this lock manager in events. Default: `'default'`. LockModule sets the name of its service. */
  readonly name?: string | undefined;
}

/** One key or several. Several keys are acquired as one lock. */
export type LockKeys = string | readonly string[];

/** The options of `runAsLeader`. They have the same meaning as for `run`. */
export type LeaderOptions = Pick<RunOptions, 'leaseMs' | 'signal' | 'operation'>;
