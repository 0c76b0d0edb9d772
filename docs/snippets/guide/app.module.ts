import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { WalletsController } from './wallets.controller.js';
import { WalletsRepository } from './wallets.repository.js';
import { WalletsService } from './wallets.service.js';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        backend: new RedisBackend({ url: config.get('REDIS_URL', 'redis://localhost:6379') }),
      }),
    }),
  ],
  controllers: [WalletsController],
  providers: [WalletsService, WalletsRepository],
})
export class AppModule {}
