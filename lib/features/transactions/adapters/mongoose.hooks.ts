/*
 * Makes the queries of Mongoose join. Tested with versions 8.5 and 9.13.
 *
 * | Name                                            | Used for                                                     |
 * | ----------------------------------------------- | ------------------------------------------------------------ |
 * | `collection`, `collections` of a connection     | reaching the collections through which models send queries   |
 * | `useDb`, `otherDbs` of a connection             | reaching the connections that share its client               |
 * | `startSession`, `withTransaction` of a session  | the locked transaction, inner ones, the application's own    |
 *
 * The session is added below Mongoose. Documents therefore do not remember it, and can be saved after the commit.
 */
import { ProviderMap } from '../../../utils/provider-map.js';
import { hasMethod } from '../../../utils/validate-options.js';
import { setTransactionSource } from '../current-transaction.js';
import { REFUSALS } from '../refusals.js';
import { type OrmCall, TransactionRouter } from '../transaction-router.js';
import type { TransactionScope } from '../transaction-scope.js';
import { type CallOriginal, readProperty, wrapOwnMethod } from './wrap-own-method.js';

/** @internal */
export interface Session {
  inTransaction(): boolean;
}

/** @internal */
export interface Connection {
  readonly collections: Readonly<Record<string, object>>;
  readonly otherDbs?: readonly Connection[];
}

interface Cursor {
  readonly closed: boolean;
  bufferedCount(): number;
}

/**
 * Calls `withTransaction` of the driver for a locked transaction.
 *
 * @internal
 */
export type BeginLocked = (
  call: CallOriginal,
  session: Session,
  body: (session: Session) => unknown,
) => Promise<unknown>;

/** The position of the options in each method of a collection that can run in a transaction. */
const OPTIONS_POSITIONS = {
  insertOne: 1,
  insertMany: 1,
  bulkWrite: 1,
  deleteOne: 1,
  deleteMany: 1,
  findOne: 1,
  findOneAndDelete: 1,
  count: 1,
  countDocuments: 1,
  distinct: 2,
  updateOne: 2,
  updateMany: 2,
  replaceOne: 2,
  findOneAndUpdate: 2,
  findOneAndReplace: 2,
};

const hooksByConnection = new ProviderMap<MongooseHooks>();

/**
 * Hooks a connection and its relatives once, and returns their router.
 *
 * @internal
 */
export function hookMongoose(connection: Connection, beginLocked: BeginLocked): TransactionRouter<Session> {
  return (hooksByConnection.get(connection) ?? new MongooseHooks(connection, beginLocked)).router;
}

class MongooseHooks {
  readonly router = new TransactionRouter<Session>();
  private readonly roots = new WeakMap<object, TransactionScope<Session>>();

  constructor(
    connection: Connection,
    private readonly beginLocked: BeginLocked,
  ) {
    this.hookConnection(connection);
  }

  private hookConnection(connection: Connection): Connection {
    if (hooksByConnection.has(connection)) return connection;
    hooksByConnection.set(connection, this);
    wrapOwnMethod(connection, 'collection', (call) => this.hookCollection(Object(call())));
    wrapOwnMethod(connection, 'useDb', (call) => this.hookConnection(call() as Connection));
    wrapOwnMethod(connection, 'startSession', async (call) => this.hookSession((await call()) as Session));
    // Mongoose would give the callback of an inner transaction a session that is in no transaction.
    wrapOwnMethod(connection, 'transaction', (call, [callback, options]) =>
      this.router.isRouting && typeof callback === 'function'
        ? call([(session: Session) => callback(this.router.handle ?? session), options])
        : call(),
    );
    wrapOwnMethod(connection, 'bulkWrite', (call, args) => this.routeQuery(call, args, 1));
    for (const collection of Object.values(connection.collections)) this.hookCollection(collection);
    for (const other of connection.otherDbs ?? []) this.hookConnection(other);
    setTransactionSource(connection, () => this.router.handle);
    return connection;
  }

  private hookCollection(collection: object): object {
    if (!this.router.shouldHook(collection)) return collection;
    for (const [method, position] of Object.entries(OPTIONS_POSITIONS))
      wrapOwnMethod(collection, method, (call, args) => this.routeQuery(call, args, position));
    for (const method of ['find', 'aggregate'])
      wrapOwnMethod(collection, method, (call, args) => this.routeCursor(call, args));
    for (const method of ['initializeOrderedBulkOp', 'initializeUnorderedBulkOp']) {
      wrapOwnMethod(collection, method, (call) => {
        const { scope, handle } = this.router;
        if (scope !== undefined && handle !== undefined) throw scope.refuse(REFUSALS.bulkOperation);
        return call();
      });
    }
    return collection;
  }

  private hookSession(session: Session): Session {
    const { router } = this;
    wrapOwnMethod(session, 'withTransaction', (call, [callback, options]) => {
      if (typeof callback !== 'function') return call();
      const isLocked = router.isIntercepting;
      return router.transaction({
        bound: this.roots.get(session),
        begin: async (body) => (isLocked ? this.beginLocked(call, session, body) : call([body, options])),
        getSavepoint: () => undefined,
        body: (handle, scope) => {
          if (scope !== undefined && scope === scope.root) this.bind(handle, scope);
          return callback(handle);
        },
      });
    });
    return session;
  }

  private bind(session: Session, bound: TransactionScope<Session>): void {
    this.roots.set(session, bound);
    const guard = (call: CallOriginal): unknown => this.router.guard({ bound, refusal: REFUSALS.endedByCode }, call);
    wrapOwnMethod(session, 'commitTransaction', guard);
    // `MongoClient.close()` aborts each transaction, and then disconnects. The rollback that the refusal begins must
    // reach the server before that, or the server blocks the key and the documents for a minute.
    wrapOwnMethod(session, 'abortTransaction', (call) =>
      this.router.isOrmCalling ? call() : Promise.resolve(guard(call)).finally(() => bound.waitForEnd()),
    );
  }

  private routeQuery(call: CallOriginal, args: readonly unknown[], position: number): unknown {
    const used = this.dropSessionOfListener(args, position);
    const send = (session: Session): unknown => call(withSession(used, position, session));
    return this.router.query(this.describeCall(used[position]), send, () => call(used));
  }

  /** A cursor gets its session at once, and is routed whenever it has to ask the server. */
  private routeCursor(call: CallOriginal, givenArgs: readonly unknown[]): unknown {
    const { router } = this;
    const args = this.dropSessionOfListener(givenArgs, 1);
    const { bound: explicit, refusal } = this.describeCall(args[1]);
    if (explicit === undefined && !router.isRouting) return call();
    const joined = explicit === undefined && router.scope?.root.isOpen ? router.scope.root : undefined;
    const cursor = joined === undefined ? call(args) : call(withSession(args, 1, joined.handle));
    // Mongoose returns a promise while it is not connected, and repeats the call later.
    if (!hasMethod(cursor, 'bufferedCount')) return cursor;
    for (const method of ['next', 'tryNext', 'hasNext']) {
      wrapOwnMethod<Cursor>(Object(cursor), method, (fetch, _args, self) =>
        self.closed || self.bufferedCount() > 0
          ? fetch()
          : router.query({ bound: explicit ?? joined, refusal }, () => fetch(), fetch),
      );
    }
    return cursor;
  }

  /** A document remembers a session that was passed to its query, and may be in the payload of an event. */
  private dropSessionOfListener(args: readonly unknown[], position: number): readonly unknown[] {
    const shouldDrop = this.router.isListening && this.describeCall(args[position]).bound !== undefined;
    return shouldDrop ? withSession(args, position, undefined) : args;
  }

  /** A session without a transaction is replaced. That includes the session of an inner `withTransaction`. */
  private describeCall(options: unknown): OrmCall<Session> {
    const session = readProperty(options, 'session') as Session | null | undefined;
    if (session === undefined || session === null) return {};
    const bound = this.roots.get(session);
    return { bound, refusal: bound === undefined && session.inTransaction() ? REFUSALS.manual : undefined };
  }
}

function withSession(args: readonly unknown[], position: number, session: Session | undefined): unknown[] {
  const result = [...args];
  result[position] = { ...Object(args[position]), session };
  return result;
}
