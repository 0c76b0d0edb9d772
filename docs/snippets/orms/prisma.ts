// #region application
import { Global, Injectable, Module } from '@nestjs/common';
import { PrismaPg } from '@prisma/adapter-pg';
import { Locked, LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { currentTransaction, fromPrisma } from 'nestjs-locked/transactions';
import { PrismaClient } from './generated/prisma/client.js';

@Injectable()
export class PrismaService extends PrismaClient {
  constructor() {
    super({
      adapter: new PrismaPg({ connectionString: process.env['DATABASE_URL'] }),
      transactionOptions: { maxWait: 20_000, timeout: 60_000 }, // by default, a locked method has only 5 seconds
    });
  }
}

@Global()
@Module({ providers: [PrismaService], exports: [PrismaService] })
export class PrismaModule {}

@Injectable()
export class WalletsService {
  constructor(private readonly prisma: PrismaService) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<void> {
    const tx = currentTransaction(this.prisma);
    const wallet = await tx.wallet.findUniqueOrThrow({ where: { id } });
    await tx.wallet.update({ where: { id }, data: { balance: wallet.balance + amount } });
  }
}

@Module({
  imports: [
    PrismaModule,
    LockModule.forRootAsync({
      inject: [PrismaService],
      useFactory: (prisma: PrismaService) => ({
        backend: new RedisBackend({ url: process.env['REDIS_URL'] ?? 'redis://localhost:6379' }),
        transactions: fromPrisma(prisma, { createTable: true }),
      }),
    }),
  ],
  providers: [WalletsService],
})
export class AppModule {}
// #endregion
