import { Deferred } from '../deferred.js';

/**
 * An inner transaction that the code ends with `commit()` or `rollback()`. It adapts these calls to a transaction with
 * a callback, which returns `decision`.
 *
 * @internal
 */
export class ManualTransaction {
  private readonly decided = new Deferred<unknown>();
  /** Resolves when the code commits, and rejects when it rolls back. */
  readonly decision = this.decided.promise;
  /** Settles when the transaction has ended. */
  readonly ended: Promise<unknown>;

  /** @param run Runs the transaction with the callback. */
  constructor(run: (transaction: ManualTransaction) => unknown) {
    this.decision.catch(() => undefined);
    this.ended = new Promise((resolve) => resolve(run(this)));
    this.ended.catch(() => undefined);
  }

  /** @throws the reason if the transaction has been rolled back instead. */
  async commit(value?: unknown): Promise<void> {
    this.decided.resolve(value);
    await this.ended;
  }

  /** It never rejects, because it is usually called in a `catch` block, where it would mask an error. */
  async rollback(reason: unknown): Promise<void> {
    this.decided.reject(reason);
    await this.ended.catch(() => undefined);
  }
}
