import { Processor, WorkerHost } from '@nestjs/bullmq';
import { type Job, UnrecoverableError } from 'bullmq';
import { type Lock, LockNotAcquiredError, LockService } from 'nestjs-locked';

export interface ExportJob {
  readonly account: string;
  readonly handle: string;
}

/** Exports an account under the reservation that a request has made. Looks for jobs of crashed workers every 2 s. */
@Processor('exports', { stalledInterval: 2_000 })
export class ExportProcessor extends WorkerHost {
  constructor(private readonly locks: LockService) {
    super();
  }

  // #region process
  async process({ data }: Job<ExportJob>): Promise<void> {
    await this.locks.runWithReservation(data.handle, (lock) => this.upload(data.account, lock)).catch(failJob);
    await this.locks.releaseReservation(data.handle);
  }
  // #endregion

  /** Sends the fencing token, so that the storage can refuse the late upload of a paused worker. */
  private async upload(account: string, { fencingToken, signal }: Lock): Promise<void> {
    console.log(`exports ${account} with token ${fencingToken}`);
    const { ok, status } = await fetch(process.env['STORAGE_URL'] ?? 'http://127.0.0.1:4000', {
      method: 'POST',
      headers: { 'Fencing-Token': String(fencingToken) },
      body: `The export of ${account}`,
      signal,
    });
    if (!ok) throw new Error(`the storage answers ${status}`);
  }
}

// #region fail-job
function failJob(error: unknown): never {
  const isFinal = error instanceof LockNotAcquiredError && error.reason === 'not-reserved';
  throw isFinal ? new UnrecoverableError(error.message) : error;
}
// #endregion
