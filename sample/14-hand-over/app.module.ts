import { BullModule } from '@nestjs/bullmq';
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { ExportProcessor } from './export.processor.js';
import { ExportsController } from './exports.controller.js';

const url = process.env['REDIS_URL'] ?? 'redis://127.0.0.1:6379';

@Module({
  imports: [
    BullModule.forRoot({ connection: { url } }),
    // #region retries
    BullModule.registerQueue({ name: 'exports', defaultJobOptions: { attempts: 3, backoff: 30_000 } }),
    // #endregion
    LockModule.forRootAsync({ useFactory: () => ({ backend: new RedisBackend({ url }) }) }),
  ],
  controllers: [ExportsController],
  providers: [ExportProcessor],
})
export class AppModule {}
