import { setTimeout } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { Locked } from 'nestjs-locked';

@Injectable()
export class ReportsService {
  @Locked('report', { onBusy: 'skip' })
  async generate(): Promise<string | undefined> {
    await setTimeout(500);
    return 'The report is ready';
  }
}
