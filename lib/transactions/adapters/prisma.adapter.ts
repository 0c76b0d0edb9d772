import type { FencedTransactions } from '../fenced-transactions.js';
import type { AdapterOptions } from './adapter-options.interface.js';
import { assertClient, createAdapter, createCallbackContext, type OrmMethod } from './create-adapter.js';

/** The members by which a `PrismaClient` is recognized. */
export interface PrismaClientLike {
  readonly $transaction: OrmMethod;
  readonly $queryRawUnsafe: OrmMethod;
}

interface PrismaClient {
  /** The `provider` of the schema. Prisma has no public property for it. */
  readonly _activeProvider?: string;
  $transaction<T>(body: () => Promise<T>): Promise<T>;
  $queryRawUnsafe(sql: string, ...values: string[]): Promise<unknown>;
}

/**
 * Creates the `transactions` option of LockModule for Prisma. A method with `transaction: true` gets its transaction
 * from `currentTransaction(prisma)`. The `transactionOptions` of the client apply, such as its timeout of 5 seconds.
 *
 * Without `host`, the adapter wraps `$transaction` of this client, so that it notices a lock inside a transaction of
 * the application.
 *
 * @throws LockConfigError if the argument is no `PrismaClient`, its database is not supported, or an option is invalid.
 */
export function fromPrisma(prisma: PrismaClientLike, options: AdapterOptions = {}): FencedTransactions {
  assertClient<PrismaClient>(
    prisma,
    ['$transaction', '$queryRawUnsafe'],
    'fromPrisma() needs a PrismaClient of an SQL database',
  );
  return createAdapter<PrismaClient>(
    {
      adapter: 'fromPrisma',
      client: prisma,
      getDatabaseType: () => prisma['_activeProvider'],
      createContext: () => createCallbackContext(prisma, '$transaction'),
      query: (executor, sql, values) => executor.$queryRawUnsafe(sql, ...values),
    },
    options,
  );
}
