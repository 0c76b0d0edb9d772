import { LockConfigError } from '../../errors/lock-config.error.js';
import { noopTransactions } from './noop-transactions.js';
import { getTransactionContexts } from './transaction-context.js';

/**
 * The type through which a client is used in a transaction: the `EntityManager` of a TypeORM `DataSource`, the session
 * of a Mongoose connection, and otherwise the type of the client itself.
 *
 * @experimental A minor version may change this API.
 */
export type TransactionOf<Client> = Client extends { manager: infer Manager; createQueryRunner: unknown }
  ? Manager
  : Client extends { startSession(): Promise<infer Session> }
    ? Session
    : Client;

/** A client has a key for `sources` in this property, which the extended clients of Prisma inherit. */
const SOURCE_KEY = Symbol('nestjs-locked:transaction');
const sources = new WeakMap<object, (client: object) => unknown>();

/**
 * Says what `currentTransaction(client)` returns. `getTransaction` returns undefined outside a transaction.
 *
 * @internal
 */
export function setTransactionSource(client: object, getTransaction: (client: object) => unknown): void {
  const key = {};
  Object.defineProperty(client, SOURCE_KEY, { value: key, configurable: true });
  sources.set(key, getTransaction);
}

/**
 * Returns the ORM's object for the open transaction of the calling code. Queries through the client join the
 * transaction without it. Use it for code that needs that object, such as a direct call of the MongoDB driver:
 *
 * ```ts
 * await bucket.insertOne(document, { session: currentTransaction(this.connection) });
 * ```
 *
 * The object refuses all queries after the method has ended. Under NoopLockService, the result is the mocked client
 * itself, its `manager` if it has one, or undefined if it has `startSession`.
 *
 * @param client The object that was passed to the adapter, such as `fromPrisma(client)`.
 * @throws LockConfigError if no adapter was created for the client, or if the calling code is outside a transaction.
 * @experimental A minor version may change this API.
 */
export function currentTransaction<Client extends object>(client: Client): TransactionOf<Client>;
export function currentTransaction(client: object): unknown {
  const getTransaction = sources.get(Reflect.get(Object(client), SOURCE_KEY));
  const transaction = getTransaction?.(client);
  if (transaction !== undefined) return transaction;
  if (getTransactionContexts().some((context) => context.client === noopTransactions)) {
    if ('manager' in client) return client.manager;
    return 'startSession' in client ? undefined : client;
  }
  throw new LockConfigError(
    getTransaction === undefined
      ? 'currentTransaction() got a client that has no adapter. Pass the same object as to the adapter in the option ' +
          'transactions of LockModule, such as fromPrisma(client).'
      : 'currentTransaction() was called outside a transaction. Set transaction: true in the @Locked of this method, ' +
          'and await all of its work.',
  );
}
