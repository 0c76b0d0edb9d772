import { BullModule } from '@nestjs/bullmq';
import { Module } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { InvoiceEventsListener } from './invoice-events.listener.js';
import { InvoiceProcessor } from './invoice.processor.js';
import { InvoicesController } from './invoices.controller.js';
import { InvoicesService } from './invoices.service.js';
import { REDIS_PREFIX, REDIS_URL } from './redis.constants.js';

@Module({
  imports: [
    BullModule.forRoot({ connection: { url: REDIS_URL }, prefix: `${REDIS_PREFIX}:bull` }),
    BullModule.registerQueue({ name: 'invoices' }),
    LockModule.forRootAsync({
      useFactory: () => ({ backend: new RedisBackend({ url: REDIS_URL, prefix: `${REDIS_PREFIX}:locks` }) }),
    }),
  ],
  controllers: [InvoicesController],
  providers: [InvoiceEventsListener, InvoiceProcessor, InvoicesService],
})
export class AppModule {}
