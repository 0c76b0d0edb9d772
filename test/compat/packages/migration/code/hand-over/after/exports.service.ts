import { Injectable, Logger } from '@nestjs/common';
import { LockService } from 'nestjs-locked';
import { ExportWriter } from '../export-writer.js';
import { ExportsQueue } from '../exports.queue.js';

interface ExportJob {
  readonly account: number;
  readonly handle: string;
}

@Injectable()
export class ExportsService {
  constructor(
    private readonly locks: LockService,
    private readonly queue: ExportsQueue<ExportJob>,
    private readonly writer: ExportWriter,
  ) {}

  async start(account: number): Promise<void> {
    const result = await this.locks.reserve(`export:${account}`, { ttlMs: 3_600_000 });
    if (!result.reserved) return;
    const { handle } = result.reservation;
    try {
      await this.queue.add({ account, handle });
    } catch (error) {
      await this.locks.releaseReservation(handle).catch((failure) => Logger.error(failure));
      throw error;
    }
  }

  async process({ account, handle }: ExportJob): Promise<void> {
    await this.locks.runWithReservation(handle, () => this.writer.write(account));
    await this.locks.releaseReservation(handle);
  }
}
