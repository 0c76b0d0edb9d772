import { Processor, WorkerHost } from '@nestjs/bullmq';
import { type BeforeApplicationShutdown, Logger } from '@nestjs/common';
import { DelayedError, type Job } from 'bullmq';
import { LockBackendError, LockNotAcquiredError, LockService } from 'nestjs-locked';
import { CustomersService } from './customers.service.js';

@Processor('sync', { concurrency: 10 })
export class SyncProcessor extends WorkerHost implements BeforeApplicationShutdown {
  private readonly logger = new Logger(SyncProcessor.name);

  constructor(
    private readonly locks: LockService,
    private readonly customers: CustomersService,
  ) {
    super();
  }

  async process(job: Job<{ customerId: number }>, token?: string) {
    if (this.locks.isClosing) {
      await this.worker.pause(true); // Takes no more jobs, and does not wait for the running ones.
      return this.delay(job, token);
    }

    const { customerId } = job.data;
    const options = { waitMs: 0, operation: 'SyncProcessor.process' };
    let started = false;
    try {
      return await this.locks.run(`customer:${customerId}`, options, () => {
        started = true;
        return this.customers.sync(customerId);
      });
    } catch (error) {
      const isBusy = error instanceof LockNotAcquiredError;
      const isOutage = error instanceof LockBackendError;
      if (started || !(isBusy || isOutage)) throw error;
      if (isOutage) this.logger.warn(`Delaying job ${job.id}. ${error.message}`);
      return this.delay(job, token);
    }
  }

  beforeApplicationShutdown() {
    return this.worker.close();
  }

  private async delay(job: Job, token?: string) {
    // The delay is random, so that the jobs of a customer do not all return together.
    const delayMs = 500 + Math.round(Math.random() * 1_000);
    await job.moveToDelayed(Date.now() + delayMs, token);
    throw new DelayedError();
  }
}
