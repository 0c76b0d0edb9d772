import { type EntityManager } from '@mikro-orm/postgresql';
import { type TransactionalAdapter } from '@nestjs-cls/transactional';
import { sql } from 'drizzle-orm';
import { CompiledQuery } from 'kysely';
import { type FencedTransactionsOptions, type Query } from 'nestjs-locked/transactions';
// #region prisma
import { TransactionHost } from '@nestjs-cls/transactional';
import { type TransactionalAdapterPrisma } from '@nestjs-cls/transactional-adapter-prisma';
import { LockModule } from 'nestjs-locked';
import { FencedTransactions } from 'nestjs-locked/transactions';

export const lockModule = LockModule.forRootAsync({
  inject: [TransactionHost],
  useFactory: (host: TransactionHost<TransactionalAdapterPrisma>) => ({
    // and backend: new RedisBackend({ … }), as always
    transactions: new FencedTransactions({
      dialect: 'postgres', // 'mysql' for MySQL and MariaDB
      createTable: true,
      run: (body) => host.withTransaction(body),
      query: (sql, values) => host.tx.$queryRawUnsafe(sql, ...values),
      isActive: () => host.isTransactionActive(),
    }),
  }),
});
// #endregion

/** Returns the option `query` for each ORM. Each has another type of `host.tx`. */
export const queriesOf = (host: TransactionHost<TransactionalAdapter<unknown, any, unknown>>) =>
  ({
    // #region queries
    prisma: (sql, values) => host.tx.$queryRawUnsafe(sql, ...values),
    typeorm: (sql, values) => host.tx.query(sql, values),
    kysely: (sql, values) => host.tx.executeQuery(CompiledQuery.raw(sql, values)),
    knex: (sql, values) => host.tx.raw(sql.replaceAll(/\$\d+/g, '?'), values),
    drizzle: (text, values) => {
      const parts = text
        .split(/\$\d+|\?/)
        .map((part, n) => (n === 0 ? sql.raw(part) : sql`${values[n - 1]}${sql.raw(part)}`));
      return host.tx.execute(sql.join(parts));
    },
    // #endregion
  }) satisfies Record<string, Query>;

export const mikroOrm = (em: EntityManager): Pick<FencedTransactionsOptions, 'run' | 'query' | 'isActive'> => ({
  // #region mikro-orm
  // Without clear, the method would get the entities that were loaded before the lock.
  run: (body) => em.transactional(body, { clear: true }),
  query: (sql, values) => em.execute(sql.replaceAll(/\$\d+/g, '?'), values),
  isActive: () => em.isInTransaction(),
  // #endregion
});
