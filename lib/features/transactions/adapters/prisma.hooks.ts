/*
 * Makes the queries of Prisma join. Tested with versions 6.19 and 7.10.
 *
 * | Name                      | Used for                                                                    |
 * | ------------------------- | --------------------------------------------------------------------------- |
 * | `_originalClient`         | the object that a client shares with all of its extended clients            |
 * | `$transaction`            | the locked transaction, inner transactions, the application's own           |
 * | `_request`                | telling extensions, such as the one for read replicas, about the transaction |
 * | `_requestHandler.request` | sending a query in the transaction, before Prisma batches it with others    |
 * | `_createPrismaPromise`    | reading which transaction a client belongs to                               |
 * | `_runtimeDataModel`       | recognizing a nested write                                                  |
 * | `_createItxClient`        | the object for a transaction, with the extensions of a given client         |
 */
/* oxlint-disable no-underscore-dangle -- Prisma defines these names */
import type { IsolationLevel } from '../../../core/api/lock-options.interface.js';
import { hasMethod } from '../../../utils/validate-options.js';
import { setTransactionSource } from '../current-transaction.js';
import { REFUSALS } from '../refusals.js';
import { TransactionRouter } from '../transaction-router.js';
import type { Begin, TransactionScope } from '../transaction-scope.js';
import { type CallOriginal, readProperty, wrapOwnMethod } from './wrap-own-method.js';

/** @internal */
export interface PrismaClient {
  readonly _originalClient: PrismaClient;
  readonly _requestHandler: object;
  $transaction(body: (client: PrismaClient) => Promise<unknown>): Promise<unknown>;
  $queryRawUnsafe(sql: string, ...values: string[]): PromiseLike<unknown>;
  _createPrismaPromise(start: (descriptor?: object) => Promise<void>): PromiseLike<void>;
  _createItxClient(descriptor: object | undefined): PrismaClient;
}

/** A query on its way through the client. Its descriptor says which transaction it belongs to. */
interface Request {
  readonly transaction?: object | undefined;
  readonly modelName?: string;
  readonly action: string;
  readonly args?: unknown;
}

const ISOLATION_LEVEL_NAMES: Record<IsolationLevel, string> = {
  'READ COMMITTED': 'ReadCommitted',
  'REPEATABLE READ': 'RepeatableRead',
  SERIALIZABLE: 'Serializable',
};

/** The error of a referential action that Prisma carries out itself, with `relationMode = "prisma"`. */
const VIOLATED_RELATION = 'P2014';

const hooksByClient = new WeakMap<PrismaClient, PrismaHooks>();

/**
 * Hooks a client and all of its relatives once, and returns their router.
 *
 * @internal
 */
export function hookPrisma({ _originalClient: base }: PrismaClient): TransactionRouter<PrismaClient> {
  const hooks = hooksByClient.get(base) ?? new PrismaHooks(base);
  hooksByClient.set(base, hooks);
  return hooks.router;
}

class PrismaHooks {
  readonly router = new TransactionRouter<PrismaClient>();
  /** The locked transactions, by their descriptors. */
  private readonly scopes = new WeakMap<object, TransactionScope<PrismaClient>>();
  /** The descriptors that only inform extensions. Their queries come from the plain client. */
  private readonly placeholders = new WeakSet<object>();

  constructor(private readonly base: PrismaClient) {
    const { router } = this;
    wrapOwnMethod(base, '_request', (call, [request]) => this.announceTransaction(call, request as Request));
    wrapOwnMethod(base._requestHandler, 'request', (call, [request]) => this.routeRequest(call, request as Request));
    wrapOwnMethod<PrismaClient>(base, '$transaction', (call, [work, options], client) =>
      typeof work === 'function'
        ? this.routeCallback(call, client, (transaction) => work(transaction), Object(options))
        : this.routeBatch(call, client, work, options),
    );
    setTransactionSource(base, (client) =>
      router.scope?.root.isOpen ? withTransactionOf(router.scope.root.handle, client as PrismaClient) : router.handle,
    );
  }

  private announceTransaction(call: CallOriginal, request: Request): unknown {
    const root = this.router.scope?.root;
    if (request.transaction !== undefined || !root?.isOpen) return call();
    const transaction = { ...getDescriptor(root.handle) };
    this.placeholders.add(transaction);
    return call([{ ...request, transaction }]);
  }

  private routeRequest(call: CallOriginal, request: Request): unknown {
    const { transaction } = request;
    if (transaction === undefined && !this.router.isRouting) return call();
    const descriptor = transaction && this.placeholders.has(transaction) ? undefined : transaction;
    const sql = readProperty(request, 'protocolQuery', 'query', 'arguments', 'query');
    const sendWith = (used: object | undefined): unknown => call([{ ...request, transaction: used }]);
    const send = async (handle: PrismaClient, scope: TransactionScope<PrismaClient>): Promise<unknown> => {
      try {
        return await sendWith(getDescriptor(handle));
      } catch (error) {
        if (this.mayHaveWritten(request, error)) scope.abortAfterInnerFailure(error);
        throw error;
      }
    };
    return this.router.query({ ...this.describeCall(descriptor), sql }, send, () => sendWith(descriptor));
  }

  /** Returns whether a failed request may consist of several writes, for which Prisma would open a transaction. */
  private mayHaveWritten({ modelName = '', action, args }: Request, error: unknown): boolean {
    if (action.startsWith('createMany') || readProperty(error, 'code') === VIOLATED_RELATION) return true;
    const written = ['data', 'create', 'update'].flatMap((name) =>
      Object.entries(Object(readProperty(args, name))).flatMap(([field, value]) => (value === undefined ? [] : field)),
    );
    const fields = readProperty(this.base, '_runtimeDataModel', 'models', modelName, 'fields');
    const columns = Array.isArray(fields) ? fields.filter(({ kind }) => kind !== 'object') : [];
    return written.some((field) => !columns.some(({ name }) => name === field));
  }

  private routeCallback(
    call: CallOriginal,
    client: PrismaClient,
    work: (transaction: PrismaClient) => unknown,
    options: { readonly isolationLevel?: unknown; readonly timeout?: unknown },
  ): unknown {
    const defaults = readProperty(this.base, '_engineConfig', 'transactionOptions');
    const defaultLevel = readProperty(defaults, 'isolationLevel');
    return this.router.transaction({
      ...this.describeCall(getDescriptor(client)),
      isolationLevel: options.isolationLevel ?? (this.router.isIntercepting ? defaultLevel : undefined),
      timeoutMs: Number(options.timeout ?? readProperty(defaults, 'timeout')) || undefined,
      begin: async (body, { isolationLevel, timeoutMs }) => {
        const level = isolationLevel && { isolationLevel: ISOLATION_LEVEL_NAMES[isolationLevel] };
        return call([body, { ...options, ...level, ...(timeoutMs && { timeout: timeoutMs }) }]);
      },
      getSavepoint,
      body: (handle, scope) => {
        if (scope === undefined) return work(handle);
        const descriptor = getDescriptor(scope.root.handle);
        if (descriptor !== undefined) this.scopes.set(descriptor, scope.root);
        return work(scope === scope.root ? handle : withTransactionOf(scope.root.handle, client));
      },
    });
  }

  /** Runs the queries of `$transaction([…])` one after another, and lets no other query in between. */
  private routeBatch(call: CallOriginal, client: PrismaClient, queries: unknown, options: unknown): unknown {
    // Prisma reports an invalid list.
    if (!Array.isArray(queries) || !queries.every((query) => hasMethod(query, 'requestTransaction'))) return call();
    const runQueries = async (): Promise<unknown[]> => {
      const results: unknown[] = [];
      for (const query of queries) results.push(await query);
      return results;
    };
    return this.router.route(
      { ...this.describeCall(getDescriptor(client)), isolationLevel: readProperty(options, 'isolationLevel') },
      (scope) => scope.runInner('batch', getSavepoint(scope.handle), runQueries),
      call,
    );
  }

  private describeCall(descriptor: object | undefined) {
    const bound = descriptor && this.scopes.get(descriptor);
    return { bound, refusal: descriptor !== undefined && bound === undefined ? REFUSALS.otherConnection : undefined };
  }
}

/** Prisma 6 has no savepoints, and removes `$transaction` from the client of a transaction. */
function getSavepoint(handle: PrismaClient): Begin<PrismaClient> | undefined {
  return hasMethod(handle, '$transaction') ? (body) => handle.$transaction(body) : undefined;
}

/** Returns the descriptor of the transaction that a client belongs to, or undefined for a plain client. */
function getDescriptor(client: PrismaClient): object | undefined {
  let descriptor: object | undefined;
  // The promise is lazy, and calls its callback synchronously in `then`.
  void client._createPrismaPromise(async (own) => void (descriptor = own)).then();
  return descriptor;
}

/** Returns a client with the extensions of `client`, in the transaction of `handle`. */
function withTransactionOf(handle: PrismaClient, client: PrismaClient): PrismaClient {
  return client._createItxClient(getDescriptor(handle));
}
