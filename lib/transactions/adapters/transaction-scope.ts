import { AsyncLocalStorage } from 'node:async_hooks';
import { hasMethod } from '../../core/utils/validate-options.js';
import type { TransactionSource } from './current-transaction.js';

interface Entry {
  readonly transaction: unknown;
  isOpen: boolean;
}

const scopesByClient = new WeakMap<object, TransactionScope>();

/**
 * Tracks in which transaction of one client the calling code runs. Most ORMs only pass a transaction to a callback, so
 * an adapter wraps the method that takes the callback. The scope then also sees the transactions that the application
 * opens itself.
 *
 * @internal
 */
export class TransactionScope implements TransactionSource {
  /** The transactions around the calling code, from the outermost to the innermost. */
  private readonly entries = new AsyncLocalStorage<readonly Entry[]>();

  private constructor() {}

  /** Returns the scope of the client. `wrapClient` is called only for a new scope, so a client is wrapped once. */
  static of(client: object, wrapClient: (scope: TransactionScope) => void): TransactionScope {
    let scope = scopesByClient.get(client);
    if (scope === undefined) {
      scope = new TransactionScope();
      wrapClient(scope);
      scopesByClient.set(client, scope);
    }
    return scope;
  }

  get current(): unknown {
    return this.entries.getStore()?.findLast(({ isOpen }) => isOpen)?.transaction;
  }

  /**
   * Wraps a method of this object that takes a callback and calls it with a transaction. The callback then runs in the
   * scope. All other arguments, `this` and the result are passed on.
   */
  track(target: object, method: string): void {
    wrapOwnMethod(target, method, (call, args) => call(this.trackCallbacks(args)));
  }

  /** Returns the arguments of a call, in which each function is replaced with one that runs in the scope. */
  trackCallbacks(args: readonly unknown[]): unknown[] {
    return args.map((arg) =>
      typeof arg === 'function' ? (...values: unknown[]) => this.run(values[0], () => arg(...values)) : arg,
    );
  }

  /**
   * Runs the callback of a transaction. The transaction counts as open until the callback has settled, so code that the
   * callback started and did not await is outside it afterwards.
   */
  private run(transaction: unknown, callback: () => unknown): unknown {
    const entry: Entry = { transaction, isOpen: true };
    const close = (): void => void (entry.isOpen = false);
    const outerEntries = this.entries.getStore()?.filter(({ isOpen }) => isOpen) ?? [];
    return this.entries.run([...outerEntries, entry], () => {
      let result: unknown;
      try {
        result = callback();
      } finally {
        if (!hasMethod(result, 'then')) close();
      }
      // Any other result is passed on as it is, because Knex commits by itself only if the callback returns a promise.
      return entry.isOpen ? Promise.resolve(result).finally(close) : result;
    });
  }
}

/**
 * Replaces a method of this object, and leaves its class alone. `wrapper` gets a function that calls the original
 * method with the same `this`, and the arguments of the call.
 *
 * @internal
 */
export function wrapOwnMethod(
  target: object,
  method: string,
  wrapper: (call: (args: readonly unknown[]) => unknown, args: readonly unknown[]) => unknown,
): void {
  const original = Reflect.get(target, method);
  Object.defineProperty(target, method, {
    configurable: true,
    writable: true,
    enumerable: Object.prototype.propertyIsEnumerable.call(target, method),
    value(this: unknown, ...args: unknown[]): unknown {
      return wrapper((values) => Reflect.apply(original, this, values), args);
    },
  });
}
