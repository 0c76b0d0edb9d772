import { InjectQueue } from '@nestjs/bullmq';
import { Controller, Param, ParseIntPipe, Post } from '@nestjs/common';
import { Queue } from 'bullmq';
import { InvoiceEventsListener } from './invoice-events.listener.js';
import type { InvoiceJob } from './invoice.processor.js';

@Controller('customers/:id/invoices')
export class InvoicesController {
  constructor(
    @InjectQueue('invoices') private readonly queue: Queue<InvoiceJob, number>,
    private readonly listener: InvoiceEventsListener,
  ) {}

  @Post()
  async create(@Param('id', ParseIntPipe) customerId: number) {
    const job = await this.queue.add('invoice', { customerId }, { removeOnComplete: 1000 });
    return { invoice: await job.waitUntilFinished(this.listener.queueEvents, 30_000) };
  }
}
