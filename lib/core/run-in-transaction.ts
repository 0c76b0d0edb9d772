import { INTERNALS } from './api/internals.js';
import type { TransactionRunner } from './api/lock-options.interface.js';
import type { Body, Lock } from './api/lock.interface.js';
import type { LockRequest } from './api/options.js';
import type { LockHandle } from './handles/lock-handle.js';

/** What to do about `transaction: true` if the option `transactions` is missing. */
export const MISSING_TRANSACTIONS_ADVICE =
  'If the application uses @nestjs-cls/transactional or a similar library, set transactions: ' +
  'fromTransactionHost(txHost). Otherwise remove transaction: true, and call fence() in your own transaction: ' +
  'dataSource.transaction(async (manager) => { await fence(manager); … }). Both are in nestjs-locked/transactions.';

/**
 * Runs the body of a call with `transaction: true`.
 *
 * @param transactions Is missing only under a test double.
 */
export async function runInTransaction<T>(
  transactions: TransactionRunner | undefined,
  lock: LockHandle,
  { transaction }: LockRequest,
  body: Body<T>,
): Promise<T> {
  let hasBodyStarted = false;
  const startBody = async (): Promise<T> => {
    hasBodyStarted = true;
    return body(lock);
  };
  if (transactions === undefined) return runWithoutDatabase(lock, startBody);
  try {
    return await transactions.run(lock, startBody, typeof transaction === 'object' ? transaction : {});
  } catch (error) {
    if (!hasBodyStarted) lock.recordFailure(error);
    throw error;
  }
}

/** Stands in for a transaction under a test double. Like a transaction, it fails if the lock is lost. */
export async function runWithoutDatabase<T>(lock: Lock, body: () => Promise<T>): Promise<T> {
  const result = await body();
  if (lock[INTERNALS].loss !== undefined) throw lock[INTERNALS].loss;
  return result;
}
