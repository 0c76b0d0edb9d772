import { Injectable } from '@nestjs/common';
import { LockService } from 'nestjs-locked';
import { Partner } from '../../partner.js';

@Injectable()
export class WalletsService {
  constructor(
    private readonly locks: LockService,
    private readonly partner: Partner,
  ) {}

  async deposit(): Promise<void> {
    await this.locks.run('partner', { mode: { limit: 2 } }, () => this.partner.request());
  }
}
