import { LockConfigError } from '../../errors/lock-config.error.js';
import { runSuspended } from './transaction-context.js';

/**
 * Runs a callback outside the transaction of the calling code, and returns its result. Use it for a write that must
 * survive a rollback, and to start work that outlives the method:
 *
 * ```ts
 * await withoutTransaction(() => this.attempts.insert({ orderId }));
 * ```
 *
 * The queries of the callback are not fenced, and need another connection of the pool. They wait for each row that the
 * transaction has changed or locked, so a method that awaits such a query waits for itself. If a query has waited for
 * 20 seconds in which the transaction sent none, the transaction is rolled back, and its call fails. Prefer
 * `afterCommit` where it fits. The callback also leaves the contexts of `typeorm-transactional` and
 * `@nestjs-cls/transactional`.
 *
 * From the first such query on, new locked transactions wait until they leave a connection free. A query rejects with a
 * LockConfigError if all connections would wait for such queries, or if the adapter needs the option `poolSize`.
 *
 * @throws LockConfigError if `callback` is no function, or on SQLite, where the transaction has the only connection.
 * With `FencedTransactions`, which sees no queries, this function itself throws in place of a query.
 * @experimental A minor version may change this API.
 */
export function withoutTransaction<T>(callback: () => PromiseLike<T>): Promise<T>;
export function withoutTransaction<T>(callback: () => T): T;
export function withoutTransaction(callback: () => unknown): unknown {
  if (typeof callback !== 'function')
    throw new LockConfigError('withoutTransaction(callback): callback must be a function');
  return runSuspended(callback);
}
