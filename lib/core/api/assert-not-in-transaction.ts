import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote } from '../../errors/messages.js';

const BEFORE_WAIT =
  'so it would be released before the commit. Take the lock before the transaction begins, or leave the transaction ' +
  'first if the lock protects none of its data';
const AFTER_WAIT =
  'which the call still sees after its wait, so its writes could be lost. Before the event or the locked call, leave ' +
  'the transaction, for example with txHost.withoutTransaction() of nestjs-cls';

const refusals = new WeakSet<object>();

/**
 * Refuses a lock that the calling code requests inside an open transaction.
 *
 * @param isInTransaction The option of this name.
 * @param hasWaited Whether the call has waited for a key of its emitter or caller.
 */
export function assertNotInTransaction(
  isInTransaction: (() => unknown) | undefined,
  key: string,
  hasWaited = false,
): void {
  const result = isInTransaction?.();
  if (!result) return;
  if (result !== true) throw new LockConfigError('isInTransaction must return true or false, and cannot be async', key);
  const error = new LockConfigError(
    `Lock ${quote(key)} was requested inside an open transaction, ${hasWaited ? AFTER_WAIT : BEFORE_WAIT} ` +
      '(see nestjs-locked/docs/transactions.md#locks-inside-a-transaction).',
    key,
  );
  refusals.add(error);
  throw error;
}

/** Returns whether an error is such a refusal. LockModule logs these, because nobody may see a listener's errors. */
export function isRefusal(error: unknown): error is LockConfigError {
  return refusals.has(Object(error));
}
