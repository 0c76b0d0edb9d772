import { INTERNALS } from '../../core/api/internals.js';
import type { TransactionOptions, TransactionRunner } from '../../core/api/lock-options.interface.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote } from '../../errors/messages.js';
import type { OptionRules } from '../../utils/validate-options.js';
import { confirmLock } from './confirm-lock.js';
import { Deferred } from './deferred.js';
import { OpenTransaction } from './open-transaction.js';
import { createRefusal } from './refusal.js';
import type { TransactionHostLike } from './transaction-host.interface.js';

/** The options that apply to transactions in any database. */
export interface TransactionRunnerOptions {
  /**
   * What happens if code requests a lock inside an open transaction. The lock would be released before the commit, so
   * the next holder would read stale data. A call with `transaction: true` fails in that case regardless of this
   * option. Default: `'error'`.
   * - `'error'`: the call fails with LockConfigError, which LockModule also logs.
   * - `'warn'`: the call gets the lock, and the first such call emits a process warning.
   * - `'allow'`: the call gets the lock.
   */
  readonly insideTransaction?: 'error' | 'warn' | 'allow' | undefined;
}

/** @internal */
export const RUNNER_OPTION_RULES: OptionRules<TransactionRunnerOptions> = {
  insideTransaction: [
    "'error', 'warn' or 'allow'",
    (value) => value === 'error' || value === 'warn' || value === 'allow',
  ],
};

/**
 * A call that needs a new transaction.
 *
 * @internal
 */
export interface LockedCall<T> {
  readonly lock: Lock;
  readonly body: () => Promise<T>;
  readonly options: TransactionOptions;
}

const ADVICE_FOR_LISTENERS =
  'If an event listener or work that nobody awaits has called this code, emit the event or start the work in the ' +
  'caller of the transaction. Or leave the transaction where it is started: txHost.withoutTransaction(async () => …) ' +
  'with @nestjs-cls/transactional, or runOnTransactionCommit(() => …) with typeorm-transactional.';

/**
 * Decides for any database which calls may request a lock inside a transaction, and which calls join it. A subclass
 * fences the transaction. Neither sees a query of the body.
 *
 * @internal
 */
export abstract class BaseTransactionRunner implements TransactionRunner {
  private readonly insideTransaction: 'error' | 'warn' | 'allow';
  private hasWarned = false;

  constructor(
    protected readonly host: TransactionHostLike,
    { insideTransaction = 'error' }: TransactionRunnerOptions,
  ) {
    this.insideTransaction = insideTransaction;
  }

  assertNotInTransaction(key: string): void {
    const { insideTransaction } = this;
    if (insideTransaction === 'allow' || this.hasWarned || !this.isActive()) return;
    const message = describeLockInsideTransaction(key, this.getOwnTransactions()[0]?.lock.key);
    if (insideTransaction === 'error') throw createRefusal(message, key);
    this.hasWarned = true;
    process.emitWarning(message, 'LockTransactionWarning');
  }

  async run<T>(lock: Lock, body: () => Promise<T>, options: TransactionOptions = {}): Promise<T> {
    const outerTransactions = this.getOwnTransactions();
    if (this.isActive()) {
      const [outer] = outerTransactions;
      // Equal tokens are not enough. Another caller that shares the claim has the same token, but its lock is no part
      // of the outer one.
      if (!lock[INTERNALS].isReentered || !outer?.isFencedFor(lock, this.host.tx)) throw createUnfencedError(lock);
      assertSameOptions(outer, lock, options);
      return outer.join(body);
    }
    if (outerTransactions.some((outer) => outer.blocksFenceOf(lock))) {
      throw createRefusal(
        `Lock ${quote(lock.key)} with transaction: true has left the transaction of its caller, whose fence would ` +
          "block a second one. Stay in that transaction, or set reentrant: 'wait' and do not await this call.",
        lock.key,
      );
    }
    return this.runUntilLost({ lock, body, options });
  }

  /** Runs the body in a new transaction, with `runInTransaction`. */
  protected abstract runFenced<T>(call: LockedCall<T>): Promise<T>;

  /** Opens one transaction, runs the fence and the body in it, and lets it commit if the lock is still held. */
  protected runInTransaction<T>(
    { lock, body, options }: LockedCall<T>,
    libraryOptions: object,
    fence: { enter(): Promise<void>; check?(): Promise<void> },
  ): Promise<T> {
    return this.host.withTransaction(libraryOptions, async () => {
      if (!this.isActive()) throw createNoTransactionError(lock);
      await fence.enter();
      if (lock[INTERNALS].loss !== undefined) throw lock[INTERNALS].loss;
      const result = await new OpenTransaction(this, lock, options, this.host.tx).run(body);
      await fence.check?.();
      await confirmLock(lock);
      return result;
    });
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
    return Promise.race([this.runFenced({ ...call, body }), lost.promise]).finally(stopListening);
  }

  private isActive(): boolean {
    // The mock of a test may return any value.
    return this.host.isTransactionActive() === true;
  }

  private getOwnTransactions(): OpenTransaction[] {
    return OpenTransaction.listCurrent().filter(({ runner }) => runner === this);
  }
}

/**
 * Creates the error for a library that was asked for a transaction, and has run the callback without one.
 *
 * @internal
 */
export function createNoTransactionError({ key }: Lock): LockConfigError {
  return new LockConfigError(
    `Lock ${quote(key)} has transaction: true, but the library in the option transactions has opened no transaction. ` +
      'Check that its transactions are enabled, and that all of its functions use the same database.',
    key,
  );
}

/**
 * Fails if a call has set an option that is not among the supported ones.
 *
 * @param subject What runs the transaction, for the message.
 * @internal
 */
export function assertSupportedOptions(
  { lock: { key }, options }: LockedCall<unknown>,
  supported: readonly string[],
  subject: string,
): void {
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || supported.includes(name)) continue;
    throw new LockConfigError(`Lock ${quote(key)}: ${subject} has no transaction option ${name}. Remove it.`, key);
  }
}

function createUnfencedError({ key }: Lock): LockConfigError {
  return createRefusal(
    `Lock ${quote(key)} with transaction: true was requested inside an open transaction ` +
      'that does not begin with its fencing token, so the database could not reject a stale write. ' +
      'Lock this key in the method that opens the transaction: ' +
      `set transaction: true in its @Locked, and remove @Transactional(). ${ADVICE_FOR_LISTENERS}`,
    key,
  );
}

function assertSameOptions(outer: OpenTransaction, { key }: Lock, options: TransactionOptions): void {
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || value === Reflect.get(outer.options, name)) continue;
    throw new LockConfigError(
      `Lock ${quote(key)} joins the transaction of its caller, so it cannot change ${name}. ` +
        `Set the same value on the outer lock ${quote(outer.lock.key)}.`,
      key,
    );
  }
}

/** @param outerKey The lock of the open transaction, or undefined if the application has opened it itself. */
function describeLockInsideTransaction(key: string, outerKey: string | undefined): string {
  const advice =
    outerKey === undefined
      ? 'Request it before the transaction begins: replace @Transactional() with the lock option transaction: true, ' +
        'and put LockInterceptor before an interceptor that opens transactions.'
      : `If the method of the outer lock ${quote(outerKey)} awaits this call, add this key to its keys, and set ` +
        'reentrant: true here. ' +
        'If one of the keys is reserved, use one runWithReservation call instead, with the others in additionalKeys.';
  return (
    `Lock ${quote(key)} was requested inside an open transaction, so it would be released before the commit, ` +
    `and the next holder would read old data. ${advice} ${ADVICE_FOR_LISTENERS}`
  );
}
