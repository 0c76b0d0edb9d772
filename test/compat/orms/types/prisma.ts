import type { TransactionHost } from '@nestjs-cls/transactional';
import type { TransactionalAdapterPrisma } from '@nestjs-cls/transactional-adapter-prisma';
import { fence } from 'nestjs-locked/transactions';
import type { PrismaClient } from '../generated/prisma/index.js';

export async function fencePrisma(prisma: PrismaClient): Promise<void> {
  await prisma.$transaction((tx) => fence(tx, { dialect: 'postgres' }));
  await prisma.$extends({}).$transaction((tx) => fence(tx, { dialect: 'postgres' }));
  // @ts-expect-error: Prisma does not tell the dialect
  await prisma.$transaction((tx) => fence(tx));
}

export const fenceHost = (txHost: TransactionHost<TransactionalAdapterPrisma<PrismaClient>>) =>
  fence(txHost.tx, { dialect: 'postgres' });
