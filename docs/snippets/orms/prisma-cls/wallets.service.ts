import { Injectable } from '@nestjs/common';
import { TransactionHost } from '@nestjs-cls/transactional';
import type { TransactionalAdapterPrisma } from '@nestjs-cls/transactional-adapter-prisma';
import { Locked } from 'nestjs-locked';
import type { PrismaService } from './prisma.service.js';

@Injectable()
export class WalletsService {
  constructor(
    private readonly host: TransactionHost<TransactionalAdapterPrisma<PrismaService>>,
  ) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<number> {
    const { tx } = this.host;
    const wallet = await tx.wallet.findUnique({ where: { id } });
    const balance = (wallet?.balance ?? 0) + amount;
    await tx.wallet.upsert({ where: { id }, create: { id, balance }, update: { balance } });
    return balance;
  }
}
