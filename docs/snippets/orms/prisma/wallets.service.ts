import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';
import { PrismaService } from './prisma.service.js';

@Injectable()
export class WalletsService {
  constructor(private readonly prisma: PrismaService) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<number> {
    const wallet = await this.prisma.wallet.findUnique({ where: { id } });
    const balance = (wallet?.balance ?? 0) + amount;
    await this.prisma.wallet.upsert({
      where: { id },
      create: { id, balance },
      update: { balance },
    });
    return balance;
  }
}
