/*
 * Makes the queries of TypeORM join. Tested with versions 0.3 and 1.1.
 *
 * | Name                               | Used for                                                               |
 * | ---------------------------------- | ---------------------------------------------------------------------- |
 * | `EntityManager.transaction`        | the locked transaction, savepoints, the application's own              |
 * | `queryRunner` of a builder         | running a query builder or a `save()` with the transaction's runner    |
 * | `QueryRunner.query`                | sending a statement in the transaction                                 |
 * | `QueryRunner.databaseConnection`   | recognizing a runner that has a connection of its own                  |
 * | `QueryRunner.transactionDepth`     | telling the events of a savepoint from those of the commit             |
 * | `QueryRunner.broadcaster`          | hiding those events, and recognizing a subscriber inside a transaction |
 */
import { ProviderMap } from '../../../utils/provider-map.js';
import { setTransactionSource } from '../current-transaction.js';
import { REFUSALS } from '../refusals.js';
import { type OrmCall, TransactionRouter } from '../transaction-router.js';
import type { TransactionScope } from '../transaction-scope.js';
import { type CallOriginal, wrapClassMethod } from './wrap-own-method.js';

/** An object that belongs to a DataSource. TypeORM 0.3 has only the second property. */
interface DataSourcePart {
  readonly dataSource?: DataSource;
  readonly connection: DataSource;
}

interface QueryRunner extends DataSourcePart {
  data: object;
  readonly manager: EntityManager;
  readonly isTransactionActive: boolean;
  readonly isReleased: boolean;
  readonly transactionDepth: number;
  readonly databaseConnection?: unknown;
  readonly broadcaster: object;
  connect(): Promise<unknown>;
  query(...args: readonly unknown[]): Promise<unknown>;
}

/** An EntityManager or a query builder. Without a runner, it creates one for each call. */
interface RunnerUser extends DataSourcePart {
  readonly queryRunner?: QueryRunner;
}

/** @internal */
export interface EntityManager extends RunnerUser {
  transaction(body: (manager: EntityManager) => Promise<unknown>): Promise<unknown>;
  query(sql: string, values: string[]): Promise<unknown>;
}

/** @internal */
export interface DataSource {
  readonly options: { readonly type: string; readonly schema?: unknown; readonly isolationLevel?: unknown };
  readonly manager: EntityManager;
  createQueryRunner(): QueryRunner;
  createQueryBuilder(): Record<(typeof WRITE_BUILDERS)[number], () => object>;
  initialize(): Promise<unknown>;
  query(sql: string, values: string[]): Promise<unknown>;
}

type Router = TransactionRouter<EntityManager>;
type Hook<Self> = (router: Router, call: CallOriginal, self: Self, args: readonly unknown[]) => unknown;

const PERSIST_METHODS = ['save', 'remove', 'softRemove', 'recover'];
const SELECT_METHODS = ['getRawMany', 'getRawAndEntities', 'getCount', 'getExists', 'getManyAndCount'];
const WRITE_BUILDERS = ['insert', 'update', 'delete', 'softDelete'] as const;
/** The events that TypeORM sends while the depth of the runner includes the transaction or savepoint. */
const EVENTS_INSIDE_TRANSACTION = /AfterTransactionStart|BeforeTransaction(Commit|Rollback)/;

const routers = new ProviderMap<Router>();
/** The locked transaction that the manager of a runner belongs to. */
const owners = new WeakMap<EntityManager, TransactionScope<EntityManager>>();

/**
 * Hooks a DataSource once, and returns its router. The hooks are in the classes, because TypeORM creates a runner, a
 * manager and a builder for each query.
 *
 * @internal
 */
export function hookTypeOrm(dataSource: DataSource): Router {
  const router = routers.get(dataSource) ?? new TransactionRouter();
  routers.set(dataSource, router);
  const runner = dataSource.createQueryRunner();
  hookRunners(runner);
  hookBroadcasters(runner.broadcaster);
  hook(runner.manager, 'transaction', routeTransaction);
  for (const method of PERSIST_METHODS) hook(runner.manager, method, routePersistence);
  const builder = dataSource.createQueryBuilder();
  for (const method of SELECT_METHODS) hook(builder, method, routeSelect);
  for (const kind of WRITE_BUILDERS) hook(builder[kind](), 'execute', routeOperation);
  setTransactionSource(dataSource, () => router.handle);
  return router;
}

/**
 * Returns whether typeorm-transactional has patched the DataSource. It replaces `manager` with a getter.
 *
 * @internal
 */
export function isTransactionalDataSource(dataSource: DataSource): boolean {
  return Object.getOwnPropertyDescriptor(dataSource, 'manager')?.get !== undefined;
}

/** Wraps a method in the class of `instance`, for the objects of the DataSources that have an adapter. */
function hook<Self extends DataSourcePart>(instance: object, method: string, route: Hook<Self>): void {
  wrapClassMethod<Self>(instance, method, (call, args, self) => {
    const router = routers.get(getDataSource(self));
    return router === undefined ? call() : route(router, call, self, args);
  });
}

function getDataSource(part: DataSourcePart): DataSource {
  return part.dataSource ?? part.connection;
}

function hookRunners(example: QueryRunner): void {
  hook<QueryRunner>(example, 'connect', (router, call, runner) =>
    router.query(describeCall(router, runner), (handle) => handle.queryRunner?.connect(), call),
  );
  hook<QueryRunner>(example, 'query', (router, call, runner, args) =>
    router.query({ ...describeCall(router, runner), sql: args[0] }, (own) => own.queryRunner?.query(...args), call),
  );
  const refusals = {
    stream: REFUSALS.stream,
    startTransaction: REFUSALS.manual,
    commitTransaction: REFUSALS.endedByCode,
    rollbackTransaction: REFUSALS.endedByCode,
  };
  for (const [method, refusal] of Object.entries(refusals)) {
    hook<QueryRunner>(example, method, (router, call, { manager }) =>
      router.guard({ bound: owners.get(manager), refusal }, call),
    );
  }
  // The pool would get a connection with an open transaction. Only the method is refused, because
  // `DataSource.destroy()` calls `release` until the connection is free.
  hook<QueryRunner>(example, 'release', (router, call, { manager, isTransactionActive }) => {
    const root = isTransactionActive ? owners.get(manager) : undefined;
    return root !== undefined && root === router.scope?.root
      ? Promise.reject(root.refuse(REFUSALS.endedByCode))
      : call();
  });
}

function hookBroadcasters(example: object): void {
  const methods = Object.getOwnPropertyNames(Object.getPrototypeOf(example));
  for (const method of methods.filter((name) => /^broadcast\w+Event$/.test(name))) {
    const isTransactionEvent = method.includes('Transaction');
    const depthOfTransaction = EVENTS_INSIDE_TRANSACTION.test(method) ? 1 : 0;
    wrapClassMethod<{ queryRunner: QueryRunner }>(example, method, (call, _args, { queryRunner: runner }) => {
      const router = runner.isTransactionActive ? routers.get(getDataSource(runner)) : undefined;
      if (router === undefined) return call();
      // Subscribers would take the end of a savepoint for a commit, and publish their events.
      if (router.isOrmCalling)
        return isTransactionEvent && runner.transactionDepth > depthOfTransaction ? undefined : call();
      if (router.handle !== undefined || owners.has(runner.manager)) return call();
      // A subscriber is the only code that runs in the transaction which TypeORM opens for a `save()`.
      return router.runInApplicationTransaction(() => (runner.isTransactionActive ? runner.manager : undefined), call);
    });
  }
}

/**
 * Routes a method that needs a runner. In a locked transaction, the method gets the runner of that transaction, so that
 * TypeORM and its subscribers see the real state.
 */
function routeOperation(
  router: Router,
  call: CallOriginal,
  self: RunnerUser,
  args: readonly unknown[],
  adapt = (runner: QueryRunner): QueryRunner => runner,
): unknown {
  const run = ({ queryRunner }: EntityManager): unknown =>
    call(args, withRunner(self, queryRunner && adapt(queryRunner)));
  return router.operation(describeCall(router, self.queryRunner), run, () => call(args, self));
}

function routePersistence(router: Router, call: CallOriginal, manager: RunnerUser, args: readonly unknown[]): unknown {
  return routeOperation(router, call, manager, args, keepSubscriberData);
}

/** A lazy relation uses the runner that has loaded its entity until the release, also in a listener or in a timer. */
function routeSelect(router: Router, call: CallOriginal, builder: RunnerUser, args: readonly unknown[]): unknown {
  const runner = builder.queryRunner;
  const isInherited = runner?.isReleased === false && owners.has(runner.manager) && router.isRouting;
  return routeOperation(router, call, isInherited ? withRunner(builder, undefined) : builder, args);
}

function withRunner(user: RunnerUser, runner: QueryRunner | undefined): RunnerUser {
  return Object.create(user, { queryRunner: { value: runner } });
}

/**
 * `save()` restores the `data` of its runner when it ends, which would erase what subscribers have collected for the
 * commit. With the returned view of the runner, it does so only if it has set the `data` of its own options.
 */
function keepSubscriberData(runner: QueryRunner): QueryRunner {
  let previous: object | undefined;
  let hasOwnData = false;
  const set = (data: object): void => {
    hasOwnData ||= data !== previous;
    if (hasOwnData) runner.data = data;
  };
  return Object.create(runner, { data: { get: () => (previous = runner.data), set } });
}

function routeTransaction(
  router: Router,
  call: CallOriginal,
  manager: EntityManager,
  args: readonly unknown[],
): unknown {
  const callback = args.find((arg) => typeof arg === 'function');
  if (callback === undefined) return call();
  const dataSource = getDataSource(manager);
  const requestedLevel = typeof args[0] === 'string' ? args[0] : undefined;
  // typeorm-transactional makes the same call for the propagations REQUIRES_NEW and NESTED.
  const isAmbiguous = manager.queryRunner === undefined && isTransactionalDataSource(dataSource);
  return router.transaction({
    ...(isAmbiguous ? { refusal: REFUSALS.independent } : describeCall(router, manager.queryRunner)),
    isolationLevel: requestedLevel ?? (router.isIntercepting ? dataSource.options.isolationLevel : undefined),
    begin: async (body, { isolationLevel = requestedLevel }) => call(isolationLevel ? [isolationLevel, body] : [body]),
    getSavepoint: (handle) => (body) => handle.transaction(body),
    body: (handle, scope) => {
      // On SQLite, all code shares one runner.
      if (scope !== undefined && scope.settings.dialect !== 'sqlite') owners.set(handle, scope.root);
      return callback(handle);
    },
  });
}

function describeCall(router: Router, runner: QueryRunner | undefined): OrmCall<EntityManager> {
  const bound = runner && owners.get(runner.manager);
  if (runner === undefined || bound !== undefined || router.scope === undefined) return { bound };
  // A connection may have settings, such as the `search_path` of a tenant, and `data` is meant for subscribers. The
  // runner of the transaction has neither.
  const hasOwnState = Boolean(runner.databaseConnection) || Object.keys(runner.data).length > 0;
  return { refusal: hasOwnState && runner.manager !== router.handle ? REFUSALS.otherConnection : undefined };
}
