import type { LockManager } from 'nestjs-locked';
import type { Exports, Queue, Write } from './exports.interface.js';

interface ExportJob {
  readonly account: string;
  readonly handle: string;
}

export class ReservedExports implements Exports<ExportJob> {
  constructor(
    private readonly locks: LockManager,
    private readonly queue: Queue<ExportJob>,
    private readonly write: Write,
  ) {}

  // #region hand-over
  async start(account: string): Promise<void> {
    const result = await this.locks.reserve(`export:${account}`, { ttlMs: 3_600_000 });
    if (result.reserved) await this.queue.add({ account, handle: result.reservation.handle });
  }

  async process({ account, handle }: ExportJob): Promise<void> {
    await this.locks.runWithReservation(handle, () => this.write(account));
    await this.locks.releaseReservation(handle);
  }
  // #endregion
}
