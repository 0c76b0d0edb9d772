import { Processor, WorkerHost } from '@nestjs/bullmq';
import { type BeforeApplicationShutdown, Logger } from '@nestjs/common';
import { DelayedError, type Job } from 'bullmq';
import { LockBackendError, LockNotAcquiredError, LockService } from 'nestjs-locked';
import { InvoicesService } from './invoices.service.js';

export interface InvoiceJob {
  readonly customerId: number;
}

/** Runs one job of each customer at a time, over all workers. Jobs of different customers run concurrently. */
@Processor('invoices', { concurrency: 4 })
export class InvoiceProcessor extends WorkerHost implements BeforeApplicationShutdown {
  private readonly logger = new Logger(InvoiceProcessor.name);

  constructor(
    private readonly invoices: InvoicesService,
    private readonly locks: LockService,
  ) {
    super();
  }

  async process(job: Job<InvoiceJob>, token?: string): Promise<number> {
    // In a shutdown, the worker finishes the short jobs that it has, and takes no more.
    if (this.locks.isClosing) await this.worker.pause(true);
    try {
      return await this.invoices.write(job.data.customerId, String(job.id));
    } catch (error) {
      // write() takes no other lock, so these two errors mean that it has not started.
      if (!(error instanceof LockNotAcquiredError || error instanceof LockBackendError)) throw error;
      if (error instanceof LockBackendError) this.logger.warn(`Delaying job ${job.id}. ${error.message}`);
      // A job that waits for its lock would block this worker, so it goes back to the queue for a random time.
      await job.moveToDelayed(Date.now() + 500 + Math.round(Math.random() * 1_000), token);
      throw new DelayedError();
    }
  }

  /** Nest would stop the worker only after InvoicesService has closed its connection, and the last jobs would fail. */
  beforeApplicationShutdown(): Promise<void> {
    return this.worker.close();
  }
}
