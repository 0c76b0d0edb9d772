/*
 * Makes the queries of TypeORM join. Tested with versions 0.3 and 1.1.
 *
 * | Name                                   | Used for                                                     |
 * | -------------------------------------- | ------------------------------------------------------------ |
 * | `DataSource.createQueryRunner`         | reaching the runner that sends each query                    |
 * | `EntityManager.transaction`            | the locked transaction, savepoints, the application's own    |
 * | `QueryRunner.isTransactionActive`      | allowing pessimistic locks, and `save()` without a savepoint |
 * | `QueryRunner.transactionDepth`         | telling the events of a savepoint from those of the commit   |
 * | `QueryRunner.databaseConnection`       | recognizing a runner that has a connection of its own        |
 */
import { setTransactionSource } from '../current-transaction.js';
import { Deferred } from '../deferred.js';
import { REFUSALS } from '../refusals.js';
import { type OrmCall, TransactionRouter } from '../transaction-router.js';
import type { TransactionScope } from '../transaction-scope.js';
import { ManualTransaction } from './manual-transaction.js';
import { type CallOriginal, wrapOwnMethod } from './wrap-own-method.js';

interface QueryRunner {
  isTransactionActive: boolean;
  data: unknown;
  readonly transactionDepth: number;
  readonly databaseConnection?: unknown;
  readonly broadcaster: object;
  connect(): Promise<unknown>;
  query(...args: readonly unknown[]): Promise<unknown>;
}

/** @internal */
export interface EntityManager {
  readonly queryRunner?: QueryRunner;
  transaction(body: (manager: EntityManager) => Promise<unknown>): Promise<unknown>;
  query(sql: string, values: string[]): Promise<unknown>;
}

/** @internal */
export interface DataSource {
  readonly options: { readonly type: string; readonly schema?: unknown; readonly isolationLevel?: unknown };
  readonly manager: EntityManager;
  createQueryRunner(): QueryRunner;
  initialize(): Promise<unknown>;
  query(sql: string, values: string[]): Promise<unknown>;
}

type Scope = TransactionScope<EntityManager>;

const hooksByDataSource = new WeakMap<DataSource, TypeOrmHooks>();

/**
 * Hooks a DataSource once, and returns its router.
 *
 * @internal
 */
export function hookTypeOrm(dataSource: DataSource): TransactionRouter<EntityManager> {
  const hooks = hooksByDataSource.get(dataSource) ?? new TypeOrmHooks(dataSource);
  hooksByDataSource.set(dataSource, hooks);
  return hooks.router;
}

/**
 * Returns whether typeorm-transactional has patched the DataSource. It replaces `manager` with a getter.
 *
 * @internal
 */
export function isTransactionalDataSource(dataSource: DataSource): boolean {
  return Object.getOwnPropertyDescriptor(dataSource, 'manager')?.get !== undefined;
}

class TypeOrmHooks {
  readonly router = new TransactionRouter<EntityManager>();
  /** The locked transaction whose connection a runner has. */
  private readonly owners = new WeakMap<object, Scope>();
  /** The inner transactions that a runner has started and not ended, from the outermost to the innermost. */
  private readonly manualTransactions = new WeakMap<object, { scope: Scope; transaction: ManualTransaction }[]>();

  constructor(private readonly dataSource: DataSource) {
    let runnerPrototype: object | undefined;
    wrapOwnMethod(dataSource, 'createQueryRunner', (call) => {
      const runner = call() as QueryRunner;
      // One prototype for all runners of this DataSource is cheaper than wrapping the methods of each.
      runnerPrototype ??= this.createRunnerPrototype(Object.getPrototypeOf(runner));
      Object.setPrototypeOf(runner, runnerPrototype);
      const root = this.router.scope?.root;
      // Subscribers collect events in `data`, and read them when the runner of the transaction commits.
      if (root?.isOpen) Object.assign(runner, { isTransactionActive: true, data: root.handle.queryRunner?.data });
      return runner;
    });
    this.hookManager(dataSource.manager);
    setTransactionSource(dataSource, () => this.router.handle);
  }

  private hookManager(manager: EntityManager): void {
    const { dataSource, router } = this;
    if (!router.shouldHook(manager)) return;
    wrapOwnMethod(manager, 'transaction', (call, args) => {
      const callback = args.find((arg) => typeof arg === 'function');
      if (callback === undefined) return call();
      const { queryRunner } = manager;
      const requestedLevel = typeof args[0] === 'string' ? args[0] : undefined;
      // typeorm-transactional makes the same call for the propagations REQUIRES_NEW and NESTED.
      const isAmbiguous = queryRunner === undefined && isTransactionalDataSource(dataSource);
      return router.transaction({
        bound: queryRunner && this.owners.get(queryRunner),
        refusal: isAmbiguous ? REFUSALS.independent : undefined,
        isolationLevel: requestedLevel ?? (router.isOpening ? dataSource.options.isolationLevel : undefined),
        begin: async (body, { isolationLevel = requestedLevel }) =>
          call(isolationLevel ? [isolationLevel, body] : [body]),
        getSavepoint: (handle) => (body) => handle.transaction(body),
        body: (handle, scope) => {
          if (scope !== undefined) this.bind(handle, scope.root);
          return callback(handle);
        },
      });
    });
  }

  /** Makes the manager and the runner of a locked transaction follow its state. */
  private bind(manager: EntityManager, root: Scope): void {
    this.hookManager(manager);
    const runner = manager.queryRunner;
    if (runner !== undefined && this.router.shouldHook(runner)) this.hideSavepoints(runner);
    // On SQLite, all code shares one runner.
    if (runner === undefined || root.settings.dialect === 'sqlite' || this.owners.has(runner)) return;
    this.owners.set(runner, root);
    wrapOwnMethod(runner, 'release', (call) => (this.router.isOrmCalling ? call() : Promise.resolve()));
  }

  /** Keeps subscribers from taking the end of a savepoint for a commit, after which they would publish their events. */
  private hideSavepoints(runner: QueryRunner): void {
    wrapOwnMethod(runner.broadcaster, 'broadcast', (call, [event]) => {
      const isInsideSavepoint = /^(AfterTransactionStart|BeforeTransaction(Commit|Rollback))$/.test(String(event));
      const isOfSavepoint =
        String(event).includes('Transaction') && runner.transactionDepth > (isInsideSavepoint ? 1 : 0);
      return isOfSavepoint && this.router.isOrmCalling ? Promise.resolve() : call();
    });
  }

  private createRunnerPrototype(classPrototype: object): object {
    const { router } = this;
    const prototype: object = Object.create(classPrototype);
    const hook = (
      method: string,
      route: (call: CallOriginal, runner: QueryRunner, args: readonly unknown[]) => unknown,
    ): void =>
      wrapOwnMethod<QueryRunner>(prototype, method, (call, args, runner) =>
        this.isRouted(runner) ? route(call, runner, args) : call(),
      );
    hook('connect', (call, runner) =>
      router.query(this.describeCall(runner), (handle) => handle.queryRunner?.connect(), call),
    );
    hook('query', (call, runner, args) =>
      router.query(
        { ...this.describeCall(runner), sql: args[0] },
        (handle) => handle.queryRunner?.query(...args),
        call,
      ),
    );
    hook('stream', (call, runner) => router.guard({ ...this.describeCall(runner), refusal: REFUSALS.stream }, call));
    hook('startTransaction', (call, runner, [isolationLevel]) =>
      router.route({ ...this.describeCall(runner), isolationLevel }, (scope) => this.startManual(runner, scope), call),
    );
    hook('commitTransaction', (call, runner) => this.endManual(runner, call, (transaction) => transaction.commit()));
    hook('rollbackTransaction', (call, runner) =>
      this.endManual(runner, call, (transaction) =>
        transaction.rollback(new Error('rollbackTransaction() was called')),
      ),
    );
    return prototype;
  }

  private isRouted(runner: QueryRunner): boolean {
    const { router } = this;
    return router.isRouting || (this.getBoundScope(runner) !== undefined && !router.isOrmCalling);
  }

  private getBoundScope(runner: QueryRunner): Scope | undefined {
    return this.manualTransactions.get(runner)?.at(-1)?.scope ?? this.owners.get(runner);
  }

  private describeCall(runner: QueryRunner): OrmCall<EntityManager> {
    const bound = this.getBoundScope(runner);
    // A connection may have settings, such as the `search_path` of a tenant, that the transaction does not have.
    const isForeign =
      bound === undefined && Boolean(runner.databaseConnection) && runner !== this.router.handle?.queryRunner;
    return { bound, refusal: isForeign ? REFUSALS.otherConnection : undefined };
  }

  private async startManual(runner: QueryRunner, parent: Scope): Promise<void> {
    const started = new Deferred<Scope>();
    const transaction = new ManualTransaction(({ decision }) => {
      const body = (scope: Scope): Promise<unknown> => {
        scope.markManual();
        started.resolve(scope);
        return decision;
      };
      return parent.runInner((callback) => parent.handle.transaction(callback), body, false);
    });
    transaction.ended.catch(started.reject);
    const entry = { scope: await started.promise, transaction };
    this.manualTransactions.set(runner, [...(this.manualTransactions.get(runner) ?? []), entry]);
    runner.isTransactionActive = true;
  }

  /** Ends the innermost manual transaction of a runner. It stays after a failed commit, because a rollback follows. */
  private async endManual(
    runner: QueryRunner,
    call: CallOriginal,
    end: (transaction: ManualTransaction) => Promise<void>,
  ): Promise<unknown> {
    const entries = this.manualTransactions.get(runner) ?? [];
    const entry = entries.at(-1);
    if (entry === undefined)
      return this.router.guard({ bound: this.owners.get(runner), refusal: REFUSALS.endedByCode }, call);
    await end(entry.transaction);
    entries.pop();
    runner.isTransactionActive = entries.length > 0 || runner.transactionDepth > 0;
    return undefined;
  }
}
