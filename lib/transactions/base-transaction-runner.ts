import { AsyncLocalStorage } from 'node:async_hooks';
import { INTERNALS } from '../core/internals.js';
import type { Lock } from '../core/lock.interface.js';
import type { TransactionRunner } from '../core/lock-options.interface.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { quote } from '../errors/messages.js';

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

const ADVICE_FOR_LISTENERS = 'If an event has called this code, emit the event after the commit.';

/**
 * Implements the rules that apply to transactions in any database: which calls may request a lock inside a transaction,
 * which calls join it, and when it is retried. A subclass opens and fences the transaction.
 */
export abstract class BaseTransactionRunner implements TransactionRunner {
  private readonly retries: number;
  private readonly insideTransaction: 'error' | 'warn' | 'allow';
  private hasWarned = false;
  /**
   * The fencing tokens of the enclosing transaction, by key. A nested call for these keys joins that transaction. The
   * map is cleared when the body ends, because code that the body did not await may still be running.
   */
  private readonly transactionTokens = new AsyncLocalStorage<Map<string, bigint>>();

  constructor({ retries = 0, insideTransaction = 'error' }: TransactionRunnerOptions) {
    assertOption('retries', Number.isInteger(retries) && retries >= 0, 'a whole number');
    assertOption(
      'insideTransaction',
      ['error', 'warn', 'allow'].includes(insideTransaction),
      "'error', 'warn' or 'allow'",
    );
    this.retries = retries;
    this.insideTransaction = insideTransaction;
  }

  assertNotInTransaction(key: string): void {
    const { insideTransaction } = this;
    if (insideTransaction === 'allow' || this.hasWarned || !this.isActive()) return;
    const message =
      `Lock ${quote(key)} was requested inside an open transaction, so it would be released before the commit, ` +
      'and the next holder would read old data. Request it before the transaction begins: ' +
      'put @Locked above @Transactional(), and LockInterceptor before an interceptor that opens transactions. ' +
      'Or let the outer @Locked with transaction: true lock this key too, and set reentrant: true here. ' +
      ADVICE_FOR_LISTENERS;
    if (insideTransaction === 'error') throw new LockConfigError(message, key);
    this.hasWarned = true;
    process.emitWarning(message, 'LockTransactionWarning');
  }

  async run<T>(lock: Lock, body: () => Promise<T>): Promise<T> {
    if (this.canJoinTransaction(lock)) return body();
    if (this.isActive()) {
      throw new LockConfigError(
        `Lock ${quote(lock.key)} with transaction: true was requested inside an open transaction ` +
          'that does not begin with its fencing token, so the database could not reject a stale write. ' +
          'Lock this key in the method that opens the transaction: ' +
          `set transaction: true in its @Locked, and remove @Transactional(). ${ADVICE_FOR_LISTENERS}`,
        lock.key,
      );
    }
    return this.runInNewTransaction(lock, body);
  }

  /**
   * Returns whether the calling code is inside an open transaction.
   *
   * @internal
   */
  protected abstract isActive(): boolean;

  /**
   * Opens a transaction and fences it. In that transaction, it calls `runBody`, and `confirmLock` as the last step.
   *
   * @internal
   */
  protected abstract runInNewTransaction<T>(lock: Lock, body: () => Promise<T>): Promise<T>;

  /**
   * Runs the body in a transaction that has stored the tokens of the lock, so that reentrant calls can join it.
   *
   * @internal
   */
  protected runBody<T>(lock: Lock, body: () => Promise<T>): Promise<T> {
    const tokens = new Map(lock.fencingTokens);
    return this.transactionTokens.run(tokens, body).finally(() => tokens.clear());
  }

  /**
   * Fails with LockLostError if the lock is no longer held.
   *
   * @internal
   */
  protected async confirmLock(lock: Lock): Promise<void> {
    // A clock jump makes `held` false until the next renewal. Renew the lock first, so that a clock jump alone causes
    // no rollback.
    if (!lock.held) await lock[INTERNALS].renewAndWait();
    lock.assertHeld();
  }

  /**
   * Runs `attempt`, and repeats it after a conflict as often as the `retries` option allows.
   *
   * @internal
   */
  protected async retryOnConflict<T>(attempt: () => Promise<T>, isConflict: (error: unknown) => boolean): Promise<T> {
    for (let retriesLeft = this.retries; ; retriesLeft -= 1) {
      try {
        return await attempt();
      } catch (error) {
        if (retriesLeft <= 0 || !isConflict(error)) throw error;
      }
    }
  }

  /** Returns whether the enclosing transaction is already fenced with this lock, so that the body can join it. */
  private canJoinTransaction(lock: Lock): boolean {
    const storedTokens = this.transactionTokens.getStore();
    // Equal tokens are not enough. Another caller that shares the claim has the same token, but the transaction does
    // not wait for that caller.
    return (
      lock[INTERNALS].isReentered && [...lock.fencingTokens].every(([key, token]) => storedTokens?.get(key) === token)
    );
  }
}

/**
 * Fails with LockConfigError if an option of FencedTransactions or of an adapter is invalid.
 *
 * @internal
 */
export function assertOption(name: string, isValid: boolean, expected: string): void {
  if (!isValid) throw new LockConfigError(`transactions: ${name} must be ${expected}`);
}
