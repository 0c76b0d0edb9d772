import { fence } from 'nestjs-locked/transactions';
import type { PrismaClient } from '../generated/prisma/index.js';

export async function fencePrisma(prisma: PrismaClient): Promise<void> {
  await prisma.$transaction((tx) => fence(tx, { dialect: 'postgres' }));
  await prisma.$extends({}).$transaction((tx) => fence(tx, { dialect: 'postgres' }));
  // @ts-expect-error: Prisma does not tell the dialect
  await prisma.$transaction((tx) => fence(tx));
}
