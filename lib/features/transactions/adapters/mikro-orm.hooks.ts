/*
 * Makes the queries of MikroORM join. Tested with versions 6.6 and 7.2.
 *
 * | Name                                          | Used for                                                       |
 * | --------------------------------------------- | -------------------------------------------------------------- |
 * | `execute` of a connection                     | sending a query in the transaction, also one for a replica     |
 * | `transactional` of a connection               | the locked transaction, savepoints, the application's own      |
 * | `begin`, `commit`, `rollback` of a connection | refusing manual transactions                                   |
 * | `getKnex` or `getClient` of a connection      | hooking the query builder that the EntityManager hands out     |
 * | `EntityManager.transactional`                 | refusing independent transactions, and leaving the context     |
 * | `EntityManager.flush`                         | failing the transaction if a flush fails                       |
 * | `EventManager.getSubscribers`                 | unlinking an ended transaction from the one before it          |
 * | `driver.convertException`                     | keeping the class of our errors                                |
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { LockConfigError } from '../../../errors/lock-config.error.js';
import { isLockError } from '../../../errors/lock.error.js';
import { hasMethod } from '../../../utils/validate-options.js';
import { setTransactionSource } from '../current-transaction.js';
import { REFUSALS } from '../refusals.js';
import { type OrmCall, TransactionRouter } from '../transaction-router.js';
import type { Leave, TransactionScope } from '../transaction-scope.js';
import { hookKnex, type Knex } from './knex.hooks.js';
import { bindKyselyTransaction, hookKysely, type Kysely } from './kysely.hooks.js';
import { type CallOriginal, wrapClassMethod, wrapOwnMethod } from './wrap-own-method.js';

/**
 * A transaction of Knex in MikroORM 6, or of Kysely in MikroORM 7.
 *
 * @internal
 */
export interface Transaction {
  isCompleted?(): boolean;
  readonly isCommitted?: boolean;
  readonly isRolledBack?: boolean;
}

interface Connection {
  getKnex?(): Knex;
  execute(...args: readonly unknown[]): Promise<unknown>;
  transactional(body: (transaction: Transaction) => Promise<unknown>, options: object): Promise<unknown>;
}

interface TransactionOptions {
  readonly ctx?: object | undefined;
  readonly isolationLevel?: unknown;
  readonly propagation?: string;
}

/** @internal */
export interface EntityManager {
  readonly config: { get(name: string): unknown };
  transactional(body: () => Promise<unknown>, options: TransactionOptions & { clear: boolean }): Promise<unknown>;
  getTransactionContext(): Transaction | undefined;
  getContext(validate: boolean): EntityManager;
  resetTransactionContext(): void;
  getEventManager(): { getSubscribers(): Set<{ afterFlush?: () => void }> };
  clear(): void;
  getPlatform(): object;
  getDriver(): { readonly replicas?: readonly Connection[] };
  getConnection(type: 'write'): Connection;
}

const ignoreFlush = (): void => undefined;

const hooksByDriver = new WeakMap<object, MikroOrmHooks>();

/** @internal */
export class MikroOrmHooks {
  readonly router = new TransactionRouter<Transaction>();
  /** The locked transaction that each transaction or savepoint of MikroORM belongs to. */
  private readonly roots = new WeakMap<object, TransactionScope<Transaction>>();
  private readonly primary: Connection;

  private constructor(private readonly em: EntityManager) {
    const driver = em.getDriver();
    this.primary = em.getConnection('write');
    for (const connection of [this.primary, ...(driver.replicas ?? [])]) this.hookConnection(connection);
    wrapOwnMethod(driver, 'convertException', (call, [error]) => (isLockError(error) ? error : call()));
    // These hooks are in the class, because each fork needs them.
    wrapClassMethod<EntityManager>(em, 'transactional', (call, [, options], self) => {
      const hooks = hooksByDriver.get(self.getDriver());
      return hooks?.router.scope === undefined ? call() : hooks.routeTransactional(call, self, Object(options));
    });
    wrapClassMethod<EntityManager>(em, 'flush', (call, _args, self) => {
      const hooks = hooksByDriver.get(self.getDriver());
      return hooks?.router.scope === undefined ? call() : hooks.routeFlush(call, self);
    });
  }

  /** Hooks the ORM of an EntityManager once. */
  static of(em: EntityManager): MikroOrmHooks {
    const hooks = hooksByDriver.get(em.getDriver()) ?? new MikroOrmHooks(em);
    hooksByDriver.set(em.getDriver(), hooks);
    setTransactionSource(em, () => hooks.router.handle && em.getContext(false));
    return hooks;
  }

  /** Runs `body` in a new transaction, with an empty identity map. */
  async transactional(body: () => Promise<unknown>): Promise<unknown> {
    const getSubscribers = (em: EntityManager) => em.getEventManager().getSubscribers();
    const inherited = new Set(getSubscribers(this.em.getContext(false)));
    let own: EntityManager | undefined;
    let added: { afterFlush?: () => void }[] = [];
    const run = (): Promise<unknown> => {
      own = this.em.getContext(false);
      added = [...getSubscribers(own)].filter((subscriber) => !inherited.has(subscriber));
      return body();
    };
    try {
      // Without `requires_new`, un-awaited code from a finished transaction would try to create a savepoint in it.
      return await this.em.transactional(run, { clear: true, propagation: 'requires_new' });
    } catch (error) {
      // A timer or a socket may use this EntityManager later, and would flush the changes of the failed method.
      own?.clear();
      throw error;
    } finally {
      // MikroORM has added a subscriber that updates the parent. If the method schedules itself, these subscribers
      // would keep the EntityManagers of all rounds alive.
      for (const subscriber of added) {
        subscriber.afterFlush = ignoreFlush;
        if (own !== undefined) getSubscribers(own).delete(subscriber);
      }
    }
  }

  /**
   * Runs `callback` with an EntityManager that has no transaction. After the commit, that is the one of the method.
   * Before, it is a new one, because a flush would save the changes of the method. Only `transactional` can create the
   * context for a new one, so it is called, and stopped before the transaction begins.
   */
  readonly leave: Leave = (callback, isCommitted) => {
    if (isCommitted) return this.runAfterTransaction(this.em, callback);
    let runOutside: (<T>(inner: () => T) => T) | undefined;
    const stop = async (): Promise<void> => void (runOutside = AsyncLocalStorage.snapshot());
    this.router.intercept(stop, () => this.em.transactional(stop, { clear: true }).catch(() => undefined));
    if (runOutside === undefined)
      throw new LockConfigError('MikroORM cannot leave a transaction that has the option ignoreNestedTransactions.');
    return runOutside(callback);
  };

  /** An EntityManager keeps its transaction for ever, and would not open a new one for a flush. */
  private runAfterTransaction<T>(em: EntityManager, callback: () => T): T {
    if (this.roots.has(Object(em.getTransactionContext()))) em.resetTransactionContext();
    return callback();
  }

  /**
   * A flush in the transaction has no savepoint, unlike that of a fork, so its failure fails the transaction. Whether
   * it has written is not known, because MikroORM may run it in the async context of an earlier flush.
   */
  private routeFlush(call: CallOriginal, em: EntityManager): unknown {
    const flush = async (scope: TransactionScope<Transaction>): Promise<unknown> => {
      try {
        return await call();
      } catch (error) {
        if (em.getTransactionContext() !== undefined) scope.abortAfterInnerFailure(error);
        throw error;
      }
    };
    return this.router.route(
      {},
      (scope) => scope.runInner('operation', undefined, () => flush(scope)),
      () => this.runAfterTransaction(em, call),
    );
  }

  private routeTransactional(call: CallOriginal, em: EntityManager, options: TransactionOptions): unknown {
    const { propagation, isolationLevel } = options;
    const isIndependent = propagation === 'requires_new' || propagation === 'not_supported';
    return this.router.route(
      { refusal: isIndependent ? REFUSALS.independent : undefined, isolationLevel },
      () => call(),
      () => this.runAfterTransaction(em, call),
    );
  }

  private hookConnection(connection: Connection): void {
    const { router } = this;
    wrapOwnMethod(connection, 'execute', (call, args) => {
      const [sql, parameters, method, context, ...rest] = args;
      if (context === undefined && !router.isRouting) return call();
      const withContext = (used: unknown): unknown[] => [sql, parameters, method, used, ...rest];
      return router.query(
        { ...this.describeCall(context), sql },
        (transaction) => this.primary.execute(...withContext(transaction)),
        () => call(withContext(this.dropEndedContext(context))),
      );
    });
    wrapOwnMethod(connection, 'transactional', (call, [callback, options]) =>
      typeof callback === 'function' ? this.routeTransaction(call, (each) => callback(each), Object(options)) : call(),
    );
    // MikroORM 6 has the first method, and MikroORM 7 the second. Both create their result when they connect.
    wrapOwnMethod(connection, hasMethod(connection, 'getKnex') ? 'getKnex' : 'getClient', (call) => {
      const builder: object = Object(call());
      if (router.shouldHook(builder)) this.hookQueryBuilder(builder);
      return builder;
    });
    wrapOwnMethod(connection, 'begin', (call) => router.guard({ refusal: REFUSALS.manual }, call));
    for (const method of ['commit', 'rollback']) {
      wrapOwnMethod(connection, method, (call, [context]) =>
        router.guard({ bound: this.roots.get(Object(context)), refusal: REFUSALS.endedByCode }, call),
      );
    }
  }

  private routeTransaction(
    call: CallOriginal,
    callback: (transaction: Transaction) => unknown,
    options: TransactionOptions,
  ): unknown {
    return this.router.transaction({
      ...this.describeCall(options.ctx),
      isolationLevel: options.isolationLevel,
      // The implicit transaction of a flush has no propagation.
      kind: options.propagation === undefined ? 'batch' : 'callback',
      begin: async (body, { isolationLevel }) => {
        const level = isolationLevel?.toLowerCase() ?? options.isolationLevel;
        return call([body, { ...options, isolationLevel: level, ctx: this.dropEndedContext(options.ctx) }]);
      },
      // Subscribers get no events, because they would take the end of the savepoint for a commit.
      getSavepoint: (ctx) => async (body) => call([body, { ...options, ctx, eventBroadcaster: undefined }]),
      body: (transaction, scope) => {
        if (scope !== undefined) this.bind(transaction, scope);
        return callback(transaction);
      },
    });
  }

  private bind(transaction: Transaction, scope: TransactionScope<Transaction>): void {
    this.roots.set(transaction, scope.root);
    this.hookQueryBuilder(transaction, scope);
  }

  /** Hooks an instance of Knex or Kysely, or with `scope` one of its transactions. */
  private hookQueryBuilder(builder: object, scope?: TransactionScope<Transaction>): void {
    // All transactions of one ORM are of the same kind as its query builder.
    const [router, bound]: unknown[] = [this.router, scope];
    if (!hasMethod(builder, 'getExecutor')) {
      hookKnex(router as TransactionRouter<Knex>, builder as Knex, bound as TransactionScope<Knex> | undefined);
    } else if (bound === undefined) {
      hookKysely(router as TransactionRouter<Kysely>, builder as Kysely);
    } else {
      bindKyselyTransaction(
        router as TransactionRouter<Kysely>,
        builder as Kysely,
        (bound as TransactionScope<Kysely>).root,
      );
    }
  }

  /**
   * An EntityManager keeps its transaction for ever, so code that the method has started passes it without meaning to.
   * Only other code uses it as a transaction object.
   */
  private describeCall(context: unknown): OrmCall<Transaction> {
    if (context === undefined || context === null) return {};
    const root = this.roots.get(context);
    if (root === undefined) return { refusal: REFUSALS.otherConnection };
    return this.router.isRouting ? {} : { bound: root };
  }

  private dropEndedContext(context: unknown): unknown {
    return this.router.isRouting && this.roots.has(Object(context)) ? undefined : context;
  }
}
