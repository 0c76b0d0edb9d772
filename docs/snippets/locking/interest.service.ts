import { Injectable } from '@nestjs/common';
import { LockService } from 'nestjs-locked';
import { WalletsRepository } from './wallets.repository.js';

@Injectable()
export class InterestService {
  constructor(
    private readonly locks: LockService,
    private readonly wallets: WalletsRepository,
  ) {}

  async addInterestIfIdle(id: number): Promise<boolean> {
    const lock = await this.locks.tryAcquire(`wallet:${id}`);
    if (lock === null) return false;
    try {
      const balance = await this.wallets.getBalance(id);
      lock.assertHeld();
      await this.wallets.setBalance(id, Math.round(balance * 1.01));
      return true;
    } finally {
      await lock.release();
    }
  }
}
