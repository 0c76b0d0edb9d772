import { setTimeout as sleep } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { Redis } from 'ioredis';

/** Balances that all replicas share. Without a lock, two deposits at a time lose one of them. */
@Injectable()
export class BalancesRepository {
  constructor(private readonly redis: Redis) {}

  async read(wallet: number): Promise<number> {
    const balance = Number(await this.redis.get(`balance:${wallet}`));
    await sleep(2);
    return balance;
  }

  async write(wallet: number, balance: number): Promise<void> {
    await this.redis.set(`balance:${wallet}`, balance);
  }
}
