import { AsyncLocalStorage } from 'node:async_hooks';
import { INTERNALS } from '../../core/api/internals.js';
import type { TransactionOptions, TransactionRunner } from '../../core/api/lock-options.interface.js';
import type { Lock } from '../../core/api/lock.interface.js';

/** Is emptied when its transaction ends, because work that the body has not awaited stays in the async context. */
interface Slot {
  transaction: OpenTransaction | undefined;
}

const storage = new AsyncLocalStorage<readonly Slot[]>();

/**
 * The fenced transaction of a call with `transaction: true`, while its body runs.
 *
 * @internal
 */
export class OpenTransaction {
  private readonly joinedCalls = new Set<Promise<unknown>>();

  /** @param handle The library's object for the transaction, if it hands one out. */
  constructor(
    readonly runner: TransactionRunner,
    readonly lock: Lock,
    readonly options: TransactionOptions,
    readonly handle: unknown,
  ) {}

  /**
   * Returns the transactions whose bodies have started the calling code, the innermost first. The code may have left
   * them by the library's means.
   */
  static listCurrent(): OpenTransaction[] {
    return (storage.getStore() ?? []).flatMap(({ transaction }) => transaction ?? []);
  }

  /**
   * Runs the body, and waits for the calls that have joined it. A call that outlived the transaction would go on
   * without one.
   */
  async run<T>(body: () => Promise<T>): Promise<T> {
    const slot: Slot = { transaction: this };
    const outerSlots = (storage.getStore() ?? []).filter(({ transaction }) => transaction !== undefined);
    try {
      return await storage.run([slot, ...outerSlots], body);
    } finally {
      while (this.joinedCalls.size > 0) await Promise.allSettled(this.joinedCalls);
      slot.transaction = undefined;
    }
  }

  /** Runs the body of a reentrant call in this transaction. */
  async join<T>(body: () => Promise<T>): Promise<T> {
    const call = body();
    this.joinedCalls.add(call);
    try {
      return await call;
    } finally {
      this.joinedCalls.delete(call);
    }
  }

  /** Returns whether `handle` is this transaction, and it has stored the tokens of all keys of the lock. */
  isFencedFor(lock: Lock, handle: unknown): boolean {
    return handle === this.handle && [...lock.fencingTokens].every(([key, token]) => this.hasToken(key, token));
  }

  /** Returns whether the fence of the lock would have to wait in another transaction until this one has ended. */
  blocksFenceOf(lock: Lock): boolean {
    return [...lock.fencingTokens].some(
      ([key, token]) => this.hasToken(key, token) && this.lock[INTERNALS].getMaxHolders(key) === 1,
    );
  }

  private hasToken(key: string, token: bigint): boolean {
    return this.lock.fencingTokens.get(key) === token;
  }
}
