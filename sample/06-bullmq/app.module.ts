import { BullModule } from '@nestjs/bullmq';
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { InvoiceProcessor } from './invoice.processor.js';
import { InvoicesService } from './invoices.service.js';

/** Called at start-up, so that a test can import AppModule before it sets the variable. */
const redisUrl = (): string => process.env['REDIS_URL'] ?? 'redis://127.0.0.1:6379';

@Module({
  imports: [
    BullModule.forRootAsync({ useFactory: () => ({ connection: { url: redisUrl() } }) }),
    BullModule.registerQueue({ name: 'invoices' }),
    LockModule.forRootAsync({ useFactory: () => ({ backend: new RedisBackend({ url: redisUrl() }) }) }),
  ],
  providers: [InvoiceProcessor, InvoicesService],
})
export class AppModule {}
