import { Module, type OnModuleInit } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { TypeOrmModule } from '@nestjs/typeorm';
import { ClsPluginTransactional, TransactionHost } from '@nestjs-cls/transactional';
import { TransactionalAdapterTypeOrm } from '@nestjs-cls/transactional-adapter-typeorm';
import { ClsModule } from 'nestjs-cls';
import { LockModule } from 'nestjs-locked';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { fenceTableSql } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { Wallet } from './wallet.entity.js';
import { WalletsController } from './wallets.controller.js';
import { WalletsService } from './wallets.service.js';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    TypeOrmModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        type: 'postgres',
        url: config.getOrThrow<string>('DATABASE_URL'),
        entities: [Wallet],
        synchronize: true,
      }),
    }),
    ClsModule.forRoot({
      plugins: [
        new ClsPluginTransactional({
          adapter: new TransactionalAdapterTypeOrm({ dataSourceToken: DataSource }),
        }),
      ],
    }),
    LockModule.forRootAsync({
      inject: [ConfigService, TransactionHost],
      useFactory: (config: ConfigService, txHost: TransactionHost) => ({
        backend: new PostgresBackend({
          url: config.getOrThrow<string>('DATABASE_URL'),
          createTable: true,
        }),
        isInTransaction: () => txHost.isTransactionActive(),
      }),
    }),
  ],
  controllers: [WalletsController],
  providers: [WalletsService],
})
export class AppModule implements OnModuleInit {
  constructor(private readonly dataSource: DataSource) {}

  async onModuleInit(): Promise<void> {
    await this.dataSource.query(fenceTableSql('postgres'));
  }
}
