import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { currentTransaction } from 'nestjs-locked/transactions';
import { PrismaService } from './prisma.service.js';

@Injectable()
export class WalletsService {
  constructor(private readonly prisma: PrismaService) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<number> {
    const tx = currentTransaction(this.prisma);
    const wallet = await tx.wallet.findUnique({ where: { id } });
    const balance = (wallet?.balance ?? 0) + amount;
    await tx.wallet.upsert({ where: { id }, create: { id, balance }, update: { balance } });
    return balance;
  }
}
