import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { ClsPluginTransactional, TransactionHost } from '@nestjs-cls/transactional';
import { TransactionalAdapterPrisma } from '@nestjs-cls/transactional-adapter-prisma';
import { ClsModule } from 'nestjs-cls';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { fromPrisma } from 'nestjs-locked/transactions';
import { PrismaModule } from './prisma.module.js';
import { PrismaService } from './prisma.service.js';
import { WalletsController } from './wallets.controller.js';
import { WalletsService } from './wallets.service.js';

const adapter = new TransactionalAdapterPrisma<PrismaService>({
  prismaInjectionToken: PrismaService,
});

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    PrismaModule,
    ClsModule.forRoot({
      plugins: [new ClsPluginTransactional({ imports: [PrismaModule], adapter })],
    }),
    LockModule.forRootAsync({
      inject: [ConfigService, PrismaService, TransactionHost],
      useFactory: (
        config: ConfigService,
        prisma: PrismaService,
        host: TransactionHost<typeof adapter>,
      ) => ({
        backend: new RedisBackend({ url: config.get('REDIS_URL', 'redis://localhost:6379') }),
        transactions: fromPrisma(prisma, { host, createTable: true }),
      }),
    }),
  ],
  controllers: [WalletsController],
  providers: [WalletsService],
})
export class AppModule {}
