import { Processor, WorkerHost } from '@nestjs/bullmq';
import { type Job, UnrecoverableError } from 'bullmq';
import { LockNotAcquiredError, LockService } from 'nestjs-locked';
import { StorageService } from './storage.service.js';

// With this stalledInterval, BullMQ looks for the jobs of crashed workers every two seconds.
@Processor('exports', { stalledInterval: 2_000 })
export class ExportsProcessor extends WorkerHost {
  constructor(
    private readonly lockService: LockService,
    private readonly storage: StorageService,
  ) {
    super();
  }

  async process(job: Job<{ account: number; handle: string }>) {
    const { account, handle } = job.data;
    try {
      await this.lockService.runWithReservation(handle, async (lock) => {
        await this.storage.upload(account, lock);
      });
    } catch (error) {
      const isFinal = error instanceof LockNotAcquiredError && error.reason === 'not-reserved';
      throw isFinal ? new UnrecoverableError(error.message) : error;
    }
    await this.lockService.releaseReservation(handle);
  }
}
