import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { fromKnex } from 'nestjs-locked/transactions';
import { DatabaseModule } from './database.module.js';
import { DatabaseService } from './database.service.js';
import { WalletsController } from './wallets.controller.js';
import { WalletsService } from './wallets.service.js';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    DatabaseModule,
    LockModule.forRootAsync({
      inject: [ConfigService, DatabaseService],
      useFactory: (config: ConfigService, database: DatabaseService) => ({
        backend: new RedisBackend({ url: config.get('REDIS_URL', 'redis://localhost:6379') }),
        transactions: fromKnex(database.db, { createTable: true }),
      }),
    }),
  ],
  controllers: [WalletsController],
  providers: [WalletsService],
})
export class AppModule {}
