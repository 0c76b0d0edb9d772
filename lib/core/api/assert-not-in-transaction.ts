import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote } from '../../errors/messages.js';

const refusals = new WeakSet<object>();

/**
 * Refuses a lock that the calling code requests inside an open transaction.
 *
 * @param isInTransaction The option of this name.
 */
export function assertNotInTransaction(isInTransaction: (() => unknown) | undefined, key: string): void {
  const result = isInTransaction?.();
  if (!result) return;
  if (result !== true) throw new LockConfigError('isInTransaction must return true or false, and cannot be async', key);
  const error = new LockConfigError(
    `Lock ${quote(key)} was requested inside an open transaction, so it would be released before the commit. ` +
      'Take the lock before the transaction begins, or leave the transaction first if the lock protects none of its ' +
      'data (see nestjs-locked/docs/transactions.md#locks-inside-a-transaction).',
    key,
  );
  refusals.add(error);
  throw error;
}

/** Returns whether an error is such a refusal. LockModule logs these, because nobody may see a listener's errors. */
export function isRefusal(error: unknown): error is LockConfigError {
  return refusals.has(Object(error));
}
