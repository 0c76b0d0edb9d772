import { LockConfigError } from '../../errors/lock-config.error.js';

/**
 * Knows the transaction in which the calling code runs.
 *
 * @internal
 */
export interface TransactionSource<Transaction = unknown> {
  /** The open transaction of the calling code, or undefined outside a transaction. */
  readonly current: Transaction | undefined;
}

/**
 * The type through which a client is used in a transaction: the `EntityManager` of a TypeORM `DataSource`, the session
 * of a Mongoose connection, and otherwise the type of the client itself.
 */
export type TransactionOf<Client> = Client extends { manager: infer Manager; createQueryRunner: unknown }
  ? Manager
  : Client extends { startSession(): Promise<infer Session> }
    ? Session
    : Client;

/** A client has several sources if several lock modules have an adapter for it. */
const sourcesByClient = new WeakMap<object, Set<TransactionSource>>();

/**
 * Makes the transactions of `source` available through `currentTransaction(client)`.
 *
 * @internal
 */
export function addTransactionSource(client: object, source: TransactionSource): void {
  sourcesByClient.set(client, (sourcesByClient.get(client) ?? new Set<TransactionSource>()).add(source));
}

/**
 * Returns the open transaction of the calling code. In a method with `transaction: true`, read and write through the
 * result, because the client itself runs its statements outside the transaction, where they are not fenced.
 *
 * ```ts
 * await currentTransaction(this.prisma).wallet.update({ where: { id }, data: { balance } });
 * ```
 *
 * @param client The object that was passed to the adapter, such as `fromPrisma(client)`.
 * @throws LockConfigError if no adapter was created for the client, or if the calling code is outside a transaction.
 */
export function currentTransaction<Client extends object>(client: Client): TransactionOf<Client>;
export function currentTransaction(client: object): unknown {
  const sources = sourcesByClient.get(client);
  if (sources === undefined) {
    throw new LockConfigError(
      'currentTransaction() got a client that has no adapter. Pass the same object as to the adapter in the option ' +
        'transactions of LockModule, such as fromPrisma(client).',
    );
  }
  for (const { current } of sources) if (current !== undefined) return current;
  throw new LockConfigError(
    'currentTransaction() was called outside a transaction. Set transaction: true in the @Locked of this method, ' +
      'and await all of its work.',
  );
}
