import { Module, type OnModuleInit } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { TypeOrmModule } from '@nestjs/typeorm';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { fenceTableSql } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import {
  addTransactionalDataSource,
  initializeTransactionalContext,
} from 'typeorm-transactional';
import { Wallet } from './wallet.entity.js';
import { WalletsController } from './wallets.controller.js';
import { WalletsService } from './wallets.service.js';

initializeTransactionalContext();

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
      dataSourceFactory: async (options) => {
        if (!options) throw new Error('The options of TypeORM are missing.');
        return addTransactionalDataSource(new DataSource(options));
      },
    }),
    TypeOrmModule.forFeature([Wallet]),
    LockModule.forRootAsync({
      inject: [ConfigService, DataSource],
      useFactory: (config: ConfigService, dataSource: DataSource) => ({
        backend: new RedisBackend({ url: config.get('REDIS_URL', 'redis://localhost:6379') }),
        isInTransaction: () => dataSource.manager.queryRunner?.isTransactionActive === true,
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
