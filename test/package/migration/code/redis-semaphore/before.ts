import { Injectable } from '@nestjs/common';
import { Redis } from 'ioredis';
import { Mutex } from 'redis-semaphore';
import { Balances } from '../balances.js';

@Injectable()
export class Wallets {
  constructor(
    private readonly redis: Redis,
    private readonly balances: Balances,
  ) {}

  // #region deposit
  async deposit(wallet: string, amount: number): Promise<void> {
    const mutex = new Mutex(this.redis, `wallet:${wallet}`);
    await mutex.acquire();
    try {
      const balance = await this.balances.read(wallet);
      await this.balances.write(wallet, balance + amount);
    } finally {
      await mutex.release();
    }
  }
  // #endregion
}
