// #region application
import { Injectable, Module } from '@nestjs/common';
import { ClsPluginTransactional, TransactionHost } from '@nestjs-cls/transactional';
import { TransactionalAdapterPrisma } from '@nestjs-cls/transactional-adapter-prisma';
import { ClsModule } from 'nestjs-cls';
import { Locked, LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { fromPrisma } from 'nestjs-locked/transactions';
import { PrismaModule, PrismaService } from './prisma.js';

const adapter = new TransactionalAdapterPrisma<PrismaService>({ prismaInjectionToken: PrismaService });

@Injectable()
export class WalletsService {
  constructor(private readonly host: TransactionHost<typeof adapter>) {}

  @Locked((id: number) => `wallet:${id}`, { transaction: true })
  async deposit(id: number, amount: number): Promise<void> {
    const wallet = await this.host.tx.wallet.findUniqueOrThrow({ where: { id } });
    await this.host.tx.wallet.update({ where: { id }, data: { balance: wallet.balance + amount } });
  }
}

@Module({
  imports: [
    PrismaModule,
    ClsModule.forRoot({ plugins: [new ClsPluginTransactional({ imports: [PrismaModule], adapter })] }),
    LockModule.forRootAsync({
      inject: [PrismaService, TransactionHost],
      useFactory: (prisma: PrismaService, host: TransactionHost<typeof adapter>) => ({
        backend: new RedisBackend({ url: process.env['REDIS_URL'] ?? 'redis://localhost:6379' }),
        transactions: fromPrisma(prisma, { host, createTable: true }),
      }),
    }),
  ],
  providers: [WalletsService],
})
export class AppModule {}
// #endregion
