import { TransactionalAdapterPrisma } from '@nestjs-cls/transactional-adapter-prisma';
import { PrismaMariaDb } from '@prisma/adapter-mariadb';
import { PrismaPg } from '@prisma/adapter-pg';
import { DROP_FENCES, isMySql, POOL_SIZE } from './helpers.mjs';
import { toInjected } from './instrumentation.mjs';

export async function open(url, { schema }) {
  const { default: generated } = await import(`./generated/${isMySql(url) ? 'mysql' : 'prisma'}/index.js`);
  const { hostname: host, port, pathname } = new URL(url);
  const adapter = isMySql(url)
    ? new PrismaMariaDb({
        host,
        port: Number(port),
        user: 'root',
        database: pathname.slice(1),
        connectionLimit: POOL_SIZE,
        acquireTimeout: 120_000,
      })
    : new PrismaPg({ connectionString: url, max: POOL_SIZE }, { schema });
  class PrismaService extends generated.PrismaClient {}
  // A busy machine exceeds the default limits of a few seconds.
  const base = toInjected(new PrismaService({ adapter, transactionOptions: { maxWait: 120_000, timeout: 120_000 } }));
  // On one of the databases, the application uses an extended client.
  const client = isMySql(url) ? base.$extends({}) : base;
  return {
    client,
    exported: { ...generated, base },
    clsAdapter: (prismaInjectionToken) => new TransactionalAdapterPrisma({ prismaInjectionToken }),
    transaction: (body) => base.$transaction(body),
    read: async (db, id) => (await db.wallet.findUnique({ where: { id } })).balance,
    write: (db, id, balance) => db.wallet.update({ where: { id }, data: { balance } }),
    add: (db, id, amount) => db.wallet.update({ where: { id }, data: { balance: { increment: amount } } }),
    sql: (db, text) => db.$queryRawUnsafe(text),
    fenceOptions: { dialect: isMySql(url) ? 'mysql' : 'postgres' },
    manualTransaction: (body) => base.$extends({}).$transaction(body),
    listNonTransactions: () => [base, base.$extends({})],
    // With Prisma 6.19 and its adapter for MariaDB, this happened in 23 of 601 tries, without any lock.
    hangsIfClosedDuringQuery: isMySql(url),
    dropFences: () => client.$executeRawUnsafe(DROP_FENCES),
    close: () => client.$disconnect(),
  };
}
