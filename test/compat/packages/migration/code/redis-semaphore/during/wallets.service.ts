import { Injectable } from '@nestjs/common';
import { Redis } from 'ioredis';
import { Locked } from 'nestjs-locked';
import { Mutex } from 'redis-semaphore';
import { BalancesRepository } from '../../balances.repository.js';

@Injectable()
export class WalletsService {
  constructor(
    private readonly redis: Redis,
    private readonly balances: BalancesRepository,
  ) {}

  @Locked((wallet: number) => `wallet:${wallet}`)
  async deposit(wallet: number, amount: number): Promise<void> {
    const mutex = new Mutex(this.redis, `wallet:${wallet}`);
    await mutex.acquire();
    try {
      const balance = await this.balances.read(wallet);
      await this.balances.write(wallet, balance + amount);
    } finally {
      await mutex.release();
    }
  }
}
