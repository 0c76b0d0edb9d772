import { randomUUID } from 'node:crypto';
import { ConflictException, Injectable } from '@nestjs/common';
import { Redis } from 'ioredis';
import { Locked } from 'nestjs-locked';
import { BalancesRepository } from './balances.repository.js';

const RELEASE = `if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('DEL', KEYS[1]) end`;

@Injectable()
export class WalletsService {
  constructor(
    private readonly redis: Redis,
    private readonly balances: BalancesRepository,
  ) {}

  @Locked((wallet: number) => `wallet:${wallet}`, { waitMs: 0 })
  async deposit(wallet: number, amount: number): Promise<void> {
    const owner = randomUUID();
    const acquired = await this.redis.set(`lock:${wallet}`, owner, 'PX', 60_000, 'NX');
    if (!acquired) throw new ConflictException();
    try {
      const balance = await this.balances.read(wallet);
      await this.balances.write(wallet, balance + amount);
    } finally {
      await this.redis.eval(RELEASE, 1, `lock:${wallet}`, owner);
    }
  }
}
