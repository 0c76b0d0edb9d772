import { Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { Redis } from 'ioredis';
import { Locked } from 'nestjs-locked';
import { REDIS_URL } from './redis-url.js';

/** Writes the invoices of a customer, with numbers that have no gaps and no duplicates. */
@Injectable()
export class InvoicesService implements OnApplicationShutdown {
  private readonly redis = new Redis(REDIS_URL);

  /** Resolves to the number of the new invoice. */
  @Locked((customerId: number) => `invoices:${customerId}`, { waitMs: 0 })
  async write(customerId: number): Promise<number> {
    const number = Number(await this.redis.get(`invoices:${customerId}:last`)) + 1;
    await this.redis.hset(`invoices:${customerId}`, number, `Invoice ${number} to customer ${customerId}`);
    await this.redis.set(`invoices:${customerId}:last`, number);
    return number;
  }

  onApplicationShutdown(): void {
    this.redis.disconnect();
  }
}
