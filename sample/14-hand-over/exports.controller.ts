import { InjectQueue } from '@nestjs/bullmq';
import { ConflictException, Controller, Param, Post } from '@nestjs/common';
import type { Queue } from 'bullmq';
import { LockService } from 'nestjs-locked';
import type { ExportJob } from './export.processor.js';

@Controller('accounts')
export class ExportsController {
  constructor(
    private readonly locks: LockService,
    @InjectQueue('exports') private readonly queue: Queue<ExportJob>,
  ) {}

  // #region start
  @Post(':account/export')
  async start(@Param('account') account: string): Promise<void> {
    const result = await this.locks.reserve(`export:${account}`, { ttlMs: 60 * 60_000 });
    if (!result.reserved) throw new ConflictException('An export is in progress');
    await this.queue.add('export', { account, handle: result.reservation.handle });
  }
  // #endregion
}
