import { InjectQueue } from '@nestjs/bullmq';
import {
  ConflictException,
  Controller,
  Logger,
  Param,
  ParseIntPipe,
  Post,
} from '@nestjs/common';
import type { Queue } from 'bullmq';
import { LockService } from 'nestjs-locked';

@Controller('accounts/:account/export')
export class ExportsController {
  constructor(
    private readonly lockService: LockService,
    @InjectQueue('exports') private readonly queue: Queue,
  ) {}

  @Post()
  async start(@Param('account', ParseIntPipe) account: number) {
    const result = await this.lockService.reserve(`export:${account}`, { ttlMs: 60 * 60_000 });
    if (!result.reserved) throw new ConflictException('An export is in progress');
    const { handle } = result.reservation;
    try {
      await this.queue.add('export', { account, handle });
    } catch (error) {
      await this.lockService
        .releaseReservation(handle)
        .catch((failure) => Logger.error(failure));
      throw error;
    }
  }
}
