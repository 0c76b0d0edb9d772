import type { TransactionOptions } from '../../core/api/lock-options.interface.js';
import { ProviderMap } from '../../utils/provider-map.js';
import { hasMethod } from '../../utils/validate-options.js';
import { ConnectionBudget } from './connection-budget.js';
import { REFUSALS } from './refusals.js';
import { getTransactionContexts, runInTransactionContext } from './transaction-context.js';
import type { Begin, Requirements, TransactionScope } from './transaction-scope.js';

/**
 * A call of a method of the ORM that a hook has intercepted.
 *
 * @internal
 */
export interface OrmCall<Handle> extends Requirements {
  /** The transaction whose ORM object the code has used. It is undefined for a call through the plain client. */
  readonly bound?: TransactionScope<Handle> | undefined;
}

/**
 * A call of the ORM's method that runs a callback in a transaction.
 *
 * @internal
 */
export interface TransactionCall<Handle> extends OrmCall<Handle> {
  /** Calls the original method with another callback. The options replace those of the caller. */
  readonly begin: (callback: (handle: Handle) => unknown, options: TransactionOptions) => PromiseLike<unknown>;
  /** Returns a function that opens a savepoint in this transaction, or undefined if the ORM has no savepoints. */
  readonly getSavepoint: (handle: Handle) => Begin<Handle> | undefined;
  /** Calls the caller's callback. `scope` is undefined if the transaction is the application's own. */
  readonly body: (handle: Handle, scope?: TransactionScope<Handle>) => unknown;
  /** The time after which the ORM would end this transaction without waiting for the callback, if it does that. */
  readonly timeoutMs?: number | undefined;
  /** Default: `'callback'`. */
  readonly kind?: 'callback' | 'batch';
}

/**
 * The limit for a query of `withoutTransaction` while an earlier one is overdue, which means that the pool is probably
 * exhausted. With the usual limit, each ten calls of a backlog would stop the pool for another 20 seconds.
 */
const EXHAUSTED_POOL_WAIT_MS = 500;

/** Handles the transaction that the client is asked for, in place of the ORM. */
type Interceptor<Handle> = (call: TransactionCall<Handle>) => Promise<unknown>;

/** The contexts of transaction-context.ts, with the types of one ORM. */
type Context<Handle> = { readonly client: object } & (
  | { readonly kind: 'member' | 'listener' | 'suspended'; readonly transaction: TransactionScope<Handle> }
  | { readonly kind: 'application'; readonly isOpen: () => boolean; readonly getHandle: () => Handle | undefined }
  // The list of interceptors has one entry, until a transaction has used it.
  | { readonly kind: 'orm'; readonly interceptors?: Interceptor<Handle>[] }
);

/**
 * Decides by the async context which transaction a call of one database client belongs to. The hooks of an adapter pass
 * each query and each transaction of the client to its router. A call that has nothing to do with a locked transaction
 * is made at once, and returns the ORM's own result.
 *
 * @internal
 */
export class TransactionRouter<Handle> {
  readonly connections = new ConnectionBudget();
  private readonly hooked = new ProviderMap<true>();
  /** How many queries of `withoutTransaction` are still waiting although their time limit has passed. */
  private overdueQueries = 0;

  /** Whether the calling code was started by a locked transaction, even if that transaction has ended. */
  get isRouting(): boolean {
    const context = this.getContext();
    return context !== undefined && 'transaction' in context;
  }

  /** Whether the calling code is a listener of a locked transaction. */
  get isListening(): boolean {
    return this.getContext()?.kind === 'listener';
  }

  /** Whether the caller is the ORM itself, which works for a locked transaction. */
  get isOrmCalling(): boolean {
    return this.getContext()?.kind === 'orm';
  }

  /** Whether the next transaction of the calling code is a locked one. See `intercept`. */
  get isIntercepting(): boolean {
    const context = this.getContext();
    return context?.kind === 'orm' && context.interceptors !== undefined;
  }

  /** The transaction that the calling code is a member of, which may have ended. */
  get scope(): TransactionScope<Handle> | undefined {
    const context = this.getContext();
    return context?.kind === 'member' ? context.transaction : undefined;
  }

  /** The innermost open transaction of the calling code, whether it is locked or the application's own. */
  get handle(): Handle | undefined {
    const context = this.getContext();
    if (context?.kind === 'application') return context.getHandle();
    return [this.scope, this.scope?.root].find((scope) => scope?.isOpen)?.handle;
  }

  /** Records that the calling code needs the lock of a key, if an open transaction may be waiting for that code. */
  dependOn(key: string): void {
    const context = this.getContext();
    if (context?.kind !== 'member' && context?.kind !== 'suspended') return;
    if (context.transaction.root.isOpen) context.transaction.settings.slot?.dependOn(key);
  }

  /** Returns true the first time that it is called with an object, so that the object is hooked once. */
  shouldHook(target: object): boolean {
    if (this.hooked.has(target)) return false;
    this.hooked.set(target, true);
    return true;
  }

  /** Routes a statement. `send` must send it in the given transaction, and `fallback` makes the original call. */
  query(
    call: OrmCall<Handle>,
    send: (handle: Handle, scope: TransactionScope<Handle>) => unknown,
    fallback: () => unknown,
  ): unknown {
    return this.route(call, (scope) => scope.send((handle) => send(handle, scope), call.sql), fallback);
  }

  /**
   * Routes a call of the ORM that may send several statements. The commit waits for the call, and if the call fails
   * after a write, the transaction fails too.
   */
  operation(call: OrmCall<Handle>, run: (handle: Handle) => unknown, fallback: () => unknown): unknown {
    // For other code, it is enough that each statement is routed.
    if ((call.bound ?? this.scope) === undefined) return fallback();
    return this.route(call, (scope) => scope.runInner('operation', undefined, ({ handle }) => run(handle)), fallback);
  }

  /** Routes a call that sends no statement in a transaction. `proceed` is called unless the call is refused. */
  guard(call: OrmCall<Handle>, proceed: () => unknown): unknown {
    return this.route(call, () => proceed(), proceed);
  }

  /** Routes a transaction. It is the locked one that is being opened, an inner one, or the application's own. */
  transaction(call: TransactionCall<Handle>): unknown {
    const context = this.getContext();
    const interceptor = context?.kind === 'orm' ? context.interceptors?.pop() : undefined;
    if (interceptor !== undefined) return interceptor(call);
    const body = (scope: TransactionScope<Handle>): unknown => call.body(scope.handle, scope);
    return this.route(
      call,
      (scope) => scope.runInner(call.kind ?? 'callback', call.getSavepoint(scope.handle), body),
      () => call.begin((handle) => this.runUntilSettled(handle, () => call.body(handle)), {}),
    );
  }

  /** Runs `open`, and passes the transaction that it asks the client for to `interceptor`. */
  intercept<T>(interceptor: Interceptor<Handle>, open: () => T): T {
    const context: Context<Handle> = { client: this, kind: 'orm', interceptors: [interceptor] };
    return runInTransactionContext(context, open);
  }

  /** Calls `join` with the open transaction that the call belongs to, or `fallback` if there is none. */
  route<T>(
    call: OrmCall<Handle>,
    join: (scope: TransactionScope<Handle>) => T,
    fallback: () => T,
  ): T | Promise<Awaited<T>>;
  route(call: OrmCall<Handle>, join: (scope: TransactionScope<Handle>) => unknown, fallback: () => unknown): unknown {
    const context = this.getContext();
    if (context?.kind === 'orm') return fallback();
    const { bound } = call;
    const own = context?.kind === 'member' ? context.transaction : undefined;
    // The object of an outer transaction may be used inside an inner one.
    const scope = bound === undefined || own?.isWithin(bound) ? own : bound;
    if (scope === undefined) {
      if (context?.kind === 'listener') return context.transaction.waitForEnd().then(fallback);
      if (context?.kind !== 'suspended') return fallback();
      const result = context.transaction.borrowConnection(fallback, (error) => Promise.reject(error));
      void this.limitWait(context.transaction, result);
      return result;
    }
    const joinIfAllowed = (target: TransactionScope<Handle>): unknown => {
      target.assertAllowed(call);
      return join(target);
    };
    return scope.route(bound, joinIfAllowed, fallback);
  }

  /**
   * Runs code in a transaction that the application has opened, so that a lock inside of it can be refused.
   *
   * @param getOwnHandle Returns undefined when that transaction has ended.
   */
  runInApplicationTransaction<T>(getOwnHandle: () => Handle | undefined, callback: () => T): T {
    const outer = this.getContext();
    const getOuterHandle = outer?.kind === 'application' && outer.isOpen() ? outer.getHandle : undefined;
    const getHandle = (): Handle | undefined => getOwnHandle() ?? getOuterHandle?.();
    const isOpen = (): boolean => getHandle() !== undefined;
    const context: Context<Handle> = { client: this, kind: 'application', getHandle, isOpen };
    return runInTransactionContext(context, callback);
  }

  /** Runs the callback of an application's transaction, which counts as open until the callback has settled. */
  private runUntilSettled(handle: Handle, callback: () => unknown): unknown {
    let openHandle: Handle | undefined = handle;
    const close = (): void => void (openHandle = undefined);
    const run = (): unknown => {
      let result: unknown;
      try {
        result = callback();
      } finally {
        if (!hasMethod(result, 'then')) close();
      }
      // Any other result is passed on as it is, because Knex commits by itself only if the callback returns a promise.
      return openHandle === undefined ? result : Promise.resolve(result).finally(close);
    };
    return this.runInApplicationTransaction(() => openHandle, run);
  }

  /**
   * Limits the wait for a query of `withoutTransaction`, for what `ConnectionBudget` cannot see. If the transaction
   * stays idle, it probably waits for the query. It may hold a row that the query needs, or for which other code waits
   * with the last connections. It is then rolled back.
   */
  private async limitWait(scope: TransactionScope<Handle>, query: unknown): Promise<void> {
    const settled = Promise.allSettled([query]);
    if (!(await scope.staysIdleBefore(settled, this.overdueQueries > 0 ? EXHAUSTED_POOL_WAIT_MS : undefined))) return;
    scope.refuse(REFUSALS.suspendedTimeout);
    this.overdueQueries += 1;
    await settled;
    this.overdueQueries -= 1;
  }

  private getContext(): Context<Handle> | undefined {
    // Only this router and its scopes create contexts with this client.
    const context = getTransactionContexts().find((each): each is Context<Handle> => each.client === this);
    // The package that has opened a transaction may run its own hooks in that context later.
    return context?.kind === 'orm' && context.interceptors?.length === 0 ? undefined : context;
  }
}
