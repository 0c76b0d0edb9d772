import { TransactionalAdapterPrisma } from '@nestjs-cls/transactional-adapter-prisma';
import { PrismaMariaDb } from '@prisma/adapter-mariadb';
import { PrismaPg } from '@prisma/adapter-pg';
import { fromPrisma } from 'nestjs-locked/transactions';
import { DROP_FENCES, INVALID_STATEMENT, isMySql } from './sql.mjs';

export const modes = ['direct', 'host'];

export async function open(url) {
  const { default: generated } = await import(`./generated/${isMySql(url) ? 'mysql' : 'prisma'}/index.js`);
  const { hostname, port, pathname } = new URL(url);
  const adapter = isMySql(url)
    ? new PrismaMariaDb({ host: hostname, port: Number(port), user: 'root', database: pathname.slice(1) })
    : new PrismaPg({ connectionString: url });
  // A busy machine exceeds the default limits of a few seconds.
  const prisma = new generated.PrismaClient({ adapter, transactionOptions: { maxWait: 120_000, timeout: 120_000 } });
  // One of the databases tests an extended client.
  const client = isMySql(url) ? prisma.$extends({}) : prisma;
  return {
    client,
    adapt: (options) => fromPrisma(client, { createTable: true, ...options }),
    clsAdapter: (prismaInjectionToken) => new TransactionalAdapterPrisma({ prismaInjectionToken }),
    transaction: (body) => client.$transaction(body),
    read: async (tx, id) => (await tx.wallet.findUniqueOrThrow({ where: { id } })).balance,
    write: (tx, id, balance) => tx.wallet.update({ where: { id }, data: { balance } }),
    fail: (tx) => tx.$queryRawUnsafe(INVALID_STATEMENT),
    dropFences: () => client.$executeRawUnsafe(DROP_FENCES),
    close: () => client.$disconnect(),
  };
}
