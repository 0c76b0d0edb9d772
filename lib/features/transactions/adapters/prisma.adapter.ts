import type { TransactionRunner } from '../../../core/api/lock-options.interface.js';
import { assertClient, createAdapter, DEFAULT_POOL_SIZE, type OrmMethod } from './create-adapter.js';
import type { OrmAdapterOptions } from './orm-adapter-options.interface.js';
import { hookPrisma, type PrismaClient } from './prisma.hooks.js';
import { readProperty } from './wrap-own-method.js';

/** The members by which a `PrismaClient` is recognized. */
export interface PrismaClientLike {
  readonly $transaction: OrmMethod;
  readonly $queryRawUnsafe: OrmMethod;
}

/**
 * Creates the `transactions` option of LockModule for Prisma. In a method with `transaction: true`, the client uses the
 * transaction, and so do its base client and all clients that `$extends()` derives from them. An inner `$transaction`
 * becomes a savepoint. Prisma 6 has none, so a failed inner transaction fails the call there. A failed nested
 * write or `createMany` fails the transaction around it, because a part of it may have been written.
 *
 * The `transactionOptions` of the client apply, such as its timeout of 5 seconds, unless the call sets its own.
 *
 * The adapter wraps `$transaction` and the request handler of this client. It notices a lock inside a transaction of
 * the application.
 *
 * @throws LockConfigError if the argument is no `PrismaClient`, its database is not supported, or an option is invalid.
 * @experimental A minor version may change this API.
 */
export function fromPrisma(prisma: PrismaClientLike, options: OrmAdapterOptions = {}): TransactionRunner {
  assertClient<PrismaClient>(
    prisma,
    ['$transaction', '$queryRawUnsafe', '_createPrismaPromise', '_createItxClient'],
    'fromPrisma() needs a PrismaClient of an SQL database',
  );
  return createAdapter<PrismaClient>(
    {
      adapter: 'fromPrisma',
      // Prisma has no public property for the `provider` of the schema.
      getDatabaseType: () => readProperty(prisma, '_activeProvider'),
      // Prisma's own engine follows `?schema=` by itself.
      schema: readProperty(prisma, '_engineConfig', 'adapter', 'options', 'schema'),
      supportedOptions: ['isolationLevel', 'timeoutMs'],
      readPoolSize: () => readPoolSize(readProperty(prisma, '_engineConfig', 'adapter')),
      hook: () => hookPrisma(prisma),
      transactionManager: { run: (body) => prisma.$transaction(body) },
      query: (sql, values, transaction) => (transaction ?? prisma).$queryRawUnsafe(sql, ...values),
    },
    options,
  );
}

/** Of Prisma's driver adapters, only the one for `pg` shows the options of its pool. */
function readPoolSize(adapter: unknown): unknown {
  if (readProperty(adapter, 'adapterName') !== '@prisma/adapter-pg') return undefined;
  const config = readProperty(adapter, 'config');
  return config && (readProperty(config, 'max') || readProperty(config, 'poolSize') || DEFAULT_POOL_SIZE);
}
