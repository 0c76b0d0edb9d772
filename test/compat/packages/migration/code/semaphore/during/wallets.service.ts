import { Injectable } from '@nestjs/common';
import { Redis } from 'ioredis';
import { LockService } from 'nestjs-locked';
import { Semaphore } from 'redis-semaphore';
import { Partner } from '../../partner.js';

@Injectable()
export class WalletsService {
  constructor(
    private readonly locks: LockService,
    private readonly redis: Redis,
    private readonly partner: Partner,
  ) {}

  async deposit(): Promise<void> {
    await this.locks.run('partner', { mode: { limit: 2 } }, async () => {
      const semaphore = new Semaphore(this.redis, 'partner', 2);
      await semaphore.acquire();
      try {
        await this.partner.request();
      } finally {
        await semaphore.release();
      }
    });
  }
}
