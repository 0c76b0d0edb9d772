import { Controller, Get } from '@nestjs/common';
import { type LockOwner, LockService } from 'nestjs-locked';

// #region who-leads
@Controller('leader')
export class LeaderController {
  constructor(private readonly locks: LockService) {}

  @Get()
  async leader(): Promise<LockOwner | undefined> {
    const { holders } = await this.locks.inspect('invoices');
    return holders[0]?.owner; // application, host, pid and operation
  }
}
// #endregion
