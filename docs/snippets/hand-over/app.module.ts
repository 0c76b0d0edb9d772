import { BullModule } from '@nestjs/bullmq';
import { Module } from '@nestjs/common';
import { ConfigModule, ConfigService } from '@nestjs/config';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { ExportsController } from './exports.controller.js';
import { ExportsProcessor } from './exports.processor.js';
import { StorageService } from './storage.service.js';

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    BullModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        connection: { url: config.get('REDIS_URL', 'redis://localhost:6379') },
      }),
    }),
    BullModule.registerQueue({
      name: 'exports',
      defaultJobOptions: { attempts: 3, backoff: 30_000 },
    }),
    LockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        backend: new RedisBackend({ url: config.get('REDIS_URL', 'redis://localhost:6379') }),
      }),
    }),
  ],
  controllers: [ExportsController],
  providers: [ExportsProcessor, StorageService],
})
export class AppModule {}
