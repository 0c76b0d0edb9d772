import { AsyncResource } from 'node:async_hooks';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { failCurrentCall } from './fail-current-call.js';
import { getTransactionContexts, runAfterCommit, runOutsideTransactions } from './transaction-context.js';

/**
 * Runs a callback after the transaction of the calling code has been committed, and its lock has been released. Use it
 * for effects that must not happen after a rollback:
 *
 * ```ts
 * afterCommit(() => this.mailer.sendReceipt(order));
 * ```
 *
 * The callbacks run once, one after another and outside the transaction, and the locked call returns after the last
 * one. A rollback drops them, and so does the rollback of the inner transaction that has registered them. The error of
 * a callback is logged, and does not fail the call. Outside a transaction, the callback starts at once.
 *
 * Work that a rolled-back call has left running never gets its callbacks run. The first such callback logs a warning.
 *
 * A callback is not stored anywhere, so it does not run if the process ends right after the commit.
 *
 * @throws LockConfigError if `callback` is no function, or if the open transaction is not one of `transaction: true`.
 * @experimental A minor version may change this API.
 */
export function afterCommit(callback: () => unknown): void {
  if (typeof callback !== 'function') throw new LockConfigError('afterCommit(callback): callback must be a function');
  if (getTransactionContexts().some((context) => context.kind === 'application' && context.isOpen())) {
    throw failCurrentCall(
      new LockConfigError(
        'afterCommit() was called in a transaction that the application or its ORM has opened, whose commit it ' +
          'cannot see. Open the transaction with transaction: true, or call the callback after the transaction.',
      ),
    );
  }
  void runAfterCommit(AsyncResource.bind(() => runOutsideTransactions(async () => callback())));
}
